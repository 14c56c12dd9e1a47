"""How calls share connections: with multiplexing, and with a connection for each call."""

import pytest

from tests.client.loops import CANCELLED
from tests.client.testbed import LATENCY_S, SILENCE, in_turn, late, refusal, worlds
from znoded.client import Standing, Unavailable
from znoded.client.connections import PLAIN_WAITS, RESERVED_LOCK_SLOTS
from znoded.common import multiplex

both = worlds("asyncio", "plain")


def wires_of(world, *paths):
    return {request.wire for path in paths for request in world.requests(path)}


@both
def test_one_thing_at_a_time_needs_one_connection_and_no_task(world):
    world.client = world.new_client(tls="a context")
    session = world.session(4000)
    world.result(world.hold(session).release())
    world.run(2)
    world.result(session.close())
    assert world.members["a"].connections == (1 if world.multiplexes else 2)
    assert [wire.tls for wire in world.wires] == ["a context"]
    assert not world.process.tasks


def test_urgent_calls_waits_and_other_requests_each_have_their_own_connection(world):
    client, session = world.client, world.session()
    urgent = ("session/keepalive", "session/keepalives", "session/close", "lock/release")
    world.answer("*", SILENCE)
    for path in ("get", *urgent, "txn"):
        world.start(client.call(path, {}))
    world.start(anext(client.watch(key="/a")))
    world.wait_for(session, timeout_s=0)
    world.wait_for(session)
    groups = [wires_of(world, "get", "txn"), wires_of(world, *urgent), wires_of(world, "watch", "lock/acquire")]
    assert groups == [{wire} for wire in world.wires]


def test_an_urgent_call_does_not_follow_a_cancelled_one_that_is_still_unanswered(world):
    session = world.session()
    world.answer("get", late())
    task = world.start(world.client.get("/"))
    world.run()
    task.cancel()
    world.run()
    world.result(session.close())
    assert not world.is_open(session)


@both
def test_an_idle_connection_is_replaced_after_30_seconds_or_when_the_server_has_closed_it(world):
    for idle_s, count in [(0, 1), (29, 1), (2, 1), (30.1, 2), (None, 3)]:
        if idle_s is None:
            world.break_connections()
        world.run(idle_s or 0.01)
        world.result(world.client.put("/a", b""))
        assert (len(wires_of(world, "txn")), len(world.wires)) == (count, 1)


@both
@pytest.mark.parametrize("after_s", [0, 0.1])
def test_close_lets_a_call_finish_before_it_closes_its_connection(world, after_s):
    world.result(world.client.get("/"))
    world.break_connections()
    world.run()
    world.answer("txn", late(1))
    tasks = [world.start(world.client.put("/a", b"")) for _ in range(2)]
    world.run(after_s)
    world.client.close()
    assert len({world.result(task, 1.1) for task in tasks}) == 2
    assert not world.wires


def test_a_connection_that_is_used_after_close_is_kept(world):
    world.start(world.client.get("/"))
    world.client.close()
    world.result(world.client.get("/"))
    assert len(world.wires) == 1


@pytest.mark.parametrize("closes_first", [False, True])
def test_a_connection_for_a_cancelled_call_is_not_kept_after_close(world, closes_first):
    steps = [world.start(world.client.get("/")).cancel, world.client.close]
    for step in reversed(steps) if closes_first else steps:
        step()
        world.run(0)
    world.run()
    assert (world.route("multiplex"), world.wires) == ("a", [])


def test_a_refused_upgrade_means_plain_http_unless_the_member_is_unavailable(world):
    plain = [((status, b"no"), "a") for status in (200, 400, 404, 500)]
    unavailable = [((status, b"no"), "b") for status in (429, 502, 503, 504)]
    for answer, member in [*plain, *unavailable, (SILENCE, "b")]:
        world.answer("multiplex", answer, "a")
        client = world.new_client()
        world.result(client.put("/a", b""), 6.1 if answer is SILENCE else 0.1)
        assert [(wire.member.name, wire.is_multiplexed) for wire in world.wires] == [(member, member == "b")], answer
        client.close()


def test_an_error_in_the_arguments_of_a_connection_reaches_the_caller(world):
    async def connect(*_):
        raise error

    error, world.client.io.connect = TypeError("tls is no context"), connect
    assert world.start(world.client.get("/")).outcome is error


@both
def test_a_write_to_the_socket_that_fails_moves_the_call_at_once(world):
    async def write(_data):
        raise BrokenPipeError

    world.result(world.client.get("/"))
    world.wires[0].write = write
    world.result(world.client.get("/"), 0.1)
    assert [wire.member.name for wire in world.wires] == ["b"]


