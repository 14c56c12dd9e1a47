"""Many locks on one client: the order of requests, and what they cost in requests, threads and memory."""

import contextvars
import gc
import queue
import threading
import weakref
from collections import deque

import pytest
from kazoo.exceptions import ConnectionLoss

from tests.recipes.simulated.conftest import LOCK
from tests.recipes.simulated.program import KAZOO_THREADS
from tests.recipes.simulated.testbed import OrderedSet
from tests.recipes.simulated.threads import Queue
from znoded.jute.ops import Op
from znoded.recipes import AcquireTimeout, FencedLock, FencedReadLock, Standing, names
from znoded.recipes.connection import per_client
from znoded.recipes.dispatcher import WINDOW, Dispatcher, Reply
from znoded.recipes.listings import LONG_QUEUE, Listings
from znoded.recipes.wakeups import MAX_WAKING, Wakeups
from znoded.recipes.workers import Workers


def test_a_confirmation_passes_the_window_and_upkeep_passes_the_queue(sim, app, client):
    released = sim.start(FencedLock(client, "/released").acquire).result()
    dispatcher = per_client(client, Dispatcher)
    FencedLock(client, LOCK).acquire()
    app.stall()
    app.requests.clear()
    replies = [dispatcher.submit(lambda: [client.get_acls_async("/") for _ in range(2)]) for _ in range(150)]
    sim.settle()
    sim.start(released.release)
    sim.sleep(3)
    assert app.requests == [Op.GET_DATA] * 3 + [Op.GET_ACL] * (WINDOW - 2) + [Op.SYNC, Op.EXISTS]
    answered = []
    for each in replies:
        each.then(answered.append)
    app.requests.clear()
    app.mend()
    sim.settle()
    assert (app.requests[0], answered) == (Op.MULTI, replies)


def test_the_reads_of_a_lease_pass_the_queue(sim, app, client):
    lease = FencedLock(client, LOCK).acquire()
    app.latency_s = 0.01
    app.disconnect()
    sim.settle()
    replies = [per_client(client, Dispatcher).submit(lambda: [client.exists_async("/")]) for _ in range(7 * WINDOW)]
    assert lease.wait_until_safe()
    assert not replies[-1].is_done


def test_a_request_that_kazoo_forgets_fails_with_its_connection(sim, app, client):
    dispatcher = per_client(client, Dispatcher)
    thread = sim.start(dispatcher.call, lambda: [client.exists_async("/"), client.handler.async_result()])
    sim.sleep(2.5)
    assert not thread.is_done
    app.cut()
    with sim.takes(0):
        pytest.raises(ConnectionLoss, thread.result)


def test_a_reply_keeps_its_first_result_and_calls_each_callback_once(sim):
    reply, results = Reply(), []
    reply.then(lambda _reply: 1 / 0)
    reply.then(lambda done: results.append(done.result()))
    reply.finish(["synced", "read"])
    reply.finish([], ConnectionLoss())
    assert results == ["read"]
    reply.then(lambda done: results.append(done.result()))
    assert (results, len(sim.logged("ERROR"))) == (["read", "read"], 1)


def test_waiters_share_listings_and_a_release_wakes_only_the_next(sim, app, client, other):
    with FencedLock(other, LOCK):
        waiters = [app.spawn(FencedLock(client, LOCK).acquire) for _ in range(12)]
        sim.settle()
        assert app.requests.count(Op.GET_CHILDREN) <= 3
        wakeups = [each.wakeups for each in waiters[1:]]
    sim.settle()
    assert [each.wakeups for each in waiters[1:]] == wakeups
    for each in waiters:
        with sim.takes(0):
            each.result().release()


def test_a_listing_that_is_under_way_is_not_shared_and_delays_the_next(sim, app, client, other):
    listings = per_client(client, Listings)
    first = listings.fetch(LOCK)
    app.run_to_reply(Op.GET_CHILDREN)
    other.create(f"{LOCK}/new")
    later = [listings.fetch(path) for path in (LOCK, LOCK, "/locks")]
    sim.settle()
    assert len(app.requests) == 2
    app.mend()
    sim.settle()
    assert [each.result().names for each in (first, *later)] == [set(), {"new"}, {"new"}, {"report"}]
    assert len(app.requests) == 3


def test_only_the_new_names_of_a_long_queue_are_parsed(client, other, monkeypatch):
    with other.transaction() as transaction:
        for _ in range(LONG_QUEUE):
            transaction.create(f"{LOCK}/other__rlock__", ephemeral=True, sequence=True)
    assert FencedLock(client, LOCK).try_acquire() is None
    parsed, parse = [], names.parse
    monkeypatch.setattr(names, "parse", lambda name: parsed.append(name) or parse(name))
    assert FencedReadLock(client, LOCK).try_acquire()
    assert len(set(parsed)) == 3


