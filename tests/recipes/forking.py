"""Forks while it holds and waits for locks. It prints "ok" if parent and child each see what they should."""

import gc
import os
import sys

import pytest
from kazoo.client import KazooClient

from tests.recipes.handlers import make_handler, until
from znoded.recipes import FencedElection, FencedLock, ForkError, LeaseLost, Standing


def fork(name):
    hub = sys.modules["eventlet.hubs"].get_hub() if name == "eventlet" else None
    poll = getattr(hub, "poll", None)
    pid = os.fork()
    if type(poll).__name__ == "epoll" and not pid:
        assert hub.poll is not poll, "a shared epoll object hangs the parent, but not each time"
    return pid


def started(name, hosts, timeout_s=60):
    client = KazooClient(hosts, timeout=timeout_s, handler=make_handler(name))
    client.start(60)
    return client


def child_and_parent(name, hosts, root):
    client, unused, reports, turns = started(name, hosts), started(name, hosts), [], []
    handler = client.handler
    lock = FencedLock(client, f"{root}/a", on_standing=lambda _lease, standing: reports.append(standing))
    by_hosts, free = FencedLock(hosts, f"{root}/b"), FencedLock(hosts, f"{root}/c")
    election = FencedElection(client, f"{root}/d")
    stopped = started(name, hosts)
    restarted = FencedLock(stopped, f"{root}/f")
    restarted.acquire().release()
    stopped.stop()
    stopped.close()

    def wait():
        try:
            with lock:
                turns.append("turn")
        except ForkError:
            turns.append("refused")

    with lock as first, by_hosts as second, election.campaign() as third:
        writes = first.guarded()
        handler.spawn(wait)
        until(handler, lambda: len(lock.contenders()) == 2)
        if not (pid := fork(name)):
            for lease in (first, second, third):
                assert (lease.standing, lease.remaining_s, lease.wait_until_over()) == (Standing.LOST, 0, True)
                pytest.raises(LeaseLost, lease.guarded).match("forked")
            pytest.raises(LeaseLost, writes.commit).match("forked")
            for use in (lock.acquire, lock.contenders, election.campaign, election.leader):
                pytest.raises(ForkError, use)
            pytest.raises(ForkError, FencedLock(unused, f"{root}/e").acquire)
            client.stop()  # as in a post_fork hook
            for start in (client.start, client.start_async, client.restart):
                pytest.raises(ForkError, start).match("make a new KazooClient")
            client.close()
            stopped.start(60)
            restarted.acquire().release()
            assert by_hosts.try_acquire() is None
            with free as own, own.guarded() as own_writes:
                own_writes.create(f"{root}/by-child")
            if name != "threading":  # greenlets survive a fork
                until(handler, lambda: turns == ["refused"])
            lock.close()
            election.cancel()
            gc.collect()
            assert not reports
            sys.exit(7)
        status = []
        until(handler, lambda: status.append(os.waitpid(pid, os.WNOHANG)) or status[-1][0])
        assert os.waitstatus_to_exitcode(status[-1][1]) == 7
        for lease in (first, second, third):
            lease.guarded().commit()
        assert (reports, turns) == ([], [])
    until(handler, lambda: turns == ["turn"])
    assert client.exists(f"{root}/by-child")


def orphan(name, hosts, root):
    """The parent dies, and the child gets its lock."""
    client = started(name, hosts, 1)
    FencedLock(client, f"{root}/orphan").acquire()
    if fork(name):
        os._exit(0)
    FencedLock(started(name, hosts), f"{root}/orphan").acquire().release()


if __name__ == "__main__":
    child_and_parent(*sys.argv[1:])
    orphan(*sys.argv[1:])
    print("ok", flush=True)
    os._exit(0)
