"""The web page in headless Chromium, against real members. All tests share one browser."""

from __future__ import annotations

import json
import re
import subprocess
import threading
import urllib.request
from contextlib import ExitStack
from dataclasses import asdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import cycle
from uuid import uuid4

import pytest
from kazoo.security import make_acl, make_digest_acl

from tests.cli.lock.lock_command import ZNODED
from tests.proxy.cells.tier import Tier
from tests.support.cluster_processes import CellProcesses
from tests.support.pki import Pki
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from tests.systems.interop.web_page import (
    EDIT,
    MARKUP,
    OUT_OF_BOUNDS,
    TIMEOUT_MS,
    connected,
    edit,
    press,
    save,
    sign_in,
    sign_in_as_operator,
    url,
)
from tests.tenants.harness import identity
from znoded.admin.routes.changes import MAX_LISTED
from znoded.recipes import FencedLock
from znoded.zab_raft.membership.changes import MemberStatus

pytestmark = pytest.mark.tier("interop", first=True)


@pytest.fixture(scope="module")
def server(browser, tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("web")) as server:
        yield server


@pytest.fixture
def client(server):
    with connected(server.address) as client:
        yield client


@pytest.mark.tier("ci")
def test_a_default_install_shows_its_traffic_and_has_a_strict_policy(page, expect, server, client):
    policy = page.goto(url(server)).headers["content-security-policy"]
    assert "default-src 'none'" in policy
    assert "unsafe" not in policy
    expect(page.locator(".tiles")).to_contain_text("Standalone")
    client.create("/traffic")
    expect(page.locator(".chart").nth(1).locator("path.series-1")).to_have_attribute("d", re.compile("M"))
    page.keyboard.press("3")
    expect(page.locator("main")).to_contain_text("No locks or elections")


def test_an_unfit_member_is_named_and_zones_are_shown_where_set(page, expect, server):
    members = [asdict(MemberStatus(n, n, "voter", "voter", "", "", n == 1, True, 0, 0, "")) for n in (1, 2, 3)]
    view = page.request.get(f"http://127.0.0.1:{server.admin_port}/ui/api/cluster").json()
    view |= {"standalone": False, "cluster": {"leader": 1, "term": 1, "members": members}}
    page.route("**/ui/api/cluster*", lambda route: route.fulfill(json=view))
    page.goto(url(server))
    expect(page.locator("#status")).to_have_text("Live")
    expect(page.locator("th")).to_have_text(["Member", "Role", "State", "Lag", "Client address", "Peer address"])
    members[0] |= {"zone": "a", "priority": 100}
    members[1] |= {"priority": 0, "unfit": "its disk is full"}
    expect(page.locator("#banner")).to_have_text("Member 2 is unfit: its disk is full.")
    expect(page.locator("td[data-label=State]").nth(1)).to_have_text("connected unfit its disk is full")
    expect(page.locator("td[data-label=Zone]")).to_have_text(["a", "–", "–"])
    expect(page.locator("td[data-label=Priority]")).to_have_text(["100", "0", "–"])


def test_the_history_counts_the_changes_that_it_cannot_list(page, expect, server, client):
    multi = client.transaction()
    multi.create("/often")
    for _ in range(MAX_LISTED + 1):
        multi.set_data("/often", b"")
    multi.commit()
    page.goto(url(server, "tree/often?view=history"))
    expect(page.locator("main")).to_contain_text("Not listed: 2 more changes")


@pytest.mark.tier("ci")
def test_markup_stays_text_and_changes_show_live_and_as_diffs(page, expect, server, client):
    path = f"/markup/{MARKUP}"
    client.create(path, f"{MARKUP}\nkept\nold".encode(), makepath=True, ephemeral=True)
    page.goto(url(server, "tree/markup"))
    page.get_by_role("option", name=MARKUP).click()
    expect(page.locator("pre.value")).to_have_text(f"{MARKUP}\nkept\nold")
    client.set(path, f"{MARKUP}\nkept\nnew".encode())
    client.create("/markup/later", b'{"id":12345678901234567890}')
    expect(page.locator("pre.value")).to_contain_text("new")
    expect(page.get_by_role("option")).to_have_count(2)
    page.get_by_role("link", name="History").click()
    page.reload()
    expect(page.locator(".removed")).to_have_text(["- old"])
    expect(page.locator(".added")).to_have_text(["+ new", f"+ {MARKUP}", "+ kept", "+ old"])
    assert page.locator("main img").count() == 0
    page.keyboard.press("4")
    page.get_by_role("link", name=path).click()
    client.delete(path)
    expect(page.locator("main")).to_contain_text("No such znode")
    page.get_by_role("option", name="later").click()
    expect(page.locator("pre.value")).to_have_text('{\n  "id": 12345678901234567890\n}')


@pytest.mark.tier("ci")
def test_acls_decide_by_the_identity_given_and_never_by_address(page, expect, server, client):
    client.add_auth("digest", "ann:pässword")
    client.create("/private", b"ann's", acl=[make_digest_acl("ann", "pässword", all=True)])
    client.create("/private/job/x__lock__", b"worker", ephemeral=True, sequence=True, makepath=True)
    client.create("/local", b"by address", acl=[make_acl("ip", "127.0.0.1", all=True)])
    for place, text in ("tree/local", "Not allowed"), ("locks", "No locks"), ("sessions", "1 not shown"):
        page.goto(url(server, place))
        expect(page.locator("main")).to_contain_text(text)
        expect(page.locator("main")).not_to_contain_text("/private/job")
    page.goto(url(server, "tree/private?view=history"))
    expect(page.locator("main")).to_contain_text("ACLs hide 1 change")
    sign_in(page, "ann", "pässword")
    expect(page.locator(".added")).to_have_text("+ ann's")
    page.goto(url(server, "locks"))
    expect(page.locator("main")).to_contain_text("/private/job")
    page.get_by_role("button", name="Sign out").click()
    expect(page.locator("main")).to_contain_text("No locks")
    page.goto(url(server, "tree/local"))
    sign_in(page, "", "wrong")
    expect(page.locator("dialog")).to_contain_text("not the operator token")
    page.get_by_label("Password").fill((server.data_dir / "operator-token").read_text())
    page.keyboard.press("Enter")
    expect(page.locator("pre.value")).to_have_text("by address")