def test_waiters_wake_a_few_at_a_time_and_in_order():
    wakeups, events = Wakeups(None), [threading.Event() for _ in range(MAX_WAKING + 4)]
    blocks = [wakeups.registered(each) for each in events]
    for block, event in zip(blocks, events, strict=True):
        block.__enter__()
        wakeups.wake(event)
        wakeups.wake(event)

    def awake():
        return [number for number, event in enumerate(events) if event.is_set()]

    assert awake() == [*range(MAX_WAKING)]
    wakeups.woke(events[0])
    assert awake() == [*range(1, MAX_WAKING + 1)]
    for leaving in (MAX_WAKING + 1, 1):
        blocks[leaving].__exit__(None, None, None)
        wakeups.wake(events[leaving])
    assert awake() == [*range(2, MAX_WAKING + 1), MAX_WAKING + 2]
    for number in awake():
        wakeups.woke(events[number])
    assert awake() == [MAX_WAKING + 3]


@pytest.mark.parametrize(("callback_s", "max_threads"), [(0, 2), (0.5, 7)])
def test_slow_callbacks_delay_no_other_and_quick_ones_share_threads(sim, app, client, callback_s, max_threads):
    seen = []
    lock = FencedReadLock(client, LOCK, on_standing=lambda each, _: seen.append(each) or callback_s and sim.sleep(0.5))
    leases = [lock.acquire() for _ in range(6)]
    threads = len(app.threads)
    for _ in range(2):
        seen.clear()
        app.disconnect()
        sim.sleep(0.01)
        assert seen == leases
        assert len(app.threads) <= threads + max_threads
        sim.sleep(2.5)
        assert len(app.threads) == threads == KAZOO_THREADS + 2


def test_a_callback_that_comes_just_as_the_last_idle_thread_ends_is_run(sim, client):
    class RacingQueue(Queue):
        def get(self, timeout=None):
            try:
                return super().get(timeout)
            except queue.Empty:
                timeouts.append(timeout)
                if len(timeouts) == 2:
                    workers.run(lambda: done.append("late"))
                raise

    client.handler.queue_impl = lambda: RacingQueue(sim.scheduler)
    workers, timeouts, done = Workers(client), [], []
    workers.run(lambda: done.append("first"))
    sim.sleep(1.1)
    assert done == ["first", "late"]


def test_a_waiter_that_gives_up_in_an_outage_does_not_renew_its_watch(sim, app, client, other):
    FencedLock(other, LOCK).acquire()
    waiter = sim.start(FencedLock(client, LOCK).acquire, 0.3)
    app.cut()
    pytest.raises(AcquireTimeout, waiter.result)
    sim.sleep(2.5)
    app.requests.clear()
    app.mend()
    sim.sleep(1.5)
    assert app.requests == [Op.MULTI]


def test_a_lease_has_one_read_under_way_and_none_after_its_end(sim, app, client, other):
    lease = sim.start(FencedLock(client, LOCK).acquire).result()
    for end, reads in ((sim.settle, 3), (lease.release, 0)):
        app.stall()
        for node in sim.children(LOCK):
            other.set(node, b"fires the watch")
        app.requests.clear()
        sim.start(end)
        app.mend()
        sim.settle()
        assert app.requests.count(Op.GET_DATA) == reads


def count_kept(*roots):
    """Count the references from these objects through containers and the recipes' own objects."""
    containers = dict, list, set, tuple, deque, OrderedSet
    seen, found = set(), list(roots)
    for each in found:
        if id(each) not in seen and (isinstance(each, containers) or type(each).__module__.startswith("znoded.")):
            seen.add(id(each))
            found += [*each, *each.values()] if isinstance(each, dict) else gc.get_referents(each)
    return len(found)


def test_nothing_grows_with_the_number_of_acquires(sim, client, other):
    lock, taken, counts = FencedLock(client, LOCK), FencedLock(client, "/taken"), []
    lease = taken.acquire()
    for number in range(3):
        with lock, FencedLock(client, f"/lock-{number}"):
            assert lease.wait_until_safe()
            for each in (lock, taken):
                pytest.raises(AcquireTimeout, each.acquire, 0.05)
        sim.settle()
        counts.append(count_kept(vars(client), lock, taken, lease, *contextvars.copy_context().values()))
    assert counts[1] == counts[2]
    assert lease.standing is Standing.SAFE


def test_waiters_share_listings_after_a_reconnect_and_keep_none(sim, app, client, other, monkeypatch):
    queues, init = weakref.WeakSet(), names.Queue.__init__
    monkeypatch.setattr(names.Queue, "__init__", lambda each, *rest: queues.add(each) or init(each, *rest))
    lock = FencedLock(client, LOCK)
    lock.acquire()
    for _ in range(8):
        app.spawn(lock.acquire)
    app.run_to_reply(Op.GET_CHILDREN)
    app.disconnect()
    app.requests.clear()
    sim.sleep(0.3)
    assert app.requests.count(Op.GET_CHILDREN) <= 4
    for _ in range(4):
        sim.start(lock.acquire)
    assert len(queues) <= 1


def test_the_threads_end_soon_after_the_last_release(sim, app):
    with FencedLock(app.connect(timeout=30), LOCK):
        sim.settle()
    assert sim.until(lambda: len(app.threads) == KAZOO_THREADS) < 1.1
