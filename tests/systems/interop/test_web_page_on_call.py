"""The web page during an incident: what it shows is current or says that it is not, and its advice can be followed."""

from __future__ import annotations

import os
import re
import subprocess
from contextlib import contextmanager

import pytest
from kazoo.security import make_acl

from tests.cli.lock.lock_command import ZNODED
from tests.support.cluster_processes import CellProcesses
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess
from tests.systems.interop.web_page import (
    EDIT,
    OUT_OF_BOUNDS,
    connected,
    edit,
    press,
    save,
    sign_in,
    sign_in_as_operator,
    url,
)

pytestmark = pytest.mark.tier("interop")


TABS = ("cluster", "tree", "locks", "sessions", "tenants", "load")
#: A command's option, a field of the HTTP API, one of its routes, or an HTTP header.
FOR_PROGRAMS = re.compile(r'--\w|"\w+":|\w_\w|/v1/|Authorization')
PHONE = {"width": 375, "height": 667}


@pytest.fixture(scope="module")
def server(browser, tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("web"), f'{EDIT}[auth.sasl_users]\nann = "pw"\n') as server:
        yield server


@pytest.fixture
def client(server):
    with connected(server.address) as client:
        yield client


@contextmanager
def delayed(page, pattern="**/ui/api/**"):
    """Hold the page's requests until the block ends."""
    held = []
    page.route(pattern, lambda route: held.append(route))
    yield
    page.unroute(pattern)  # lets the held requests go on


def new_token(server) -> None:
    (server.data_dir / "operator-token").write_text(os.urandom(16).hex())


# ---- the history


@pytest.mark.parametrize("view", ["history", "changes"])
def test_a_list_that_a_selection_holds_says_that_it_is_paused(page, expect, server, client, view):
    path = client.create(f"/held-{view}", b"good")
    client.set(path, b"bad")
    page.goto(url(server, f"tree{path}?view={view}"))
    page.locator("code").first.click()
    command = page.evaluate("() => `${getSelection()}`")
    addresses = ["--hosts", server.address, "--admin", server.admin_url]
    subprocess.run([*ZNODED, *command.split()[1:], "--yes", *addresses], check=True)
    expect(page.locator("#status")).to_have_text("Paused")
    assert page.evaluate("() => `${getSelection()}`") == command
    press(page, "Resume")
    expect(page.locator(".removed").first).to_have_text("- bad")
    expect(page.locator("#status")).to_have_text("Live")


#: The value before, the value after, and the first lines that a diff removes and adds.
INVISIBLE = [
    ("a\nb", "a\r\nb", "a", "a⟨CR⟩"),
    ("a", "a ", "a", "a⟨SPACE⟩"),
    ("a\r\nb", "a \r\nb", "a⟨CR⟩", "a⟨SPACE⟩⟨CR⟩"),
    ("    a", "\ta", "    a", "⟨TAB⟩a"),
    ("ab", "a\u200bb", "ab", "a⟨U+200B⟩b"),
    ("a b", "a\u00a0b", "a b", "a⟨U+00A0⟩b"),
    ("a", "a\ufe0f", "a", "a⟨U+FE0F⟩"),
    ("caf\u00e9", "cafe\u0301", "caf\u00e9", "cafe⟨U+0301⟩"),
    ("a⟨TAB⟩", "a\t", "a⟨U+27E8⟩TAB⟩", "a⟨TAB⟩"),
    ("a\n", "a", "a⟨LF⟩", "a"),
    (None, "", "⟨null⟩", "⟨empty⟩"),
    ("", None, "⟨empty⟩", "⟨null⟩"),
    ('{"a":1}', '{"a":1}\n', '{"a":1}', '{"a":1}⟨LF⟩'),
    ('{"a": 1}', '{"a": 2} ', '{"a": 1}', '{"a": 2}⟨SPACE⟩'),
    ("[\n1]", "[\r\n2]", "[", "[⟨CR⟩"),
    ("x\n" * 600, "x\r\n" * 600, "x", "x⟨CR⟩"),
]