def test_sizes_are_measured_on_demand_and_leave_out_what_is_denied(page, expect, server, client):
    client.add_auth("digest", "ann:pw")
    client.create(f"/sized/{MARKUP}/leaf", bytes(2048), makepath=True, ephemeral=True)
    for name in "abc":
        client.create(f"/sized/many/{name}", b"1", makepath=True)
    client.create("/sized/closed/inner", bytes(5000), makepath=True, acl=[make_digest_acl("ann", "pw", all=True)])
    requested_urls, main, names = [], page.locator("main"), page.locator("tbody td:first-child")
    page.on("request", lambda request: "znode/sizes" in request.url and requested_urls.append(request.url))
    page.goto(url(server, "tree/sized"))
    page.get_by_role("link", name="Sizes").click()
    expect(names).to_have_text([MARKUP, "many"])
    expect(main).to_contain_text("2 KiB in 7 znodes, 1 ephemeral")
    expect(main).to_contain_text("You may not read 1 znode. Such a znode and its subtree are not counted./sized/closed")
    client.create("/sized/later")
    expect(page.get_by_role("option", name="later")).to_be_visible()  # the rest of the page has polled
    assert (len(requested_urls), page.locator("main img").count()) == (1, 0)
    page.get_by_role("button", name="Measure again").click()
    expect(names).to_have_text([MARKUP, "many", "later"])
    page.get_by_role("link", name="Znodes").click()
    expect(names).to_have_text(["many", MARKUP, "later"])
    names.get_by_role("link", name=MARKUP).click()
    expect(names).to_have_text(["leaf"])
    page.goto(url(server, "tree/sized/closed?view=sizes"))
    expect(page.locator(".split > .stack")).to_contain_text("Not allowed")
    sign_in(page, "ann", "pw")
    expect(names).to_have_text(["inner"])


def test_a_subtrees_changes_name_their_authors_to_operators_and_the_command_that_undoes_them(
    page, expect, server, client
):
    client.add_auth("digest", "<b>eve:pw")
    odd = f"/changed/{MARKUP} it's  $(false) `false` \\ \u202e\u00a0!"
    client.create("/changed/closed/inner", makepath=True)
    client.set_acls("/changed/closed", [make_digest_acl("<b>eve", "pw", all=True)])
    for number in range(30):
        client.create(f"{odd}/{number}", makepath=True)
    whole = client.last_zxid
    client.delete(odd, recursive=True)
    client.create("/changed/owner", ephemeral=True)
    page.goto(url(server, "tree/changed?view=changes"))
    rows, main = page.locator("tbody tr"), page.locator("main")
    expect(rows.nth(1)).to_contain_text("deleted31 znodesa client")
    assert (rows.first.locator("code").count(), page.locator("main img").count()) == (0, 0)
    words = subprocess.check_output(["sh", "-c", f"printf '%s\\n' {rows.nth(1).locator('code').inner_text()}"])
    assert words.decode().split("\n")[:-1] == ["znoded", "revert", odd, "--to", str(whole)]
    expect(main).to_contain_text("ACLs hide some changes")
    expect(main).not_to_contain_text(re.compile("<b>eve|inner|127.0.0.1"))
    sign_in_as_operator(page, server)
    expect(rows.nth(1)).to_contain_text(f"digest:<b>eve127.0.0.1 · 0x{client.client_id[0]:x}")
    expect(main).to_contain_text("/changed/closed/inner")
    rows.nth(1).get_by_role("link", name="/changed/").click()
    page.get_by_role("link", name="History").click()
    expect(page.locator(".facts").first).to_contain_text("digest:<b>eve")
    expect(page.locator(".facts").first).not_to_contain_text("znoded revert")  # it would bring back one znode of 31
    page.goto(url(server, "tree/changed?view=changes"))
    client.create("/changed/few/a", makepath=True)
    whole = client.last_zxid
    client.delete("/changed/few", recursive=True)
    expect(rows.first.locator("code")).to_have_text(f"znoded revert /changed/few --to {whole}")


def test_the_load_names_busy_paths_and_clients_to_those_who_may_see_them(page, expect, server, client):
    def flood():
        while not done.wait(0.005):
            client.get(f"/busy/{MARKUP}")
            client.set("/busy/closed", b"")

    client.add_auth("digest", "<b>eve:pw")
    client.create(f"/busy/{MARKUP}", makepath=True)
    client.create("/busy/closed", acl=[make_digest_acl("<b>eve", "pw", all=True)])
    done, thread, main = threading.Event(), threading.Thread(target=flood), page.locator("main")
    thread.start()
    try:
        page.goto(url(server))
        page.keyboard.press("6")
        expect(main).to_contain_text(f"/busy/{MARKUP}")
        expect(main).to_contain_text("Paths that you may not read")
        expect(main).not_to_contain_text(re.compile("<b>eve|closed"))
        page.goto(url(server, "load/busy/closed"))
        expect(main).to_contain_text("you may not read it")
        page.goto(url(server, "load"))
        page.get_by_role("link", name="Writes").click()
        sign_in_as_operator(page, server)
        expect(page.locator("tbody tr").first).to_contain_text("/busy/closed")
        expect(main).to_contain_text("digest:<b>eve")
        assert page.locator("main img, main b").count() == 0
    finally:
        done.set()
        thread.join()


def test_locks_show_holders_tokens_and_queues(page, expect, server, client):
    kazoo = client.Lock("/locks/mixed", MARKUP)
    assert kazoo.acquire()
    client.create("/locks/mixed/_c_1f-lock-", b"10.0.0.7", ephemeral=True, sequence=True)
    for name in "a__READ__", "b__READ__", "c__WRIT__":
        client.create(f"/locks/shared/{name}", name[:1].encode(), ephemeral=True, sequence=True, makepath=True)
    client.create("/locks/vote/_c_2e-latch-", b"candidate", ephemeral=True, sequence=True, makepath=True)
    client.create("/locks/no-lock/member-", ephemeral=True, sequence=True, makepath=True)
    lease = FencedLock(client, "/locks/fenced", identifier="ours").acquire()
    page.goto(url(server, "locks"))
    rows = page.locator("tbody tr")
    expect(rows).to_contain_text([f"ours{lease.token}", MARKUP, "a and 1 more", "Curator leader latch"])
    expect(rows).to_have_count(4)
    page.get_by_role("link", name="/locks/mixed").click()
    expect(rows).to_contain_text([f"holder{MARKUP}", "waiting10.0.0.7"])
    kazoo.release()
    expect(rows).to_contain_text(["holder10.0.0.7"])


