"""What a holder is told when contact is lost: jeopardy, then safe again or lost."""

from __future__ import annotations

import queue as queues
import threading
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss

from tests.recipes.conftest import QUICK_RETRY, TIMEOUT_S, Connect
from tests.recipes.proxy import Proxy
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import WAIT_TIMEOUT_S, InThread, wait_until
from znoded.jute.ops import Op
from znoded.recipes import FencedLock, Lease, Standing
from znoded.testing.certificates import make_certificates

pytestmark = pytest.mark.tier("servers")


class StandingReports:
    """What `on_standing` was called with."""

    def __init__(self) -> None:
        self._queue: queues.Queue[Standing] = queues.Queue()

    def __call__(self, lease: Lease, standing: Standing) -> None:
        self._queue.put(standing)

    def next(self) -> Standing:
        return self._queue.get(timeout=WAIT_TIMEOUT_S)

    @property
    def is_empty(self) -> bool:
        return self._queue.empty()


def test_a_holder_is_in_jeopardy_without_contact_and_safe_with_it(connect: Connect, proxy: Proxy, path: str) -> None:
    reports = StandingReports()
    with FencedLock(connect(proxy.address), path, on_standing=reports).acquire() as lease:
        proxy.cut()
        assert reports.next() is Standing.JEOPARDY
        assert lease.standing is Standing.JEOPARDY
        assert lease.remaining_s == 0
        proxy.mend()
        assert reports.next() is Standing.SAFE
        assert lease.standing is Standing.SAFE
    assert reports.is_empty


@pytest.mark.parametrize("is_kept", [True, False])
def test_a_paused_holder_is_woken_with_the_outcome(connect, client, proxy, path, is_kept) -> None:
    with FencedLock(connect(proxy.address), path, survive_outage=True) as lease:
        assert lease.wait_until_safe()
        assert lease.remaining_s <= lease.session_timeout_s
        proxy.cut()
        wait_until(lambda: not lease.wait_until_safe(0.01))
        paused = [InThread(lease.wait_until_safe) for _ in range(2)]
        if not is_kept:
            client.delete(lease.node)
        proxy.mend()
        assert [each.result() for each in paused] == [is_kept] * 2


@pytest.mark.parametrize(("retry", "is_capped"), [(None, True), ({"max_tries": -1, "max_delay": 20}, False)])
def test_only_kazoos_default_backoff_is_capped(proxy, path, retry, is_capped) -> None:
    client, pauses = KazooClient(proxy.address, timeout=30, connection_retry=retry), []
    policy = client._connection.retry_sleeper
    policy.interrupt, policy.sleep_func = None, pauses.append
    client.start(WAIT_TIMEOUT_S)
    with FencedLock(client, path):
        proxy.cut()
        wait_until(lambda: len(pauses) > 30)
    client.stop()
    client.close()
    assert (max(pauses) < 2) == is_capped


def test_silence_is_jeopardy_although_no_connection_broke(connect: Connect, proxy: Proxy, path: str) -> None:
    reports = StandingReports()
    with FencedLock(connect(proxy.address, TIMEOUT_S), path, on_standing=reports).acquire():
        proxy.stall()
        assert reports.next() is Standing.JEOPARDY
        proxy.mend()
        assert reports.next() is Standing.SAFE


def test_a_lease_is_lost_when_its_session_may_be_over(
    connect: Connect, client: KazooClient, proxy: Proxy, path: str
) -> None:
    reports = StandingReports()
    lease = FencedLock(connect(proxy.address, TIMEOUT_S), path, on_standing=reports).acquire()
    waiting = InThread(FencedLock(client, path).acquire)
    proxy.cut()
    assert reports.next() is Standing.JEOPARDY
    assert reports.next() is Standing.LOST
    assert not waiting.is_done, "the server grants a little more than the timeout, the holder a little less"
    assert lease.wait_until_over(WAIT_TIMEOUT_S)
    assert waiting.result().token > lease.token
    proxy.mend()


def test_a_lease_is_lost_when_the_grace_is_over_and_leaves_its_place(
    connect: Connect, client: KazooClient, proxy: Proxy, path: str
) -> None:
    reports = StandingReports()
    lease = FencedLock(connect(proxy.address), path, grace_s=0.1, on_standing=reports).acquire()
    proxy.cut()
    assert reports.next() is Standing.JEOPARDY
    assert reports.next() is Standing.LOST
    assert client.exists(lease.node), "its session goes on"
    proxy.mend()
    wait_until(lambda: not client.get_children(path))
    assert lease.standing is Standing.LOST


def test_a_lease_is_lost_when_its_session_is_ended(connect: Connect, path: str) -> None:
    reports = StandingReports()
    holder = connect()
    FencedLock(holder, path, on_standing=reports).acquire()
    holder.stop()
    assert reports.next() is Standing.LOST


def test_a_lease_is_lost_when_somebody_deletes_its_znode(connect: Connect, client: KazooClient, path: str) -> None:
    reports = StandingReports()
    lease = FencedLock(connect(), path, on_standing=reports).acquire()
    client.delete(lease.node)
    assert reports.next() is Standing.LOST
    wait_until(lambda: not client.get_children(path))