def test_the_frames_of_a_slow_writer_do_not_mix(world):
    async def write_slowly(data):
        await world.client.io.sleep(next(delays_s))
        await write(data)

    world.result(world.client.get("/"))
    write, world.wires[0].write, delays_s = world.wires[0].write, write_slowly, iter((0.3, 0.2, 0.1))
    revisions = world.results([world.client.put("/a", b"") for _ in range(3)], 1)
    assert revisions == sorted(set(revisions))


def test_a_pause_of_the_process_is_not_taken_for_a_silent_member(world):
    world.answer("txn", late(9))
    task = world.start(world.client.put("/a", b""))
    world.run()
    world.process.pause(8)
    assert world.result(task, 9) == world.tree.zxid


def test_heartbeats_and_frames_for_calls_that_have_ended_are_ignored(world):
    world.result(world.client.get("/"))
    task = world.start(world.client.put("/a", b""))
    for number, kind in [(1, 200), (1, multiplex.LINES), (2, multiplex.HEARTBEAT)]:
        world.wires[0].reply(multiplex.encode(number, kind, b"{}"))
    assert world.result(task) == world.tree.zxid


@worlds("twisted")
def test_with_multiplexing_no_lock_wait_queues_in_the_client(world):
    session = world.session()
    world.answer("lock/acquire", refusal("lock_timeout"))
    for _ in range(300):
        world.start(world.client.lock(session, "/lock"))
    world.run(LATENCY_S)
    assert len(world.requests("lock/acquire")) == 300
    world.run()


@both
def test_the_error_of_a_broken_connection_is_the_cause_of_unavailable(world):
    world.answer("txn", lambda request: request.wire.end(ConnectionResetError))
    with pytest.raises(Unavailable) as caught:
        world.result(world.client.put("/a", b""))
    assert isinstance(caught.value.__cause__, ConnectionResetError)


def test_lines_that_arrived_before_a_break_are_still_read(world):
    watch = world.client.watch(key="/a")
    world.result(anext(watch))
    revision = world.server.put("/a")
    world.break_connections()
    world.run()
    assert world.result(anext(watch), 0).revision == revision
    world.result(watch.aclose())


def test_a_request_that_is_too_large_does_not_end_the_others(world):
    large = world.start(world.client.put("/b", bytes(world.server.site.body_limit_bytes)))
    assert world.result(world.client.put("/a", b"")) == world.tree.zxid
    assert world.refused(large) == "value_too_large"


@worlds("twisted", "plain")
def test_requests_beyond_the_limit_queue_and_hold_up_no_lock_or_session(world):
    limit, session = 64 if world.multiplexes else 16, world.session(4000)
    world.answer("get", lambda request: late(3)(request) or (200, request.fields))
    tasks = [world.start(world.client.call("get", {"number": number})) for number in range(limit + 3)]
    world.run(2.5)
    assert len(world.requests("get")) == limit
    assert world.result(world.hold(session, timeout_s=0).release())
    assert [world.result(task, 4)["number"] for task in tasks] == list(range(limit + 3))
    assert len(world.wires) <= 16


@worlds("plain")
def test_the_time_in_the_queue_does_not_count_against_the_member(world):
    world.answer("get", lambda request: late(10)(request) or (200, {}))
    world.answer("txn", late())
    for _ in range(16):
        world.start(world.client.call("get", {}))
    task = world.start(world.client.put("/a", b""))
    assert world.run(26, lambda: task.is_done)
    assert world.now_s == pytest.approx(25, abs=0.1)


@worlds("plain")
@pytest.mark.parametrize("change", ["failover", "upgrade"])
def test_a_queued_wait_uses_the_member_and_the_protocol_of_its_turn_and_loses_no_place(world, change):
    client = world.client = world.new_client(max_plain_waits=1)
    session = world.session()
    held, first, second = world.hold(session), world.wait_for(session), world.wait_for(session)
    if change == "failover":
        world.answer("get", refusal("stopping"), "a")
        world.result(client.get("/"), 0.1)
    else:
        world.answer("multiplex", None, "a")
        client.close()
    first.cancel()
    world.run()
    wire = world.requests("lock/acquire")[-1].wire
    assert (wire.member.name, wire.is_multiplexed) == (("b", False) if change == "failover" else ("a", True))
    world.result(held.release())
    assert world.result(second).standing is Standing.SAFE