def test_both_history_views_and_the_editor_spell_out_invisible_differences(page, expect, server, client):
    def first_lines(diffs):
        expect(diffs.first).to_be_visible()
        script = (
            "(all) => all.map((diff) => ['.removed', '.added'].map((each) => diff.querySelector(each)?.textContent))"
        )
        return diffs.evaluate_all(script)

    path = client.create("/invisible")
    for before, after, _, _ in reversed(INVISIBLE):
        client.set(path, b"between")
        for value in before, after:
            client.set(path, None if value is None else value.encode())
    expected = [[f"- {removed}", f"+ {added}"] for _, _, removed, added in INVISIBLE]
    page.goto(url(server, f"tree{path}?view=changes"))
    assert first_lines(page.locator("td .diff"))[::3] == expected
    page.get_by_role("link", name="History").click()
    found = first_lines(page.locator(".card > .diff"))
    while len(found) < 3 * len(expected):
        page.get_by_role("link", name="Older changes").click()
        page.reload()
        found += first_lines(page.locator(".card > .diff"))
    assert found[: 3 * len(expected) : 3] == expected
    client.set(path, b"a\n")
    edit(page, url(server, f"tree{path}"), "\ta ")
    press(page, "Review")
    assert first_lines(page.locator(".editor .diff")) == [["- a⟨LF⟩", "+ ⟨TAB⟩a⟨SPACE⟩"]]


def test_a_small_change_of_a_short_line_is_marked_and_a_repeated_value_is_named(page, expect, server, client):
    path = client.create("/subtle", b"a b")
    for _ in range(2):
        client.set(path, b"a  b")
    page.goto(url(server, f"tree{path}?view=history"))
    expect(page.locator(".diff").first).to_contain_text("the same value was written again")
    assert page.locator(".added mark").all_text_contents() == [" "]


def test_the_end_of_a_session_has_the_servers_words_and_links_to_the_session(page, expect, server):
    with connected(server.address) as client:
        client.create("/ended/closed", ephemeral=True, makepath=True)
    with connected(server.address) as client:
        client.create("/ended/expired", ephemeral=True)
        session = f"0x{client.client_id[0]:x}"
        token = {"authorization": f"Bearer {(server.data_dir / 'operator-token').read_text().strip()}"}
        assert page.request.post(f"{server.admin_url}/sessions/expire?id={session}", headers=token).ok
    page.goto(url(server, "tree/ended?view=changes"))
    authors = page.locator("td[data-label=By]")
    expect(authors.nth(0)).to_have_text("the end of a session: ended by an operator")
    expect(authors.nth(2)).to_have_text("the end of a session: closed by its client")
    page.goto(url(server, "tree/ended/expired?view=history"))
    sign_in_as_operator(page, server)
    expect(page.locator(".facts").first).to_contain_text("session: ended by an operator (the operator token")
    page.get_by_role("link", name=session).first.click()
    expect(page).to_have_url(url(server, f"sessions/{session}"))


# ---- the editor


def test_the_review_of_an_unchanged_text_shows_what_others_did(page, expect, server, client):
    path, editor = client.create("/unchanged", b"mine"), page.locator(".editor")
    page.goto(url(server, f"tree{path}"))
    press(page, "Edit")
    client.set(path, b"theirs")
    press(page, "Review")
    expect(editor).to_contain_text("- mine+ theirsConflict: the znode was changed meanwhile")
    save(page)
    expect(page.locator("pre.value")).to_have_text("mine")
    press(page, "Edit")
    client.set(path, b"mine")
    press(page, "Review")
    expect(editor).to_contain_text("Nothing to save: the znode has this value.")
    client.delete(path)
    press(page, "Review")
    expect(editor).to_contain_text("Conflict: the znode was deleted meanwhile")


