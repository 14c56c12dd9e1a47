"""Many locks on one client, with more requests than Kazoo's wake-up socket takes."""

import threading
from contextlib import ExitStack

import pytest

from tests.recipes.conftest import TIMEOUT_S
from tests.recipes.handlers import start
from tests.support.waiting import WAIT_TIMEOUT_S, InThread, wait_until
from znoded.recipes import AcquireTimeout, FencedLock, FencedReadLock, Standing, names
from znoded.recipes.connection import per_client
from znoded.recipes.dispatcher import WINDOW, Dispatcher, Priority
from znoded.recipes.listings import LONG_QUEUE
from znoded.testing import Cluster

pytestmark = pytest.mark.tier("servers")


HELD, WAITING = 200, 100


def test_they_survive_a_frozen_server_and_a_failover_under_each_handler():
    with Cluster() as cluster, ExitStack() as stack:
        frozen = cluster.followers()[0]
        hosts = ",".join(each.hosts for each in sorted(cluster.members, key=lambda each: each is not frozen))
        programs = [
            stack.enter_context(start("many_leases", name, hosts, f"/{name}", HELD, WAITING, 15))
            for name in ("threading", "gevent", "eventlet")
        ]

        def after(line):
            for program in programs:
                program.stdin.write(line)
            return {program.stdout.readline() for program in programs}

        assert after("") == {f"{HELD} held 0 turns\n"}
        frozen.pause()
        assert after("recover\n") == {f"{HELD} held 0 turns\n"}
        frozen.resume()
        cluster.kill_leader()
        cluster.disconnect_clients()
        assert after("recover\n") == {f"{HELD} held 0 turns\n"}
        assert after("\n") == {f"{WAITING} turns\n"}


def test_5000_leases_survive_the_death_of_the_leader_at_default_limits():
    with Cluster() as cluster:
        leader = cluster.leader()
        hosts = ",".join(each.hosts for each in sorted(cluster.members, key=lambda each: each is not leader))
        with start("many_leases", "threading", hosts, "/many", 5000, 0, 40) as program:
            assert program.stdout.readline() == "5000 held 0 turns\n"
            leader.kill()
            program.stdin.write("recover\n")
            assert program.stdout.readline() == "5000 held 0 turns\n"
            program.stdin.write("\n")
            assert program.stdout.readline() == "0 turns\n"


def test_a_handover_parses_only_new_names(connect, path, monkeypatch):
    client, parsed, parse = connect(timeout_s=60), [], names.parse
    lock = FencedLock(client, path)
    with lock:
        waiters = [InThread(lambda: lock.acquire().release()) for _ in range(LONG_QUEUE)]
        wait_until(lambda: len(client._data_watchers) == LONG_QUEUE + 2)
        others = client.transaction()
        for _ in range(LONG_QUEUE):
            others.create(f"{path}/other__lock__", ephemeral=True, sequence=True)
        others.commit()
        monkeypatch.setattr(names, "parse", lambda name: parsed.append(name) or parse(name))
    for each in waiters:
        each.result()
    assert len(parsed) == LONG_QUEUE


def test_a_confirmation_passes_all_that_wait(connect, proxy):
    client = connect(proxy.address)
    dispatcher, sent = per_client(client, Dispatcher), []

    def submit(name, priority):
        return dispatcher.submit(lambda: sent.append(name) or [client.exists_async("/")], priority)

    proxy.stall()
    replies = [submit("waiter", Priority.NORMAL) for _ in range(500)]
    wait_until(lambda: len(sent) >= WINDOW)
    replies += [submit("holder", Priority.UPKEEP), submit("confirmation", Priority.CONFIRMATION)]
    wait_until(lambda: "confirmation" in sent)
    proxy.mend()
    wait_until(lambda: all(each.is_done for each in replies))
    assert sent[WINDOW - 1 : WINDOW + 3] == ["waiter", "confirmation", "holder", "waiter"]


def test_leases_need_no_thread_and_no_listener_each(client, path):
    threads = threading.active_count()
    leases = [FencedReadLock(client, path).acquire() for _ in range(20)]
    wait_until(lambda: threading.active_count() <= threads + 2)
    assert len(client.state_listeners) == 2
    for lease in leases:
        lease.release()


def test_slow_callbacks_delay_no_other(connect, proxy, path):
    client, barrier = connect(proxy.address), threading.Barrier(11)
    lock = FencedReadLock(client, path, on_standing=lambda _lease, now: now is Standing.JEOPARDY and barrier.wait())
    leases = [lock.acquire() for _ in range(10)]
    proxy.cut()
    proxy.mend()
    wait_until(lambda: barrier.n_waiting == 10 and all(lease.standing is Standing.SAFE for lease in leases))
    barrier.wait()
    for lease in leases:
        lease.release()


def test_a_znode_that_was_deleted_during_a_reconnect_is_never_safe_again(connect, client, proxy, path):
    holder, reports = connect(proxy.address), {}
    lock = FencedReadLock(holder, path, on_standing=lambda lease, now: reports.setdefault(lease, []).append(now))
    leases = [lock.acquire() for _ in range(10)]
    proxy.cut()
    wait_until(lambda: len(reports) == 10)
    for lease in leases[::2]:
        client.delete(
            next(f"{path}/{name}" for name in client.get_children(path) if lease.node[-50:-10] + "lock-" in name)
        )
    proxy.mend()
    wait_until(lambda: all(len(each) == 2 for each in reports.values()))
    assert [reports[lease][1] for lease in leases] == [Standing.LOST, Standing.SAFE] * 5


def test_a_deletion_is_noticed_while_a_watcher_of_the_application_hangs(connect, client, path):
    holder, is_over = connect(timeout_s=TIMEOUT_S), threading.Event()
    with FencedLock(holder, path) as lease, ExitStack() as stack:
        stack.callback(is_over.set)
        holder.exists(f"{path}-other", watch=lambda _event: is_over.wait())
        client.create(f"{path}-other")
        client.delete(f"{path}/{max(client.get_children(path), key=len)}")
        assert lease.wait_until_over(WAIT_TIMEOUT_S)


def test_a_lease_whose_watches_are_refused_is_confirmed_by_reads(start_server, connect):
    client = connect(start_server("[limits]\nwatches_per_session = 1\n").address, TIMEOUT_S)
    client.get("/", watch=print)
    with FencedLock(client, "/lock") as lease:
        assert not lease.wait_until_over(1.1 * TIMEOUT_S), "longer than the session timeout"
        client.delete(f"/lock/{max(client.get_children('/lock'), key=len)}")
        assert lease.wait_until_over(WAIT_TIMEOUT_S)


def test_acquires_that_time_out_during_an_outage_leave_no_requests(connect, client, proxy, path):
    waiter = connect(proxy.address)
    proxy.cut()
    wait_until(lambda: not waiter.connected)
    for each in [InThread(lambda: FencedLock(waiter, path).acquire(0.01)) for _ in range(300)]:
        with pytest.raises(AcquireTimeout):
            each.result()
    proxy.mend()
    with FencedLock(waiter, path):
        assert client.exists(path).cversion == 3