def test_a_holder_whose_callback_fails_is_kept_all_the_same(connect: Connect, proxy: Proxy, path: str) -> None:
    def fail(lease: Lease, standing: Standing) -> None:
        raise RuntimeError(standing)

    with FencedLock(connect(proxy.address), path, on_standing=fail).acquire() as lease:
        proxy.cut()
        wait_until(lambda: lease.standing is Standing.JEOPARDY)
        proxy.mend()
        wait_until(lambda: lease.standing is Standing.SAFE)


@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")
def test_a_lease_whose_thread_is_ended_by_its_callback_is_lost(connect: Connect, proxy: Proxy, path: str) -> None:
    threads: list[threading.Thread] = []

    def end(lease: Lease, standing: Standing) -> None:
        threads.append(threading.current_thread())
        raise SystemExit

    lease = FencedLock(connect(proxy.address), path, on_standing=end).acquire()
    proxy.cut()
    assert lease.wait_until_over(WAIT_TIMEOUT_S)
    for thread in threads:
        thread.join(WAIT_TIMEOUT_S)  # its exception would be taken for one of the next test's
    assert lease.standing is Standing.LOST, "nobody keeps it, and its place is given up"


def test_a_lease_that_begins_without_contact_is_in_jeopardy(
    client: KazooClient, path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    reports = StandingReports()
    with monkeypatch.context() as patch:
        patch.setattr("znoded.recipes.holding.session_id", lambda _client: None)  # the connection has just broken
        lease = FencedLock(client, path, on_standing=reports).acquire()
    assert reports.next() is Standing.JEOPARDY
    assert reports.next() is Standing.SAFE
    lease.release()


def test_a_connection_that_breaks_behind_a_confirmation_costs_no_lease(
    connect: Connect, proxy: Proxy, path: str
) -> None:
    reports = StandingReports()
    with FencedLock(connect(proxy.address, TIMEOUT_S), path, on_standing=reports).acquire():
        proxy.lose_answer_to(Op.SYNC)
        assert reports.next() is Standing.JEOPARDY
        assert reports.next() is Standing.SAFE


def test_reads_of_a_member_that_is_cut_off_are_no_contact(
    connect: Connect, path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It answers those who are content with what it knows, or read only, and confirms no `sync`."""
    client = connect(timeout_s=TIMEOUT_S)
    with FencedLock(client, path).acquire() as lease:
        unanswered = client.handler.async_result()
        unanswered.set_exception(ConnectionLoss())
        monkeypatch.setattr(client, "sync_async", lambda _path: unanswered)
        assert lease.wait_until_over(WAIT_TIMEOUT_S)
        assert client.exists(path)


class ManualClock:
    """Its time passes only when the test says so."""

    def __init__(self) -> None:
        self.time_s = 0.0

    def now_s(self) -> float:
        return self.time_s

    def wait(self, event: Any, timeout_s: float | None) -> None:
        event.wait(None if timeout_s is None else 0.01)  # the recipes then read the time again


@pytest.mark.parametrize("is_new", [False, True], ids=["the lease that there is", "a new one"])
def test_a_timeout_that_another_connection_was_granted_is_what_counts(tmp_path: Path, path: str, is_new: bool) -> None:
    """Both for when the lease ends and for how often it is confirmed. No restart outlasts these timeouts."""
    limit, clock = "[limits]\nsession_timeout_max_ms = {}\n", ManualClock()
    with ServerProcess(tmp_path, limit.format(4_000_000)) as server, ExitStack() as cleanup:
        client = KazooClient(server.address, timeout=4000.0, connection_retry=QUICK_RETRY)
        client.start()
        cleanup.callback(client.close)
        cleanup.callback(client.stop)
        lock = FencedLock(client, path, grace_s=4000.0, clock=clock)
        lease = lock.acquire()
        assert lease.remaining_s == 4000.0
        if is_new:
            lease.release()
        server.stop()
        (tmp_path / "member.toml").write_text(limit.format(1_000_000))
        server.start()
        if is_new:
            lease = lock.acquire()
        for _ in range(6):
            wait_until(lambda: lease.remaining_s == 1000.0)
            clock.time_s += 250.0
        assert lease.standing is Standing.SAFE


@pytest.mark.tier("test")
def test_a_client_with_tls_knows_what_it_was_granted(tmp_path: Path, path: str) -> None:
    """Kazoo's own way to ask for it looks for the port in the certificate."""
    made = make_certificates(tmp_path)
    port = free_port()
    toml = (
        f'tick_ms = 100\n[client.tls]\nlisten = ["tcp:{port}:interface=127.0.0.1"]\n'
        f'certificate = "{made.server_certificate}"\nprivate_key = "{made.server_key}"\n'
    )
    with ServerProcess(tmp_path, toml):
        client = KazooClient(f"localhost:{port}", timeout=45.0, use_ssl=True, ca=str(made.ca_certificate))
        client.start()
        with FencedLock(client, path).acquire() as lease:
            assert lease.remaining_s <= 2.0
        client.stop()
        client.close()
