"""Acquiring a lock: the queue, the options, giving up, and a fault at each request."""

import re

import pytest
from kazoo.exceptions import (
    AuthFailedError,
    ConnectionClosedError,
    ConnectionLoss,
    NoAuthError,
    NodeExistsError,
    OperationTimeoutError,
    SessionMovedError,
)
from kazoo.security import make_acl

from tests.recipes.simulated.conftest import LOCK
from znoded.jute.ops import Op
from znoded.recipes import AcquireCancelled, AcquireTimeout, FencedLock, FencedReadLock, FencedWriteLock, Standing

#: The requests of an acquire that does not have to wait.
STEPS = (Op.MULTI, Op.GET_CHILDREN, Op.SYNC, Op.EXISTS)


def test_a_holders_znodes_are_named_for_kazoo_and_curator(sim, client):
    for kind, endings in (
        (FencedLock, ["__lock__", "__lock__lock-", "__lock__WRIT__"]),
        (FencedWriteLock, ["__lock__", "__lock__lock-", "__lock__WRIT__"]),
        (FencedReadLock, ["__rlock__", "__rlock__lock-", "__rlock__READ__"]),
    ):
        with sim.takes(0), kind(client, LOCK, "höst") as lease:
            nodes = sim.children(LOCK)
            assert [re.fullmatch(rf"{LOCK}/fenced-[0-9a-f]{{32}}(.*)\d{{10}}", each)[1] for each in nodes] == endings
            found = {(data.decode(), stat.czxid, stat.ephemeralOwner) for data, stat in map(client.get, nodes)}
            assert found == {("höst", lease.token, client.client_id[0])}
            assert (lease.path, lease.node, lease.standing) == (LOCK, nodes[0], Standing.SAFE)
            assert re.search(rf"{LOCK}\b.*\b{lease.token}\b.*safe", repr(lease))
        assert (sim.children(LOCK), lease.standing, lease.remaining_s) == ([], Standing.LOST, 0)


def test_readers_share_and_everybody_is_served_in_order(sim, client):
    kinds = {"L": FencedLock, "R": FencedReadLock, "W": FencedWriteLock}
    assert FencedLock(client, LOCK).contenders() == []
    queue = {name: sim.start(kinds[name[0]](client, LOCK, name).acquire) for name in ("L1", "R2", "R3", "W4", "R5")}
    for holders in (["L1"], ["R2", "R3"], ["R2"], ["W4"], ["R5"]):
        assert FencedLock(client, LOCK).contenders() == list(queue)
        assert [name for name, thread in queue.items() if thread.is_done] == holders
        queue.pop(holders[-1]).result().release()
        sim.settle()


def test_contenders_omits_one_that_leaves_meanwhile(sim, app, client, other):
    nodes = [
        other.create(f"{LOCK}/x__lock__", data, ephemeral=True, sequence=True) for data in (b"gone", b"", b"\xffb")
    ]
    listing = app.spawn(FencedLock(client, LOCK).contenders)
    app.run_to_request(Op.GET_DATA)
    other.delete(nodes[0])
    app.mend()
    assert listing.result() == ["", "\ufffdb"]


def test_two_may_create_the_locks_path_at_once(app, client):
    threads = [app.spawn(FencedReadLock(client, LOCK).acquire) for _ in range(2)]
    assert [each.result().standing for each in threads] == [Standing.SAFE] * 2


def test_each_block_releases_its_own_lease(sim, app, client):
    lock, unrelated = FencedReadLock(client, LOCK), FencedLock(client, "/unrelated")
    of_thread = app.spawn(lock.__enter__).result()
    with lock as outer:
        with lock as inner:
            later, still_open = app.spawn(lock.__enter__).result(), unrelated.__enter__()
        leases = inner, outer, of_thread, later, still_open
        assert [each.standing.value for each in leases] == ["lost"] + 4 * ["safe"]
    for ended, next_to_end in ((2, lock), (3, lock), (4, unrelated)):
        assert [each.standing.value for each in leases] == ended * ["lost"] + (5 - ended) * ["safe"]
        next_to_end.__exit__(None, None, None)
    with pytest.raises(KeyError), lock:
        raise KeyError
    assert sim.children(LOCK) == sim.children("/unrelated") == []


def test_who_gives_up_has_left_the_queue(sim, client, other):
    lock = FencedLock(client, LOCK)
    with FencedLock(other, LOCK, "holder"):
        held = sim.children(LOCK)
        with sim.takes(2.5), pytest.raises(AcquireTimeout, match=rf"\b2\.5 .*{LOCK}"):
            lock.acquire(2.5)
        assert sim.children(LOCK) == held
        with sim.takes(0), pytest.raises(AcquireTimeout):
            lock.acquire(0)
        with sim.takes(0):
            assert lock.try_acquire() is None
        assert sim.children(LOCK) == held
    assert lock.try_acquire().standing is Standing.SAFE