def test_the_load_shows_paths_that_are_written_in_turn_as_equal(page, expect, server, client):
    def write_in_turn():
        for path in cycle(paths):
            client.set(path, b"")
            if done.wait(1):
                return

    paths = [client.create(f"/turns/{name}", makepath=True) for name in "abc"]
    done, thread = threading.Event(), threading.Thread(target=write_in_turn)
    thread.start()
    try:
        page.goto(url(server, "load/turns"))
        rows = page.locator("section", has_text="Paths").locator("tbody")
        expect(rows).to_have_text(re.compile(r"^/turns/a(0[.0-9]+ B0)/turns/b\1/turns/c\1$"))
    finally:
        done.set()
        thread.join()


def test_a_kazoo_semaphore_shows_its_leases_as_holders_and_its_lock_as_waiters(page, expect, server, client):
    first, second, third = (client.Semaphore("/pool/kazoo", name, max_leases=2) for name in ("one", "two", "three"))
    assert first.acquire()
    assert second.acquire()
    page.goto(url(server, "locks"))
    rows = page.locator("tbody tr", has_not=page.locator("td[data-label=Ended]"))
    expect(rows).to_have_text([re.compile("^/pool/kazooKazoo semaphoreone and 1 more.*0$")])
    waiter = threading.Thread(target=third.acquire, daemon=True)
    waiter.start()
    expect(rows).to_have_text([re.compile("^/pool/kazooKazoo semaphoreone and 1 more.*1$")])
    for place in "locks/pool/kazoo-__lock__", "locks/pool/kazoo":
        page.goto(url(server, place))
        expect(rows).to_contain_text(["holderone", "holdertwo", "waitingthree"])
    first.release()
    waiter.join()
    expect(rows).to_have_text([re.compile("holdertwo"), re.compile("holderthree")])
    second.release()
    third.release()
    expect(page.locator("main")).to_contain_text("Free")


def test_a_curator_semaphore_does_not_count_the_lease_that_its_first_waiter_has_asked_for(page, expect, server, client):
    for name in "leases/one", "leases/two", "locks/three", "leases/three", "locks/four":
        folder, owner = name.split("/")
        path = f"/pool/curator/{folder}/_c_{uuid4()}-{folder[:-1]}-"
        client.create(path, owner.encode(), ephemeral=True, sequence=True, makepath=True)
    page.goto(url(server, "locks"))
    rows = page.locator("tbody tr")
    expect(rows).to_have_text([re.compile("^/pool/curatorCurator semaphoreone and 1 more.*2$")])
    for place in "/locks", "/leases", "":
        page.goto(url(server, f"locks/pool/curator{place}"))
        expect(rows).to_contain_text(["holderone", "holdertwo", "waitingthree", "waitingfour"])
    rows.last.locator("td[data-label=Znode] a").click()
    expect(page.locator("pre.value")).to_have_text("four")


def test_every_filter_ignores_the_case_of_any_script(page, expect, start_server):
    server = start_server(f'[auth]\nsuper_digest = "{identity("super").removeprefix("digest:")}"\n')
    found = {"équipe": "Équipe-Zürich", "москва": "Москва", "STRASSE": "straße", "CAFÉ": "cafe\u0301"}
    with connected(server.address) as client:
        client.add_auth("digest", "super:pw")
        for name in found.values():
            client.create(f"/zookeeper/tenants/{name}", b"{}", makepath=True)
            assert client.Lock(f"/{name}").acquire()
        for place, names in ("tree/", ".row .name"), ("locks", "td:first-child a"), ("tenants", "td:first-child a"):
            page.goto(url(server, place))
            expect(page.locator(names).nth(3)).to_be_visible()
            for typed, name in found.items():
                page.get_by_role("searchbox").fill(typed)
                expect(page.locator(names)).to_have_text([re.compile(f"^/?{name}$")])


def test_a_revert_command_says_what_else_it_undoes(page, expect, server, client):
    client.create("/undo/below", b"old", makepath=True)
    client.set("/undo", b"mistake")
    client.set("/undo/below", b"later")
    caveat = "Also undoes every other change since, of this znode and of all below it."
    page.goto(url(server, "tree/undo?view=history"))
    card = page.locator(".facts").first
    expect(card).to_contain_text(caveat)
    words = card.locator("code").inner_text().split()
    card.get_by_role("link", name="See the subtree's changes").click()
    expect(page.locator("tbody tr").nth(1)).to_contain_text(" ".join(words) + caveat)
    addresses = ["--hosts", server.address, "--admin", f"http://127.0.0.1:{server.admin_port}"]
    subprocess.run([*ZNODED, *words[1:], "--yes", *addresses], check=True)
    assert [client.get(path)[0] for path in ("/undo", "/undo/below")] == [b"", b"old"]


def test_an_acl_change_shows_both_acls(page, expect, server, client):
    client.create("/rights")
    client.set_acls("/rights", [make_acl("world", "anyone", read=True), make_digest_acl(MARKUP, "pw", write=True)])
    for view in "history", "changes":
        page.goto(url(server, f"tree/rights?view={view}"))
        before, after = "world:anyone read, write, create, delete, admin", f"world:anyone readdigest:{MARKUP}:x write"
        expect(page.locator("main")).to_contain_text(f"ACL before{before}ACL after{after}")


def test_keys_wait_for_the_rows_that_they_act_on(page, expect, server, client):
    transaction = client.transaction()
    for path in "/keys", *(f"/keys/n{number:03}" for number in range(400)), "/keys/n000/a", "/keys/n000/b":
        transaction.create(path)
    transaction.commit()

    def press_without_answers(*keys):
        held = []
        page.route("**/ui/api/children*", lambda route: held.append(route))
        for key in keys:
            page.keyboard.press(key)
        page.unroute("**/ui/api/children*")  # lets the held requests go on

    page.goto(url(server, "tree/keys/n399"))
    expect(page.locator(".cursor")).to_contain_text("n399")
    press_without_answers("Home", "Enter", "ArrowDown", "Enter")
    expect(page).to_have_url(url(server, "tree/keys/n000/b"))
    press_without_answers("ArrowLeft")
    expect(page.locator(".children h2")).to_contain_text("400")
    press_without_answers("/", *"n21", "Enter", "ArrowDown", "Enter")
    expect(page).to_have_url(url(server, "tree/keys/n211"))