def test_a_refused_write_gets_advice_for_the_page(page, expect, server, client):
    def check(advice):
        expect(problem := page.locator(".editor .bad-text")).to_contain_text(advice)
        expect(problem).not_to_contain_text(FOR_PROGRAMS)
        press(page, "Cancel")

    path = client.create("/advice", acl=[make_acl("world", "anyone", all=True)])
    page.goto(url(server, f"tree{path}"))
    press(page, "Delete")
    client.create(f"{path}/child")
    press(page, "Delete")
    check("Delete its children first")
    press(page, "New child")
    page.get_by_label("Name").fill("late ")
    page.get_by_label("ACL").select_option("Open to anyone")
    press(page, "Review")
    expect(page.locator(".editor")).to_contain_text("the name begins or ends with white space")
    client.delete(path, recursive=True)
    press(page, "Save")
    check("It may have been deleted meanwhile")


# ---- a server that stops answering


def test_a_dead_server_leads_to_the_others_and_a_lost_quorum_gets_advice(page, expect, tmp_path):
    def dies(process, others):
        with page.expect_response("**/cluster/listeners*") as directory:
            page.goto(url(process))
        while len([each for each in directory.value.json()["members"] if each["has_leader"]]) < len(others):
            with page.expect_response("**/cluster/listeners*") as directory:
                pass
        expect(main).to_contain_text(re.compile("leader|in use"))
        process.kill()
        for tab in TABS:
            page.goto(url(process, tab))
            expect(page.locator("#status")).to_have_text("Reconnecting")
            expect(links).to_have_text([f"{each.admin_url}/" for each in others])
            expect(links.first).to_have_attribute("href", url(others[0], tab))
            expect(main).not_to_contain_text(re.compile("leader|follower|connected|in use|Loading"))

    main, links = page.locator("main"), page.locator("#banner a")
    with CellProcesses(tmp_path, lambda _number: EDIT) as cell:
        leader = cell.leader()
        with ProxyProcess(tmp_path / "proxy", cell.peer_addresses) as proxy:
            dies(proxy, list(cell))
        dies(leader, others := [each for each in cell if each is not leader])
        page.goto(url(leader, "cluster"))
        expect(page.locator(".tile strong").first).to_have_text("Unknown")
        page.goto(url(leader, "tree/"))
        links.first.click()
        expect(page).to_have_url(url(others[0], "tree/"))
        press(page, "Edit")
        others[1].kill()
        expect(page.locator("#status")).to_have_text("No quorum")
        press(page, "Review")
        problem = page.locator(".editor .bad-text")
        expect(problem).to_contain_text("No quorum confirmed that the znode still has it")
        page.locator("textarea").fill("new")
        press(page, "Review", "Save")
        expect(problem).to_contain_text("Retry, or use another member.")
        expect(problem).not_to_contain_text(FOR_PROGRAMS)


def test_only_a_page_that_the_browser_can_reach_gets_a_link(page, expect, server):
    def member(number, **listeners):
        return {"member": number, "names": ["0.0.0.0", f"zk{number}.example"], "listeners": listeners}

    members = [member(2, https=["", 8080]), member(3, http=["127.0.0.1", 8080]), member(4, http=["2001:db8::4", 81])]
    directory = {**member(1), "members": [*members, member(5)]}
    view = {
        "version": "1",
        "member": 1,
        "serving": False,
        "cluster": {"members": [{"number": 6, "peer": "zk6.example:1"}]},
    }
    page.set_viewport_size(PHONE)
    page.route("**/cluster/listeners*", lambda route: route.fulfill(json=directory))
    page.route("**/ui/api/cluster*", lambda route: route.fulfill(json=view))
    page.goto(url(server, "locks"))
    expect(page.locator("#about")).to_contain_text("member 1")
    page.route("**/ui/api/cluster*", lambda route: route.fulfill(status=502, body="Bad Gateway"))
    expect(page.locator("#banner li")).to_have_text(
        [
            "Member 2: https://zk2.example:8080/",
            "Member 3: its page is only on loopback, so it needs a tunnel: ssh -L 8080:127.0.0.1:8080 zk3.example",
            "Member 4: http://[2001:db8::4]:81/",
            "Member 5: the address of its page is not known (it runs on zk5.example)",
            "Member 6: the address of its page is not known (it runs on zk6.example)",
        ]
    )
    expect(page.locator("#banner a")).to_have_count(2)
    assert page.evaluate(OUT_OF_BOUNDS) == []


