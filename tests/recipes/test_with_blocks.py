"""Locks as context managers, and recipes that open their own session from a string."""

import threading

import pytest

from tests.support.waiting import InThread, wait_until
from znoded.recipes import (
    AcquireCancelled,
    AcquireTimeout,
    FencedElection,
    FencedLock,
    FencedReadLock,
    Standing,
    connection,
)
from znoded.recipes.clock import SystemClock

pytestmark = pytest.mark.tier("servers")


@pytest.fixture
def no_thread_is_left():
    before = set(threading.enumerate())
    yield
    wait_until(lambda: not [each for each in set(threading.enumerate()) - before if "zk_loop" in each.name])


def test_a_block_holds_the_lock_and_leaves_the_client_open(client, path):
    lock = FencedLock(client, path)
    with pytest.raises(ZeroDivisionError), lock as lease:
        _ = lease.token / (lock.try_acquire() is not None)
    assert not client.get_children(path)


def test_each_block_releases_its_own_lease(client, path):
    lock, inside, leave = FencedReadLock(client, path), threading.Event(), threading.Event()

    def read():
        with lock as lease:
            inside.set()
            leave.wait()
            return lease.standing

    with lock as first:
        other = InThread(read)
        inside.wait()
    assert first.standing is Standing.LOST
    leave.set()
    assert other.result() is not Standing.LOST
    lease = InThread(lock.__enter__).result()
    lock.__exit__(None, None, None)
    assert lease.standing is Standing.LOST


def test_a_string_gives_sessions_that_end_with_their_use(server, client, path, no_thread_is_left):
    lock = FencedLock(server.address, path, "me")
    with lock as lease:
        assert lock.contenders() == ["me"]
        assert lock.try_acquire() is None
        with lease.guarded() as writes:
            writes.create(f"{path}-mine", ephemeral=True)
    wait_until(lambda: not client.exists(f"{path}-mine"))
    election = FencedElection(server.address, path, "me")
    assert election.run(lambda _lease: election.leader().identifier) == "me"
    lost = lock.acquire()
    client.delete(lost.node)
    assert lost.wait_until_over()


def test_a_string_of_a_server_that_is_down(proxy, path, monkeypatch, no_thread_is_left):
    proxy.cut()
    lock = FencedLock(proxy.address, path)
    with pytest.raises(AcquireTimeout):
        lock.acquire(0.05)
    waiting = InThread(lock.acquire)
    wait_until(lambda: lock.cancel() or waiting.is_done)
    with pytest.raises(AcquireCancelled):
        waiting.result()
    monkeypatch.setattr(connection, "CONNECT_TIMEOUT_S", 0.05)
    with pytest.raises(ConnectionError, match=proxy.address):
        lock.acquire()


@pytest.mark.parametrize("index", range(3))
def test_a_lease_ends_with_any_of_its_znodes(client, path, index):
    with FencedLock(client, path) as lease:
        client.delete(f"{path}/{sorted(client.get_children(path))[index]}")
        assert lease.wait_until_over()
        wait_until(lambda: not client.get_children(path))


def test_the_handover_time_is_waited_only_after_another_holder(client, path):
    class Clock(SystemClock):
        longest_s = 0

        def wait(self, event, timeout_s):
            self.longest_s = max(self.longest_s, timeout_s or 0)
            super().wait(event, timeout_s)

    clock = Clock()
    lock = FencedLock(client, path, handover_s=3600, clock=clock)
    with lock:
        assert clock.longest_s < 3000
        waiting = InThread(lock.acquire)
        wait_until(lambda: sum(map(len, client._data_watchers.copy().values())) == 4)  # the fourth is the waiter's
    wait_until(lambda: clock.longest_s > 3000)
    lock.cancel()
    with pytest.raises(AcquireCancelled):
        waiting.result()