def test_the_cursor_keeps_its_name_and_no_filter_hides_an_opened_znode(page, expect, server, client):
    for name in "bcd":
        client.create(f"/steady/{name}", makepath=True)
    page.goto(url(server, "tree/steady"))
    names, cursor = page.locator(".row .name"), page.locator(".cursor .name")
    expect(cursor).to_have_text("b")
    page.keyboard.press("ArrowDown")
    client.create("/steady/a")
    expect(names).to_have_text(list("abcd"))
    expect(cursor).to_have_text("c")
    client.delete("/steady/c")
    expect(cursor).to_have_text("d")
    for path in "/steady/b", "/steady/b", "/steady":
        page.get_by_role("searchbox").fill("d")
        expect(names).to_have_text(["d"])
        page.get_by_label("Go to path").fill(path)
        page.keyboard.press("Enter")
        expect(names).to_have_text(list("abd"))
        expect(page.get_by_role("searchbox")).to_have_value("")
    page.get_by_role("searchbox").fill("d")
    page.goto(url(server, "tree/steady/a"))
    expect(page.get_by_role("option", selected=True)).to_contain_text("a")


def test_a_hundred_thousand_children_scroll_filter_and_follow_the_keyboard(page, expect, server, client):
    client.create("/wide")
    for start in range(0, 100_000, 5_000):
        transaction = client.transaction()
        for number in range(start, start + 5_000):
            transaction.create(f"/wide/n{number * 7 % 100_000:06}")
        transaction.commit()
    page.goto(url(server, "tree/wide"))
    expect(page.locator(".children h2")).to_contain_text("100,000")
    assert page.get_by_role("option").count() < 50
    page.keyboard.press("End")
    expect(page.locator(".cursor")).to_contain_text("n099999")
    page.keyboard.press("Enter")
    expect(page.get_by_role("option", selected=True)).to_be_in_viewport()
    page.goto(url(server, "tree/wide/n050000"))
    page.reload()
    expect(page.get_by_role("option", name="n050000", selected=True)).to_be_in_viewport()
    page.keyboard.press("/")
    page.keyboard.type("N05432")
    expect(page.get_by_role("option")).to_have_count(10)
    with urllib.request.urlopen(url(server).replace("#/", "ui/api/children?path=/wide")) as answer:
        assert len(answer.read()) < 20_000


def test_a_narrow_dark_screen_does_not_scroll_sideways(page, expect, server, client):
    page.set_viewport_size({"width": 360, "height": 700})
    page.emulate_media(color_scheme="dark")
    client.create(f"/narrow/{'n' * 200}", makepath=True)
    places = [("cluster", "Standalone"), ("tree/zookeeper", "world:anyone"), ("sessions", "127.0.0.1")]
    for place, text in *places, ("tree/narrow?view=sizes", "2 znodes"), ("tree/narrow?view=changes", "znoded revert"):
        page.goto(url(server, place))
        expect(page.locator("main")).to_contain_text(text)
        assert page.evaluate("() => document.documentElement.scrollWidth") == 360
    expect(page.locator("body")).to_have_css("background-color", "rgb(15, 18, 26)")
    page.get_by_role("button", name="Theme").click()
    expect(page.locator("body")).to_have_css("background-color", "rgb(245, 246, 249)")


def test_a_follower_shows_a_failover_a_lost_quorum_and_its_own_restart(page, expect, tmp_path):
    with CellProcesses(tmp_path, lambda _number: "") as cell:
        old = cell.leader()
        watched, third = (member for member in cell if member is not old)
        with connected(watched.address) as client:
            client.create("/kept", b"still here")
        old_number = list(cell).index(old) + 1
        page.goto(url(watched))
        leader = page.locator(".tile strong").first
        expect(leader).to_have_text(f"Member {old_number}")
        old.kill()
        expect(leader).to_have_text(re.compile(f"Member [^{old_number}]"))
        expect(page.locator("tbody tr").nth(old_number - 1)).to_contain_text("unreachable")
        third.kill()
        expect(page.locator("#status")).to_have_text("No quorum")
        page.goto(url(watched, "tree/kept"))
        expect(page.locator("pre.value")).to_have_text("still here")
        page.get_by_role("link", name="History").click()
        expect(page.locator(".added")).to_have_text("+ still here")
        watched.kill()
        expect(page.locator("#status")).to_have_text("Reconnecting")
        cell.start()
        expect(page.locator("#status")).to_have_text("Live")


def test_a_follower_shows_the_lag_the_addresses_and_the_warnings_of_the_others(page, expect, tmp_path):
    store = tmp_path / "store"
    store.write_text("not a directory")
    cell = CellProcesses(tmp_path, lambda _number: f'[backup]\ndestination = "{store}"\ninterval_ms = 1000\n')
    for file in (member.directory / "member.toml" for member in cell):
        file.write_text(re.sub(r"(?m)^client = .*\n", "", file.read_text()))
    with cell, connected((leader := cell.leader()).address) as client:
        follower = next(member for member in cell if member is not leader)
        assert client.Lock("/job").acquire()
        page.goto(url(follower))
        expect(page.locator("td[data-label=Lag]")).to_have_text(["0 entries"] * 3)
        expect(page.locator("td[data-label='Client address']")).to_have_text([member.address for member in cell])
        expect(page.locator("section", has_text="Warnings")).to_contain_text(["the scheduled backup has failed"])
        expect(page.locator("#status")).to_have_text("1 warning")
        for place in "sessions", "locks", "locks/job":
            page.goto(url(follower, place))
            expect(page.locator("tbody")).to_contain_text("{}:{}".format(*client._connection._socket.getsockname()))
        store.unlink()
        store.mkdir(exist_ok=True)
        expect(page.locator("#status")).to_have_text("Live")


def test_a_time_has_its_zone(browser, expect, server):
    with browser.new_page(timezone_id="America/St_Johns") as page:
        page.goto(url(server, "tree/zookeeper"))
        expect(page.locator("main")).to_contain_text("1969-12-31 20:30:00-03:30")


