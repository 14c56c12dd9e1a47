"""The web page's Locks tab in headless Chromium: readable names, and a lock's past holders."""

import re
import threading

import pytest

from tests.cli.running import Znoded
from tests.support.server_process import ServerProcess
from tests.systems.interop.web_page import MARKUP, OUT_OF_BOUNDS, connected, sign_in_as_operator, url
from znoded.recipes import FencedLock

pytestmark = pytest.mark.tier("interop")


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("locks")) as process:
        yield process


@pytest.fixture
def client(server):
    with connected(server.address) as client:
        yield client


def rows_of(page, title):
    return page.locator("section", has=page.get_by_role("heading", name=title)).locator("tbody tr")


def test_a_semaphores_waiter_and_a_long_identifier_with_accents_are_readable(page, expect, server, client):
    long_name = "x" + "é" * 200  # byte 256 is in the middle of a letter
    holder, waiter = (client.Semaphore("/pool", name) for name in (long_name, "sém-3"))
    assert holder.acquire()
    thread = threading.Thread(target=waiter.acquire, daemon=True)
    thread.start()
    page.goto(url(server, "locks"))
    expect(page.locator("td[data-label=Holder]")).to_have_text([long_name[:128] + "..."])
    page.goto(url(server, "locks/pool"))
    expect(rows_of(page, "Queue").locator("b")).to_have_text([long_name[:128] + "...", "sém-3"])
    holder.release()
    thread.join()
    expect(rows_of(page, "Past holders").locator("b")).to_have_text([long_name[:128] + "..."])


def test_past_holders_appear_with_their_ends_and_stay_when_the_lock_is_gone(page, expect, server, client):
    page.goto(url(server, "locks/job"))
    expect(page.locator("main")).to_contain_text("None since")
    with FencedLock(client, "/job", MARKUP):
        expect(rows_of(page, "Queue")).to_have_count(1)
    with connected(server.address) as other:
        other.add_auth("digest", "ann:pw")
        assert other.Lock("/job", "expired").acquire()
        znoded = Znoded(server.address, server.admin_port)
        znoded.ok("expire-session", f"{other.client_id[0]:#x}", "--data-dir", server.data_dir)
    assert client.Lock("/job", "deleted").acquire()
    znoded.ok("rm", "-r", "/job")
    rows = rows_of(page, "Past holders")
    expect(rows.locator("b")).to_have_text(["deleted", "expired", MARKUP])
    ends = [re.compile(each) for each in ("^deleted by", "^session endedended by an operator$", "^released$")]
    expect(rows.locator("td[data-label=Ended]")).to_have_text(ends)
    expect(page.locator("main")).to_contain_text("Only operators see")
    sign_in_as_operator(page, server)
    expect(rows.nth(1)).to_contain_text(re.compile("digest:ann.*127.0.0.1"))
    page.set_viewport_size({"width": 375, "height": 700})
    assert page.evaluate(OUT_OF_BOUNDS) == []


def test_the_history_is_not_searched_again_while_the_queue_stays_the_same(page, expect, server, client):
    assert client.Lock("/quiet", "holder").acquire()
    page.goto(url(server, "locks/quiet"))
    searches = []
    page.on("request", lambda request: "locks/history" in request.url and searches.append(request.url))
    for _ in range(6):
        with page.expect_response(re.compile(r"ui/api/lock\?")):
            pass
    assert len(searches) <= 3