@worlds("plain")
def test_a_connection_that_fails_and_a_stream_that_ends_give_their_places_back(world):
    session, client = world.session(), world.new_client("cb", max_plain_waits=RESERVED_LOCK_SLOTS + 2)
    world.members["c"].refuses_connections = True
    world.answer("lock/acquire", SILENCE)
    watch = client.watch(key="/a")
    world.start(anext(watch))
    for count in (1, RESERVED_LOCK_SLOTS + 3):
        for _ in range(count):
            world.start(client.lock(session, "/lock"))
        world.run(0.1)
    assert len(world.requests("lock/acquire")) == RESERVED_LOCK_SLOTS + 1
    world.result(watch.aclose())
    world.run(0.1)
    assert len(world.requests("lock/acquire")) == RESERVED_LOCK_SLOTS + 2


@worlds("plain")
def test_streams_never_queue_and_leave_places_for_lock_waits(world):
    world.client = world.new_client(max_plain_waits=RESERVED_LOCK_SLOTS + 1)
    session = world.session()
    world.answer("*", SILENCE)
    for count, start in [
        (3, lambda: anext(world.client.watch(key="/a"))),
        (40, lambda: world.client.lock(session, "/l")),
    ] * 2:
        for _ in range(count):
            world.start(start())
    world.run()
    assert (len(world.requests("watch")), len(world.requests("lock/acquire"))) == (6, 32)


@worlds("plain")
def test_without_a_free_connection_the_first_waiter_for_a_lock_tries_it_and_each_tries_at_its_end(world):
    def waits(lock):
        return [each.fields["timeout_ms"] > 0 for each in world.requests("lock/acquire") if each.fields["lock"] == lock]

    world.client = world.new_client(max_plain_waits=1)
    session = world.session()
    _, other, blocker = world.hold(session), world.hold(session, "/other"), world.wait_for(session)
    assert waits("/lock") == [True, True]
    world.log.clear()
    for _ in range(2):
        world.result(world.hold(session, "/free").release())
    assert waits("/free") == [False, False]
    assert world.refused(world.client.lock(session, "/other", timeout_s=0)) == "lock_timeout"
    cancelled, short = world.wait_for(session, "/other"), world.wait_for(session, "/other", timeout_s=1)
    cancelled.cancel()
    world.run()
    long = world.wait_for(session, "/other")
    assert (waits("/other"), len(world.requests("lock/release"))) == ([False, False], 2)
    world.result(other.release())
    world.run(0.8)
    assert not short.is_done
    world.result(world.result(short, 0.2).release())
    blocker.cancel()
    world.result(long)
    assert waits("/other") == [False, False, False, True]


@worlds("plain")
def test_a_first_try_that_is_refused_or_stays_queued_ends_the_acquire(world):
    world.client = world.new_client(max_plain_waits=1)
    session = world.session()
    world.hold(session)
    world.wait_for(session)
    world.answer("lock/acquire", in_turn(refusal("no_auth"), refusal("lock_timeout", withdrawn=False)))
    assert [world.refused(world.client.lock(session, "/other")) for _ in range(2)] == ["no_auth", "lock_timeout"]
    world.run()
    assert len(world.requests("lock/release")) == 1


@worlds("twisted", "plain")
def test_waiters_that_give_up_leave_nothing(world):
    world.client = world.new_client(max_plain_waits=2)
    session = world.session()
    held = world.hold(session)
    tasks = [world.wait_for(session, timeout_s=timeout_s) for timeout_s in (2, 600) * 3]
    assert len(world.queue()) == (7 if world.multiplexes else 3)
    for task in tasks[1::2]:
        task.cancel()
    world.run(2.1)
    assert all(isinstance(task.outcome, CANCELLED) for task in tasks[1::2])
    assert {task.outcome.code for task in tasks[::2]} == {"lock_timeout"}
    assert world.queue() == [held.key]
    assert not world.server.site.in_flight


@pytest.mark.tier("units")
@worlds("twisted", "plain")
def test_more_waiters_than_an_address_has_connections_take_turns_in_order_and_hold_up_nothing(world):
    async def take(number):
        async with await world.client.lock(session, "/lock", timeout_s=600) as held:
            turns.append((held.token, number))

    session, turns = world.session(), []
    first = world.hold(session)
    tasks = [world.start(take(number)) for number in range(260)]
    world.run(15)
    assert len(world.queue()) == 1 + (260 if world.multiplexes else PLAIN_WAITS)
    assert world.result(world.client.get("/lock")) is not None
    assert world.hold(session, "/free").standing is Standing.SAFE
    assert len(world.wires) <= (3 if world.multiplexes else 220)
    assert world.result(first.release()) is True
    world.result(tasks[-1], 5)
    assert [number for _, number in turns] == list(range(260))
    assert turns == sorted(turns)