def test_a_member_lists_the_proxies_of_another_and_a_proxy_has_its_own_page(page, expect, tmp_path):
    with CellProcesses(tmp_path, lambda _number: "", size=2) as cell:
        learned, upstream = cell.peer_addresses
        with ProxyProcess(tmp_path / "proxy", [upstream], f"[proxy]\nname = '{MARKUP}'\n") as proxy:
            with connected(proxy.address) as client:
                assert client.Lock("/job", "worker").acquire()
                page.goto(url(cell[0]))
                cells = page.locator("section", has_text="Proxies").locator("tbody td")
                expect(cells).to_contain_text([MARKUP, "Member 2", "1", "s"])
                assert page.locator("main img").count() == 0
                page.goto(url(cell[0], "sessions"))
                expect(page.locator("tbody")).to_contain_text("127.0.0.1:")
                page.goto(url(proxy))
                expect(page.locator("#status")).to_have_text("Live")
                expect(page.locator("#about")).to_contain_text(f"proxy {MARKUP}")
                expect(page.locator("tbody td")).to_have_text([upstream, "in use", learned, "not in use"])
                for place, text in ("locks", "worker"), ("sessions", "127.0.0.1:"), ("tree/job", "__lock__"):
                    page.goto(url(proxy, place))
                    expect(page.locator("main")).to_contain_text(text)
            cell[1].kill()
            expect(page.locator("#banner")).to_contain_text(f"no upstream with a leader is reachable ({upstream}")
            page.goto(url(proxy, "tree/"))
            expect(page.locator("main")).to_contain_text("job")
            page.goto(url(proxy))
            proxy.kill()
            proxy.launch()
            expect(page.locator("#status")).to_have_text("Starting")
            expect(page.locator("tbody td")).to_have_text([upstream, "not in use"])
            page.goto(url(cell[0]))
            expect(page.locator("main")).to_contain_text("unreachable")
            expect(cells).to_have_count(0)


def test_a_tenant_shows_its_usage_to_those_with_a_role(page, expect, start_server):
    server = start_server(f'[auth]\nsuper_digest = "{identity("super").removeprefix("digest:")}"\n')
    with connected(server.address) as client:
        client.add_auth("digest", "super:pw")
        policy = {"max_znodes": 1, "writes_per_second": 50, "roles": {"reader": [identity("ann")]}}
        client.create(f"/zookeeper/tenants/{MARKUP}", json.dumps(policy).encode(), makepath=True)
        client.create(f"/{MARKUP}")
    page.goto(url(server, "tenants"))
    expect(page.locator("main")).to_contain_text("No tenants")
    sign_in(page, "ann", "pw")
    for text in (MARKUP, "1 of 1", "50 a second"):
        expect(page.locator("main table")).to_contain_text(text)


def test_the_page_works_behind_the_login_of_the_browser(browser, expect, tmp_path):
    toml = '[admin]\nrequire = ["sasl", "token"]\n[auth.sasl_users]\nops = "secret"\n'
    with ServerProcess(tmp_path, toml) as server:
        token = (server.data_dir / "operator-token").read_text().strip()
        for user, password in (("ops", "secret"), ("", token)):
            with browser.new_context(http_credentials={"username": user, "password": password}) as context:
                page = context.new_page()
                page.goto(f"http://127.0.0.1:{server.admin_port}/#/tree/", timeout=TIMEOUT_MS)
                expect(page.locator("#status")).to_have_text("Live")
                expect(page.locator("#view")).to_contain_text("zookeeper")


def test_a_proxy_with_several_cells_has_a_page_for_each(page, expect, tmp_path):
    with Tier(tmp_path) as tier:
        tier.start(tier.west, tier.proxy)
        tier.onboard(tier.west, "billing")
        page.goto(url(tier.proxy))
        expect(page.locator("#banner")).to_contain_text("not serving cell east")
        page.get_by_role("link", name="west").click()
        expect(page.locator("#about")).to_contain_text("cell west")
        expect(page.locator("tbody").first).to_contain_text("not served")
        page.get_by_role("link", name="Tenants").click()
        expect(page.locator("main")).to_contain_text("billing")


# ---- edits


@pytest.fixture(scope="module")
def editable(browser, tmp_path_factory):
    """A server that lets the page edit, and has no HTTP API."""
    with ServerProcess(tmp_path_factory.mktemp("edit"), EDIT) as server:
        yield server


@pytest.fixture
def other(editable):
    with connected(editable.address) as client:
        yield client


@pytest.mark.tier("ci")
def test_a_default_install_offers_no_edit(page, expect, server):
    page.goto(url(server, "tree/zookeeper"))
    expect(page.locator("#about")).to_contain_text("read-only")
    expect(page.locator("main")).to_contain_text("world:anyone")
    expect(page.locator("main").get_by_role("button")).to_have_count(0)


@pytest.mark.tier("ci")
def test_hostile_text_is_created_and_a_delete_checks_the_version(page, expect, editable, other):
    other.create("/made", acl=[make_acl("world", "anyone", read=True, write=True, create=True, delete=True)])
    page.goto(url(editable, "tree/made"))
    press(page, "New child")
    page.get_by_label("Name").fill(MARKUP)
    page.locator("textarea").fill(text := f"</textarea>{MARKUP}\u202e")
    page.get_by_role("button", name="Review").dblclick()
    expect(page.locator(".added")).to_have_text(f"+ </textarea>{MARKUP}⟨U+202E⟩")
    assert (page.locator("dialog img").count(), other.get_children("/made")) == (0, [])
    press(page, "Save")
    expect(page.locator("pre.value")).to_have_text(text)
    assert other.get(path := f"/made/{MARKUP}")[0] == text.encode()
    assert other.get_acls(path)[0] == other.get_acls("/made")[0]
    press(page, "Delete")
    other.set(path, b"newer")
    press(page, "Delete")
    expect(page.locator(".editor")).to_contain_text("- newerConflict")
    press(page, "Delete")
    expect(page).to_have_url(url(editable, "tree/made"))
    assert other.get_children("/made") == []


