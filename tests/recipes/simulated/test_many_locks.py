"""Many locks on one client: the order of requests, and what they cost in requests, threads and memory."""

import contextvars
import gc
import threading
from collections import deque

import pytest
from kazoo.exceptions import ConnectionLoss

from tests.recipes.simulated.conftest import LOCK
from tests.recipes.simulated.program import KAZOO_THREADS
from tests.recipes.simulated.testbed import OrderedSet
from znoded.jute.ops import Op
from znoded.recipes import AcquireTimeout, FencedLock, FencedReadLock, Standing, names
from znoded.recipes.connection import per_client
from znoded.recipes.dispatcher import WINDOW, Dispatcher, Reply
from znoded.recipes.listings import LONG, Listings
from znoded.recipes.wakeups import AT_A_TIME, Wakeups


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
    assert app.requests == [Op.GET_DATA] * 2 + [Op.GET_ACL] * (WINDOW - 2) + [Op.SYNC, Op.EXISTS]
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
    first = listings.ask(LOCK)
    app.run_to_reply(Op.GET_CHILDREN)
    other.create(f"{LOCK}/new")
    later = [listings.ask(path) for path in (LOCK, LOCK, "/locks")]
    sim.settle()
    assert len(app.requests) == 2
    app.mend()
    sim.settle()
    assert [each.result().names for each in (first, *later)] == [set(), {"new"}, {"new"}, {"report"}]
    assert len(app.requests) == 3


def test_only_the_new_names_of_a_long_queue_are_parsed(client, other, monkeypatch):
    with other.transaction() as transaction:
        for _ in range(LONG):
            transaction.create(f"{LOCK}/other__rlock__", sequence=True)
    assert FencedLock(client, LOCK).try_acquire() is None
    parsed, parse = [], names.parse
    monkeypatch.setattr(names, "parse", lambda name: parsed.append(name) or parse(name))
    assert FencedReadLock(client, LOCK).try_acquire()
    assert len(set(parsed)) == 2


def test_waiters_wake_a_few_at_a_time_and_in_order():
    wakeups, events = Wakeups(None), [threading.Event() for _ in range(AT_A_TIME + 4)]
    blocks = [wakeups.taking_part(each) for each in events]
    for block, event in zip(blocks, events, strict=True):
        block.__enter__()
        wakeups.wake(event)
        wakeups.wake(event)

    def awake():
        return [number for number, event in enumerate(events) if event.is_set()]

    assert awake() == [*range(AT_A_TIME)]
    wakeups.woke(events[0])
    assert awake() == [*range(1, AT_A_TIME + 1)]
    for leaving in (AT_A_TIME + 1, 1):
        blocks[leaving].__exit__(None, None, None)
        wakeups.wake(events[leaving])
    assert awake() == [*range(2, AT_A_TIME + 1), AT_A_TIME + 2]
    for number in awake():
        wakeups.woke(events[number])
    assert awake() == [AT_A_TIME + 3]


@pytest.mark.parametrize(("callback_s", "most_threads"), [(0, 2), (0.5, 7)])
def test_slow_callbacks_delay_no_other_and_quick_ones_share_threads(sim, app, client, callback_s, most_threads):
    told = []
    lock = FencedReadLock(client, LOCK, on_standing=lambda each, _: told.append(each) or callback_s and sim.sleep(0.5))
    leases = [lock.acquire() for _ in range(6)]
    threads = len(app.threads)
    for _ in range(2):
        told.clear()
        app.disconnect()
        sim.sleep(0.01)
        assert told == leases
        assert len(app.threads) <= threads + most_threads
        sim.sleep(2.5)
        assert len(app.threads) == threads == KAZOO_THREADS + 2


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