# ---- a sign-in that stops being valid


def expect_signed_out(page, expect) -> None:
    expect(page.locator("#status")).to_have_text("Signed out")
    expect(page.locator("#banner")).to_contain_text("sign in again")
    expect(page.locator("body")).not_to_contain_text(re.compile("has not answered|Sign out|--"))


def test_a_changed_token_asks_for_a_new_sign_in_and_nothing_is_written_without(page, expect, server, client):
    path = client.create("/token", b"old")
    page.goto(url(server, f"tree{path}"))
    sign_in_as_operator(page, server)
    expect(page.locator("#identity")).to_have_text("Sign out operator")
    edit(page, url(server, f"tree{path}"), "new")
    new_token(server)
    expect_signed_out(page, expect)
    press(page, "Review", "Save")
    expect(page.locator(".editor")).to_contain_text("sign in again")
    assert client.get(path)[0] == b"old"
    sign_in_as_operator(page, server)
    expect(page.locator("#status")).to_have_text("Live")
    press(page, "Save")
    expect(page.locator("pre.value")).to_have_text("new")
    new_token(server)
    press(page, "Continue without")
    expect(page.locator("#status")).to_have_text("Live")


def test_a_changed_password_asks_for_a_new_sign_in_though_it_is_not_refused(page, expect, server):
    page.goto(url(server))
    sign_in(page, "ann", "pw")
    expect(page.locator("#identity")).to_contain_text("sasl:ann")
    config = server.directory / "member.toml"
    config.write_text(config.read_text().replace('"pw"', '"another"'))
    expect_signed_out(page, expect)


def test_a_required_login_is_asked_for_and_a_standalone_server_has_no_other_page(page, expect, start_server):
    server = start_server("[admin]\nanonymous_reads = false\n")
    for tab in TABS:
        page.goto(url(server, tab))
        expect(page.locator("#status")).to_have_text("Not signed in")
        expect(page.locator("main")).to_contain_text("Sign in to see this")
        expect(page.locator("body")).not_to_contain_text("--")
    sign_in_as_operator(page, server)
    expect(page.locator("#status")).to_have_text("Live")
    new_token(server)
    expect_signed_out(page, expect)
    server.kill()
    expect(page.locator("#banner")).to_contain_text("standalone server, so there is no other member")


def test_a_changed_login_of_the_browser_is_replaced_in_the_page(browser, expect, start_server):
    server = start_server('[admin]\nrequire = ["token"]\n')
    login = {"username": "", "password": (server.data_dir / "operator-token").read_text().strip()}
    with browser.new_page(http_credentials=login) as page:
        page.goto(url(server, "sessions"))
        expect(page.locator("#status")).to_have_text("Live")
        new_token(server)
        expect_signed_out(page, expect)
        sign_in_as_operator(page, server)
        expect(page.locator("#status")).to_have_text("Live")
        expect(page.locator("main")).to_contain_text(re.compile("No sessions|Client address"))


# ---- keys, paths and a narrow window