def test_the_text_survives_refreshes_and_each_kind_of_conflict(page, expect, editable, other):
    def conflicts(what):
        press(page, "Review", "Save")
        expect(page.locator(".editor")).to_contain_text(f"Conflict: the znode was {what} meanwhile")
        expect(page.locator("textarea")).to_have_value("mine")

    other.create("/contested", b"old")
    edit(page, url(editable, "tree/contested"), "mine")
    page.keyboard.press("Escape")
    other.delete("/contested")
    other.create("/contested", b"old")
    conflicts("deleted and created again")
    other.set("/contested", b"theirs")
    expect(page.locator("pre.value")).to_have_text("theirs")
    conflicts("changed")
    expect(page.locator(".added")).to_have_text("+ theirs")
    assert other.get("/contested")[0] == b"theirs"
    other.delete("/contested")
    conflicts("deleted")
    save(page)
    assert other.get("/contested")[0] == b"mine"


def test_a_refused_write_succeeds_after_a_sign_in_and_sessions_show_logins(page, expect, editable, other):
    other.add_auth("digest", "<b>ann:pw")
    other.add_auth("digest", "only-a-secret")
    other.create("/guarded", acl=[make_acl("world", "anyone", read=True), make_digest_acl("<b>ann", "pw", all=True)])
    edit(page, url(editable, "tree/guarded"), "new")
    press(page, "Review", "Save")
    expect(page.locator(".editor")).to_contain_text("Refused: permission denied")
    sign_in(page, "<b>ann", "pw")
    expect(page.locator("#identity")).to_have_text("Sign out digest:<b>ann")
    press(page, "Save")
    expect(page.locator("pre.value")).to_have_text("new")
    page.goto(url(editable, "sessions"))
    expect(logins := page.locator("td[data-label=Identities]")).to_have_text(["shown to operators"])
    page.locator("#identity").click()
    sign_in_as_operator(page, editable)
    expect(logins).to_have_text(["digest:<b>ann; digest"])
    page.get_by_role("link", name="Show 1 internal session").click()
    expect(logins).to_have_count(2)


VALUES = {
    "binary": (bytes(range(256)), " 21"),
    "crlf": (b"\xef\xbb\xbfa\r\nb\r\n", "!"),
    "mixed": (b"a\r\nb\nc\r", " 21"),
    "json": (b'\n{"a":1.0,  "b":12345678901234567890}', "!"),
    "latin-1": ("straße".encode("latin-1"), " 21"),
    "utf-16": ("a\r\n".encode("utf-16"), " 21"),
    "null": (None, "!"),
    "large": ((b"x" * 99 + b"\n") * 10_480, "!"),
}


@pytest.mark.tier("ci", only=["binary", "mixed"])
@pytest.mark.parametrize("name", VALUES)
def test_an_edit_changes_no_other_byte(page, expect, editable, other, name):
    value, typed = VALUES[name]
    other.create(f"/{name}", value)
    page.goto(url(editable, f"tree/{name}"))
    press(page, "Edit", "Review")
    expect(page.locator(".editor [role=alert]")).to_contain_text("Nothing to save")
    if typed != "!":
        page.get_by_label("Format").select_option("Text")
        expect(page.locator(".editor [role=alert]")).to_contain_text("would change these bytes")
    page.locator("textarea").press("Control+End")
    page.keyboard.type(typed)
    save(page)
    assert other.get(f"/{name}")[0] == (value or b"") + b"!"


def test_the_diff_of_a_long_text_has_just_the_changes(page, expect, editable, other):
    lines = [f"line {number}" for number in range(1500)]
    other.create("/long", "\n".join(lines).encode())
    edit(page, url(editable, "tree/long"), "\n".join(["first", "second", *lines[1:700], *lines[701:-1], "last"]))
    press(page, "Review")
    expect(page.locator(".added")).to_have_text(["+ first", "+ second", "+ last"])
    expect(page.locator(".removed")).to_have_text(["- line 0", "- line 700", "- line 1499"])


def test_the_changed_parts_of_a_long_line_are_marked_and_in_sight(page, expect, editable, other):
    def check(diff):
        expect(diff.locator(".removed mark")).to_have_text(["true", "😀", "]"])
        expect(diff.locator(".added mark")).to_have_text([MARKUP, "😁", ""])
        for mark in diff.locator("mark").all():
            expect(mark).to_be_in_viewport()
        assert diff.locator("img").count() == 0

    filler = ",".join(f'"host-{number}"' for number in range(3000))
    other.create("/wide", f'[{filler},true,{filler},"😀",{filler}]'.encode())
    edit(page, url(editable, "tree/wide"), f'a new line\n[{filler},{MARKUP},{filler},"😁",{filler}')
    press(page, "Review")
    check(page.locator(".diff"))
    press(page, "Back")
    save(page)
    page.goto(url(editable, "tree/wide?view=history"))
    check(page.locator(".diff").first)


@pytest.mark.parametrize(
    ("old", "new", "warnings"),
    [
        ("{}", '{\n"a" 1}', ["line 2 column 5"]),
        ("\ufeff[]", "\ufeff[NaN]", ["NaN"]),
        ("[]", "\ufeff[]", ["byte order mark"]),
        ("\ufeff[]", "\ufeff[1e999]", []),
        ("1.2", "1.2.1", []),
    ],
)
def test_broken_json_gets_a_warning_and_can_be_saved(page, expect, editable, other, old, new, warnings):
    path = other.create("/json-", old.encode(), sequence=True)
    edit(page, url(editable, f"tree{path}"), new)
    press(page, "Review")
    expect(page.locator(".diff")).to_be_visible()
    expect(page.locator(".warn-text")).to_have_text([re.compile(each) for each in warnings])
    press(page, "Save")
    page.locator(".editor").wait_for(state="detached")
    assert other.get(path)[0] == new.encode()


@pytest.mark.tier("ci")
def test_a_child_gets_no_acl_that_its_parent_has_lost(page, expect, editable, other):
    other.create("/closing")
    page.goto(url(editable, "tree/closing"))
    press(page, "New child")
    page.get_by_label("Name").fill("child")
    other.set_acls("/closing", [make_acl("world", "anyone", read=True, create=True)])
    press(page, "Review", "Save")
    expect(page.locator(".editor")).to_contain_text("ACL was changed meanwhile")
    press(page, "Back")
    page.get_by_label("ACL").select_option("Only my identities")
    press(page, "Review", "Save")
    expect(page.locator(".editor")).to_contain_text("Sign in")
    sign_in(page, "ann", "pw")
    press(page, "Save")
    expect(page).to_have_url(url(editable, "tree/closing/child"))