def test_cancel_ends_the_present_waits_and_close_all_future_ones(sim, app, client):
    lock = FencedLock(client, LOCK)
    lease = lock.acquire()
    for end in (lock.cancel, lock.close):
        waiters = [sim.start(lock.acquire), sim.start(lock.acquire, 60)]
        assert len(sim.children(LOCK)) == 9
        end()
        for each in waiters:
            with sim.takes(0), pytest.raises(AcquireCancelled, match=LOCK):
                each.result()
        assert len(sim.children(LOCK)) == 3
    for acquire in (lock.acquire, lock.try_acquire):
        pytest.raises(AcquireCancelled, acquire).match(LOCK)
    assert lease.standing is Standing.SAFE


def test_a_close_while_an_acquire_begins_ends_it(client, monkeypatch):
    lock, make_event = FencedLock(client, LOCK), client.handler.event_object
    monkeypatch.setattr(client.handler, "event_object", lambda: lock.close() or make_event())
    pytest.raises(AcquireCancelled, lock.acquire)


def test_an_acquire_that_times_out_in_an_outage_sends_nothing_later(sim, app, client):
    lock = FencedLock(client, LOCK)
    app.cut()
    sim.settle()
    for arguments, timeout_s in (((), 10), ((0.3,), 0.3)):
        with sim.takes(timeout_s):
            assert lock.try_acquire(*arguments) is None
    app.mend()
    sim.until(lambda: client.connected)
    sim.settle()
    assert app.requests == []


def test_the_handover_time_is_waited_only_after_another_holder(sim, client, other):
    for options, handover_s in (({}, 0), ({"handover_s": 0.7}, 0.7)):
        lock = FencedLock(client, LOCK, **options)
        with sim.takes(0):
            lease = lock.acquire()
        waiter = sim.start(lock.acquire, 60)
        sim.sleep(1)
        lease.release()
        with sim.takes(handover_s):
            waiter.result().release()
    with FencedLock(other, LOCK):
        waiter = sim.start(lock.acquire, 0.4)
    with sim.takes(0.35), pytest.raises(AcquireTimeout):
        waiter.result()


@pytest.mark.parametrize("fault", ["disconnect", "expiry", "deletion"])
def test_a_fault_at_any_request_leaves_one_contender(sim, app, client, other, fault):
    for op in STEPS:
        for run_to in (app.run_to_request, app.run_to_reply):
            thread = app.spawn(FencedLock(client, LOCK).acquire)
            run_to(op)
            before = sim.children(LOCK)
            if fault == "expiry":
                sim.server.expire(client.client_id[0])
            if fault == "deletion" and before:
                other.delete(before[1])
            app.disconnect()
            with sim.takes(0.2, 0.2), thread.result() as lease:
                nodes, stat = sim.children(LOCK), other.exists(lease.node)
                assert (len(nodes), stat.czxid, stat.ephemeralOwner) == (3, lease.token, client.client_id[0])
                assert (nodes == before) == (fault == "disconnect" and bool(before))


@pytest.mark.parametrize("is_cut", [False, True])
def test_a_cancel_at_any_request_leaves_nothing(sim, app, client, other, is_cut):
    lock = FencedReadLock(client, LOCK)
    FencedReadLock(other, LOCK).acquire()
    held = sim.children(LOCK)
    for op in STEPS[:3]:
        for run_to in (app.run_to_request, app.run_to_reply):
            thread = app.spawn(lock.acquire)
            run_to(op)
            if is_cut:
                app.cut()
                sim.settle()
            lock.cancel()
            with sim.takes(0 if is_cut else 1), pytest.raises(AcquireCancelled):
                thread.result()
            app.mend()
            sim.sleep(0.3)
            assert sim.children(LOCK) == held
    assert not sim.logged("WARNING")


@pytest.mark.parametrize("error", [ConnectionLoss, OperationTimeoutError, SessionMovedError])
def test_a_request_with_an_unknown_outcome_is_repeated(sim, app, client, error):
    for op in STEPS:
        app.refusals = {op: error}
        thread = app.spawn(FencedLock(client, LOCK).acquire)
        app.run_to_request(op)
        app.refusals = {}
        app.mend()
        with sim.takes(0), thread.result():
            assert len(sim.children(LOCK)) == 3
    assert not sim.logged("WARNING")


@pytest.mark.parametrize("change", ["deleted", "replaced", "lock deleted"])
def test_a_znode_that_is_taken_away_at_the_last_moment_gives_no_lease(sim, app, client, other, change):
    thread = app.spawn(FencedLock(client, LOCK).acquire)
    app.run_to_request(Op.GET_CHILDREN if change == "lock deleted" else Op.SYNC)
    node = sim.children(LOCK)[0]
    other.delete(LOCK if change == "lock deleted" else node, recursive=True)
    if change == "replaced":
        other.create(node, ephemeral=True)
    app.mend()
    assert node != thread.result().node == sim.children(LOCK)[0]


def test_an_old_listing_does_not_stand_for_the_second_znode(sim, app, client, other):
    thread = app.spawn(FencedLock(client, LOCK).acquire)
    app.run_to_reply(Op.GET_CHILDREN)
    node, second, _ = sim.children(LOCK)
    other.delete(second)
    sim.sleep(0.2)
    app.mend()
    assert node != thread.result().node == sim.children(LOCK)[0]