def test_keys_that_are_pressed_while_a_tab_loads_reach_it(page, expect, server, client):
    for name in "a/12", "a/34", "b/56", "b/78":
        client.create(f"/typed/{name}", makepath=True)
    search, names = page.get_by_role("searchbox"), page.locator(".row .name")
    page.goto(url(server))
    expect(page.locator("#status")).to_have_text("Live")
    for key, tab in ("2", "tree"), ("3", "locks"), ("5", "tenants"):
        with delayed(page):
            page.keyboard.type(f"{key}/14")
        expect(page.locator("main")).to_contain_text("No match")
        assert (page.url, search.input_value()) == (url(server, tab), "14")
        search.blur()
    with delayed(page):
        page.goto(url(server, "tree/typed/a"))
        page.keyboard.type("/34")
    expect(names).to_have_text(["34"])
    page.keyboard.type("5")
    expect(search).to_have_value("345")
    with delayed(page):
        page.goto(url(server, "tree/typed"))
        for key in "ArrowDown", "Enter", "/", "7", "1", "Backspace", "8":
            page.keyboard.press(key)
    expect(names).to_have_text(["78"])
    assert (page.url, search.input_value()) == (url(server, "tree/typed/b"), "78")


def test_a_filter_says_how_many_children_it_hides(page, expect, server, client):
    for name in "one", "two", "three":
        client.create(f"/counted/{name}", makepath=True)
    page.goto(url(server, "tree/counted"))
    total = page.locator(".children h2 .muted")
    expect(total).to_have_text("3")
    page.get_by_role("searchbox").fill("one ")
    page.get_by_role("link", name="Locks").click()
    expect(page.locator("h1")).to_contain_text("Locks")
    page.go_back()
    expect(total).to_have_text("1 of 3")


def test_white_space_around_a_pasted_path_counts_only_if_a_znode_has_it(page, expect, server, client):
    for path in "/app/config", "/app/odd", "/app/odd ":
        client.create(path, f"[{path}]".encode(), makepath=True)
    assert client.Lock("/app/job").acquire()
    pasted = ["/app/config ", " /app/config", "\t/app/config/\u00a0", " app/config\u200b"]
    for text, path in (
        *((each, "/app/config") for each in pasted),
        ("/app/odd ", "/app/odd "),
        (" /app/odd ", "/app/odd "),
    ):
        page.goto(url(server, "tree/app"))
        expect(page.locator("h1")).to_have_text("/app")
        page.get_by_label("Go to path").fill(text)
        page.keyboard.press("Enter")
        expect(page.locator("pre.value")).to_have_text(f"[{path}]")
    page.get_by_role("link", name="Open it without").click()
    expect(page.locator("pre.value")).to_have_text("[/app/odd]")
    page.goto(url(server, "locks"))
    with page.expect_response("**/ui/api/locks?filter=+*") as answer:
        page.get_by_label("Filter by path").fill(" /app/job ")
    assert [each["path"] for each in answer.value.json()["locks"]] == ["/app/job"]


def test_what_is_tapped_in_a_narrow_window_comes_into_view(page, expect, server, client):
    client.create("/tapped/leaf", b"leaf", makepath=True)
    client.set("/tapped", b"parent")
    page.set_viewport_size(PHONE)
    page.goto(url(server, "tree/tapped"))
    views = {"History": ".diff", "Subtree changes": "td .diff", "Sizes": "tbody tr", "Hex": "pre", "Value": "pre"}
    for view, content in views.items():
        page.get_by_role("link", name=view, exact=True).click()
        expect(page.locator(".views [aria-current=page]")).to_have_text(view)
        expect(page.locator(content).first).to_be_in_viewport(ratio=1)
        assert page.evaluate(OUT_OF_BOUNDS) == []
    page.get_by_role("option", name="leaf").click()
    expect(page.locator("pre", has_text="leaf")).to_be_in_viewport(ratio=1)
    for key, content in enumerate([".tile", ".children", "h1", "h1", "h1", "h1"], 1):
        page.evaluate("() => scrollTo(0, 2000)")
        page.keyboard.press(str(key))
        expect(page.locator(content).first).to_be_in_viewport()