def press_and_lose_the_answer(page, expect, *names: str) -> None:
    def commit_and_drop(route):
        assert route.fetch().json()["succeeded"]
        route.abort()

    page.route("**/ui/api/txn", commit_and_drop, times=1)
    press(page, *names)
    expect(page.locator(".editor")).to_contain_text("may or may not be committed")


def test_a_write_whose_answer_was_lost_is_already_done(page, expect, editable, other):
    other.create("/lost")
    page.goto(url(editable, "tree/lost"))
    press(page, "New child")
    page.get_by_label("Name").fill("child")
    for version, text in enumerate(["first", "second"]):
        page.locator("textarea").fill(text)
        press_and_lose_the_answer(page, expect, "Review", "Save")
        press(page, "Save")
        expect(page.locator(".editor [role=status]")).to_have_text("Already saved: /lost/child has this value.")
        press(page, "Close")
        expect(page.locator("pre.value")).to_have_text(text)
        assert other.exists("/lost/child").version == version
        press(page, "Delete" if version else "Edit")
    press_and_lose_the_answer(page, expect, "Delete")
    press(page, "Delete")
    expect(page.locator(".editor [role=status]")).to_contain_text("Already deleted")
    press(page, "Close")
    expect(page).to_have_url(url(editable, "tree/lost"))


def test_a_lost_answer_is_told_apart_from_the_writes_of_others(page, expect, editable, other):
    other.create("/unsure/old", makepath=True)
    page.goto(url(editable, "tree/unsure"))
    press(page, "New child")
    editor = page.locator(".editor")
    other.create("/unsure/foreign", acl=[make_acl("world", "anyone", read=True)])
    for name in "old", "foreign":
        page.get_by_label("Name").fill(name)
        press(page, "Review", "Save")
        expect(editor).to_contain_text(f"/unsure/{name} exists already. Go back and choose another name.")
        press(page, "Back")
    page.get_by_label("Name").fill("new")
    page.locator("textarea").fill("first")
    press_and_lose_the_answer(page, expect, "Review", "Save")
    press(page, "Back")
    page.locator("textarea").fill("second")
    press(page, "Review", "Save")
    expect(editor).to_contain_text("- first+ secondYour earlier attempt was already saved")
    press_and_lose_the_answer(page, expect, "Save")
    other.set("/unsure/new", b"theirs")
    press(page, "Save")
    expect(editor).to_contain_text("Nothing was written now; History shows whether your earlier attempt was.")
    assert other.get("/unsure/new")[0] == b"theirs"


#: Returns the text of an element as the eye sees it: line by line, from left to right, without white space.
AS_SEEN = """(element) => {
  const [walker, range, seen] = [document.createTreeWalker(element, NodeFilter.SHOW_TEXT), new Range(), []];
  while (walker.nextNode()) for (const { 0: character, index } of walker.currentNode.data.matchAll(/[^\\s\\p{C}]/gu)) {
    range.setStart(walker.currentNode, index);
    range.setEnd(walker.currentNode, index + character.length);
    const { x, y } = range.getBoundingClientRect();
    seen.push({ character, x, y });
  }
  return seen.sort((a, b) => (Math.abs(a.y - b.y) > 9 ? a.y - b.y : a.x - b.x)).map((each) => each.character).join("");
}"""
PEACE, WORLD = "שלום", "عالم"


def test_right_to_left_text_keeps_its_place_in_paths_and_values(page, expect, editable, other):
    def check(selector, text):
        """Only the letters of each word run from right to left."""
        element = page.locator(selector, has_text=text).first
        seen = re.sub(r"[\s\u202e]", "", text).replace(PEACE, PEACE[::-1]).replace(WORLD, WORLD[::-1])
        wait_until(lambda: seen in element.evaluate(AS_SEEN))

    value = f'{{"{PEACE}":"{WORLD}","{WORLD}":[1,2],"override":"\u202eab","end":3}}'
    for path in f"/odd/{PEACE}/12", f"/odd/12/{PEACE}", f"/odd/{WORLD}/{PEACE}-7":
        other.create(path, value.encode(), makepath=True)
        page.goto(url(editable, f"tree{path}"))
        check("h1", path)
        check(".children h2", path.rpartition("/")[0])
        check("pre.value", f'"{PEACE}": "{WORLD}",')
        assert page.title().replace("\u200e", "").startswith(path)
        press(page, "Delete")
        check(".editor h2", f"Delete {path}")
        press(page, "Cancel")
    press(page, "Edit")
    check("pre.ordered", value)
    expect(page.locator("textarea")).to_have_value(value)
    page.locator("textarea").fill(value.replace(PEACE, "שלאם"))
    press(page, "Review")
    check(".removed", f'{{"{PEACE}":"{WORLD}"')  # the mark of the changed letter splits the word
    press(page, "Cancel")
    assert other.Lock(path, f"{PEACE}/12").acquire()
    for place, selector, text in [
        (f"tree{path}?view=raw", "pre.value", value),
        (f"tree{path}?view=history", ".added", f'"{PEACE}": "{WORLD}",'),
        (f"tree{path}?view=history", "code", path),
        ("tree/odd?view=changes", "td a", f"/odd/{PEACE}/12"),
        (f"tree/odd/{WORLD}?view=sizes", "td a", f"{PEACE}-7"),
        (f"tree/odd/{WORLD}", ".row", f"{PEACE}-7"),
        ("locks", "td a", path),
        ("locks", "td b", f"{PEACE}/12"),
        (f"locks{path}", "h1", path),
        ("sessions", "td a", path),
        (f"load{path}", "h1", path),
    ]:
        page.goto(url(editable, place))
        check(selector, text)