@pytest.mark.parametrize(("delay_s", "lost_s", "checks"), [(0.06, 0.06, 1), (1, 0, 3)])
def test_a_lease_counts_from_a_recent_listing_that_stands_for_a_znode(sim, app, client, delay_s, lost_s, checks):
    thread = app.spawn(FencedLock(client, LOCK).acquire)
    app.run_to_reply(Op.GET_CHILDREN)
    sim.sleep(delay_s)
    app.requests.clear()
    app.mend()
    lease = thread.result()
    assert lease.remaining_s == pytest.approx(lease.session_timeout_s - lost_s, abs=0.02)
    assert app.requests.count(Op.EXISTS) == checks


def test_a_lease_counts_from_its_request_and_not_from_the_reply(sim, app, client):
    thread = app.spawn(FencedLock(client, LOCK).acquire)
    app.run_to_reply(Op.GET_CHILDREN)
    sim.sleep(1)
    app.run_to_reply(Op.SYNC)
    sim.sleep(2)
    app.mend()
    assert thread.result().remaining_s == pytest.approx(10, abs=0.02)


def test_a_waiter_keeps_its_place_and_renews_only_its_watch(sim, app, client, other):
    with FencedLock(other, LOCK):
        waiter = sim.start(FencedLock(client, LOCK).acquire)
        queue = sim.children(LOCK)
        for _ in range(2):
            app.requests.clear()
            app.disconnect()
            sim.sleep(2.5)
            assert app.requests == [Op.GET_DATA]
        other.set(queue[2], b"changed")
        sim.settle()
        assert not waiter.is_done
        app.cut()
    app.mend()
    assert waiter.result().node == queue[3]


def test_a_waiter_whose_session_expires_queues_anew_at_once(sim, app, client, other):
    with FencedLock(other, LOCK, "holder"):
        waiter = sim.start(FencedLock(client, LOCK, "waiter").acquire)
        app.requests.clear()
        sim.server.expire(client.client_id[0])
        sim.sleep(0.5)
        assert FencedLock(other, LOCK).contenders() == ["holder", "waiter"]
        assert app.requests.count(Op.GET_DATA) == 2, "one watch is renewed, and one is set from the new place"
    assert waiter.result().standing is Standing.SAFE


def test_a_refusal_is_raised_and_leaves_nothing(sim, app, client, other):
    lock = FencedLock(client, LOCK)
    for op in STEPS:
        app.refusals = {op: NoAuthError}
        pytest.raises(NoAuthError, lock.acquire)
        assert sim.children(LOCK) == []
    app.refusals = {Op.GET_DATA: NoAuthError}
    with FencedLock(other, LOCK):
        pytest.raises(NoAuthError, lock.acquire)
    other.set_acls(LOCK, [make_acl("world", "anyone", read=True)])
    pytest.raises(NoAuthError, lock.acquire)
    pytest.raises(NoAuthError, FencedLock(client, f"{LOCK}/below").acquire)
    assert sim.children(LOCK) == []


def test_the_refusal_of_the_second_znode_is_raised(sim, app, client, other):
    thread = app.spawn(FencedLock(client, LOCK).acquire)
    app.run_to_request(Op.MULTI)
    name = re.search(rb"fenced-\w+lock-", app.last_request)[0].decode()
    taken = other.create(f"{LOCK}/{name}0000000002")
    app.mend()
    pytest.raises(NodeExistsError, thread.result)
    assert sim.children(LOCK) == [taken]


def test_a_client_that_has_ended_ends_the_wait(sim, app, other):
    stopped, rejected, unconnected = app.connect(), app.connect(), app.new_client("b")
    app.cut("b")
    unconnected.start_async()
    FencedLock(other, LOCK).acquire()
    waiters = [sim.start(FencedLock(each, LOCK).acquire) for each in (stopped, unconnected)]
    stopped.stop()
    unconnected.stop()
    for each in waiters:
        with sim.takes(0.5, 0.5):
            pytest.raises(ConnectionClosedError, each.result)
    pytest.raises(AuthFailedError, rejected.add_auth, "unknown", "secret")
    pytest.raises((AuthFailedError, ConnectionClosedError), FencedLock(rejected, LOCK).acquire)
    assert not sim.logged("WARNING")


def test_an_acquire_that_loses_its_connection_rests_until_there_is_one_or_the_client_stops(sim, app, client):
    thread = app.spawn(FencedLock(client, LOCK).acquire)
    app.run_to_request(Op.GET_CHILDREN)
    wakeups = thread.wakeups
    app.cut()
    sim.sleep(3)
    assert thread.wakeups - wakeups < 5
    client.stop()
    pytest.raises(ConnectionClosedError, thread.result)


def test_what_a_lock_delay_keeps_of_an_unanswered_create_is_not_taken_for_the_lock(sim, app, client, other):
    other.create(f"/zookeeper/lock_delay{LOCK}", b"2000", makepath=True)
    thread = app.spawn(FencedLock(client, LOCK).acquire)
    app.run_to_reply(Op.MULTI)
    sim.server.expire(client.client_id[0])
    app.disconnect()
    assert other.exists(thread.result().node).ephemeralOwner == client.client_id[0]