def test_every_view_can_be_read_in_a_window_of_375_px(page, expect, editable, other):
    def check(text):
        expect(page.locator("body")).to_contain_text(text)
        assert page.evaluate(OUT_OF_BOUNDS) == []
        assert page.evaluate("() => document.documentElement.scrollWidth") == 375

    page.set_viewport_size({"width": 375, "height": 700})
    path = f"/phone/{'long-name-' * 6}"
    other.create(path, json.dumps({"url": "x" * 100}).encode(), makepath=True)
    other.set_acls(path, [make_acl("world", "anyone", all=True), make_digest_acl("deployment", "pw", all=True)])
    other.set(path, b"changed")
    assert other.Lock("/phone/job", "worker-17.eu-central-1.compute.internal").acquire()
    for place, text in [
        ("cluster", "Standalone"),
        ("tree/phone?view=changes", "ACL before"),
        ("tree/phone?view=sizes", "4 znodes"),
        ("locks", "worker-17"),
        ("locks/phone/job", "Queued for"),
        ("sessions", "Client address"),
        (f"sessions/0x{other.client_id[0]:x}", "1 ephemeral"),
        ("tenants", "No tenants"),
        (f"load{path}", "Estimated from"),
        (f"tree{path}?view=history", "ACL before"),
        (f"tree{path}?view=hex", "63 68"),
        (f"tree{path}", "changed"),
    ]:
        page.goto(url(editable, place))
        check(text)
    for button, text in ("New child", "Create a child of"), ("Delete", "Version 1"), ("Sign in", "operator token"):
        press(page, button)
        check(text)
        press(page, "Cancel")


class ForeignPage(BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Type: text/html\r\n\r\n<body>another site")


POST_IN_EVERY_WAY = """async (url) => {
  const body = JSON.stringify({ then: [{ op: "create", key: "/forged", text: "" }] });
  for (const mode of ["cors", "no-cors"]) for (const type of ["application/json", "text/plain"]) {
    const headers = { "content-type": type };
    await fetch(url, { method: "POST", mode, body, credentials: "include", headers }).catch(() => {});
  }
}"""
FRAME = """(src) => new Promise((onload) =>
  document.body.append(Object.assign(document.createElement("iframe"), { src, onload })))"""


@pytest.mark.tier("ci")
def test_a_certificate_writes_from_the_own_page_and_from_no_other(browser, expect, tmp_path):
    pki, api_port = Pki(tmp_path), free_port()
    tls, pem = f'tls = {{certificate = "{pki.issue("server").pem}", client_ca = "{pki.ca}"}}', pki.issue("ops").pem
    toml = f'{EDIT}{tls}\n[api]\nlisten = "127.0.0.1:{api_port}"\n{tls}\n[auth]\nsuperusers = ["x509:CN=ops"]'
    toml = toml.replace("}", ', client_auth = "want", port_unification = true}')
    with ServerProcess(tmp_path, toml) as server, connected(server.address) as client, ExitStack() as stack:
        site = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), ForeignPage))
        threading.Thread(target=site.serve_forever).start()
        stack.callback(site.shutdown)
        admin, api = (f"https://127.0.0.1:{port}" for port in (server.admin_port, api_port))
        certificates = [{"origin": each, "certPath": pem, "keyPath": pem} for each in (admin, api)]
        page = stack.enter_context(browser.new_page(client_certificates=certificates, ignore_https_errors=True))
        client.create("/ours", acl=[make_acl("x509", "CN=ops", all=True)])
        edit(page, f"{admin}/#/tree/ours", "new")
        expect(page.locator("#identity")).to_have_text("x509:CN=ops (superuser)")
        save(page)
        statuses = []
        page.goto(f"http://127.0.0.1:{site.server_port}/")
        page.on("response", lambda answer: answer.request.method == "POST" and statuses.append(answer.status))
        expire = f"{admin}/sessions/expire?id={client.client_id[0]}"
        for target in f"{admin}/ui/api/txn", expire, f"{api}/v1/txn":
            page.evaluate(POST_IN_EVERY_WAY, target)
        page.evaluate(FRAME, admin)
        assert page.frames[1].locator("#identity").count() == 0
        assert (set(statuses), client.exists("/forged")) == ({400, 403}, None)
        page.goto(admin)
        page.evaluate(POST_IN_EVERY_WAY, f"{admin}/ui/api/txn")
        assert client.exists("/forged")


def test_a_follower_and_a_proxy_edit_and_show_the_roles_and_the_logins_at_others(page, expect, tmp_path):
    toml = f'{EDIT}[auth]\nsuper_digest = "{identity("super").removeprefix("digest:")}"\n'
    with (
        CellProcesses(tmp_path, lambda _number: toml, size=2) as cell,
        ProxyProcess(tmp_path / "proxy", cell.peer_addresses, EDIT) as proxy,
        connected((leader := cell.leader()).address) as client,
    ):
        client.add_auth("digest", "super:pw")
        policy = {"roles": {"writer": [identity("<b>ann")]}}
        client.create("/zookeeper/tenants/shop", json.dumps(policy).encode(), makepath=True)
        client.create("/shop")
        for place in next(member for member in cell if member is not leader), proxy:
            page.goto(url(place, "sessions"))
            sign_in(page, "super", "pw")
            expect(page.locator("td[data-label=Identities]")).to_have_text(["digest:super; super"])
            edit(page, url(place, "tree/shop"), place.address)
            save(page)
            assert client.get("/shop")[0] == place.address.encode()
            expect(page.locator("section", has_text="Your role")).to_contain_text("digest:<b>ann:xwriter")


def test_the_page_of_a_cell_edits_only_what_belongs_there(page, expect, tmp_path):
    with Tier(tmp_path, more=EDIT) as tier:
        tier.start(tier.east, tier.west, tier.proxy)
        tier.onboard(tier.west, "billing")
        edit(page, url(tier.proxy, "tree/billing").replace("#", "cells/west/#"), "new")
        save(page)
        page.goto(url(tier.proxy, "tree/").replace("#", "cells/east/#"))
        press(page, "New child")
        page.get_by_label("Name").fill("billing")
        press(page, "Review", "Save")
        expect(page.locator(".editor")).to_contain_text("this tenant is in cell west")


def test_a_server_with_workers_and_a_required_login_is_edited_after_a_sign_in(page, expect, tmp_path):
    toml = f'{EDIT}[client]\nworkers = 1\n[auth]\nrequire = ["sasl"]\nsasl_users.ann = "pw"'
    with ServerProcess(tmp_path, toml) as server:
        page.goto(url(server))
        sign_in(page, "ann", "pw")
        expect(page.locator("#status")).to_have_text("Live")
        edit(page, url(server, "tree/"), "new")
        save(page)
        expect(page.locator("pre.value")).to_have_text("new")
