"""Requests that take long: others have their turn in between, and the answers stay in order."""

from __future__ import annotations

import pytest

from tests.jute.factory import i4, request, string
from tests.member.follower import FollowerHarness
from tests.server.harness import Client, ServerHarness, create, get_children, get_data, ping, set_data
from znoded.jute.ops import Op
from znoded.net.reactor.scheduler import BUDGET_S, MAX_SLICE_S
from znoded.server.connection import MAX_QUEUED_BYTES
from znoded.server.requests import pipeline
from znoded.server.requests.queue import HeldPings
from znoded.tree.child_lists import ChildLists

#: What each list that is not cached, count and four-letter word takes.
LONG_S = 0.06
KEYS = {"limits": {"connections_per_address": 0}}


def slowed(server: ServerHarness, call):
    def slow(*arguments):
        server.clock.rightNow += LONG_S
        return call(*arguments)

    return slow


def with_slow_reads(server: ServerHarness, cache_bytes: int = 0) -> ServerHarness:
    started_ms = server.member.state.monotonic_ms()
    server.member.state.monotonic_ms = lambda: started_ms + int(server.clock.seconds() * 1000)
    senders, tree = server.member.pipeline._senders, server.member.tree
    senders[Op.GET_ALL_CHILDREN_NUMBER] = slowed(server, senders[Op.GET_ALL_CHILDREN_NUMBER])
    tree.child_lists = ChildLists(tree, cache_bytes)
    tree.child_lists._encode_and_cache = slowed(server, tree.child_lists._encode_and_cache)
    return server


@pytest.fixture
def server() -> ServerHarness:
    return with_slow_reads(ServerHarness(**KEYS))


def fill(server: ServerHarness, client: Client, children: int = 300) -> None:
    """Make /wide a parent whose list is long."""
    client.send(create(1, b"/wide"), *[create(1, b"/wide/%0200d" % number) for number in range(children)])
    server.replica.commit()
    client.replies()


def count(xid: int) -> bytes:
    return request(xid, Op.GET_ALL_CHILDREN_NUMBER, string(b"/zookeeper"))


def receive(client: Client, data: bytes) -> None:
    """The bytes arrive, and the reactor does nothing yet."""
    client.connection.dataReceived(data)


def next_round(server: ServerHarness) -> float:
    """The reactor goes round once. Returns how long that took."""
    began_s = server.clock.seconds()
    for call in [call for call in server.clock.getDelayedCalls() if call.getTime() <= began_s]:
        if call in server.clock.calls:
            server.clock.calls.remove(call)
            call.called = 1
            call.func(*call.args, **call.kw)
    return server.clock.seconds() - began_s


def xids(client: Client) -> list[int]:
    return [xid for xid, _ in client.replies()]


def test_one_request_of_one_client_is_served_in_each_round(server: ServerHarness) -> None:
    first, second = server.client(), server.client()
    receive(first, b"".join([count(xid) for xid in (1, 2, 3)]))
    receive(second, b"".join([count(xid) for xid in (4, 5)]))
    assert (xids(first), xids(second)) == ([1], [])
    seen = []
    for _ in range(4):
        next_round(server)
        seen.append(xids(first) + xids(second))
    assert seen == [[2], [4], [3], [5]]
    assert first.connection.is_reading
    assert second.connection.is_reading


def test_a_client_that_leaves_the_line_does_not_hold_up_the_others(server: ServerHarness) -> None:
    first, second = server.client(), server.client()
    receive(first, count(1) + count(2))
    receive(second, count(3) + count(4))
    first.drop()
    server.clock.advance(0)
    assert xids(second) == [3, 4]


def test_a_costly_request_behind_a_write_waits_for_its_turn_after_it(server: ServerHarness) -> None:
    client = server.client()
    server.client().send(ping())
    client.send(create(1, b"/a"), count(2), set_data(3, b"/a"), count(4), get_children(5, b"/"))
    assert client.replies() == []
    assert len(server.replica.collected) == 1
    server.replica.commit()
    assert client.replies() == [(1, 0), (2, 0)]
    server.replica.commit()
    assert client.replies() == [(3, 0), (4, 0), (5, 0)]


def test_what_comes_while_a_client_is_in_the_line_is_kept(server: ServerHarness) -> None:
    client = server.client()
    client.send(create(1, b"/a"), count(2))
    for xid in range(3, 50):
        receive(client, count(xid))
    server.replica.commit()
    replies = client.replies()
    assert replies == [(xid, 0) for xid in range(1, 50)]


def test_set_watches_behind_a_write_sees_it(server: ServerHarness) -> None:
    client = server.client()
    no_paths = i4(0)
    client.send(
        create(1, b"/a"),
        request(-8, Op.SET_WATCHES, bytes(8), no_paths, i4(1) + string(b"/a"), no_paths),
    )
    server.replica.commit()
    assert client.replies() == [(1, 0), (-1, 1), (-8, 0)]


def test_a_burst_of_lists_delays_no_turn_and_no_small_request(server: ServerHarness) -> None:
    bystander, listers = server.client(), [server.client() for _ in range(50)]
    fill(server, bystander)
    server.member.pipeline.serve([(each.connection, get_children(7, b"/wide")) for each in listers])
    assert sum(each.connection.is_queued for each in listers) == 49
    for _ in range(49):
        assert next_round(server) <= MAX_SLICE_S + LONG_S
        receive(bystander, get_data(1, b"/") + ping())
        assert xids(bystander) == [1, -2]
    assert all(each.replies() == [(7, 0)] for each in listers)


def test_a_cached_list_does_not_wait_behind_those_that_have_to_be_encoded() -> None:
    server = with_slow_reads(ServerHarness(**KEYS), cache_bytes=100_000)
    bystander, listers = server.client(), [server.client() for _ in range(5)]
    fill(server, bystander, 600)  # too large to be cached
    bystander.send(create(1, b"/kept"), *[create(1, b"/kept/%0200d" % number) for number in range(400)])
    server.replica.commit()
    bystander.send(get_children(1, b"/kept"))
    bystander.replies()
    server.member.pipeline.serve([(each.connection, get_children(7, b"/wide")) for each in listers])
    next_round(server)
    receive(bystander, get_children(1, b"/kept") + get_children(2, b"/wide"))
    assert xids(bystander) == [1]
    assert bystander.connection.is_queued


def test_a_small_request_overtakes_cached_lists_when_the_budget_is_spent() -> None:
    server = with_slow_reads(ServerHarness(**KEYS), cache_bytes=100_000)
    bystander, listers = server.client(), [server.client() for _ in range(50)]
    fill(server, bystander, 60)
    bystander.send(get_children(1, b"/wide"))
    bystander.replies()
    next_round(server)
    for each in listers:
        each.transport.write = slowed(server, each.transport.write)
        receive(each, get_children(7, b"/wide") * 20)
    receive(bystander, get_data(1, b"/"))
    for _ in range(3):
        next_round(server)
    assert xids(bystander) == [1]


def test_reads_that_are_slow_and_have_small_replies_cannot_hold_the_turn(server: ServerHarness, monkeypatch) -> None:
    def slow_read(*arguments):
        server.clock.rightNow += 0.0001  # as with a long ACL and many identities
        return read(*arguments)

    read = pipeline.read
    monkeypatch.setattr(pipeline, "read", slow_read)
    client = server.client()
    receive(client, get_data(1, b"/missing") * 3000)
    assert 0 < len(client.replies()) < 1000


@pytest.mark.parametrize("large", [get_children(7, b"/wide"), get_data(7, b"/big"), get_data(7, b"/") * 1000], ids=len)
def test_a_small_request_that_finds_the_budget_spent_overtakes_large_ones(server: ServerHarness, large) -> None:
    bystander, others = server.client(), [server.client() for _ in range(50)]
    bystander.send(create(1, b"/big", bytes(500_000)))
    fill(server, bystander)
    for each in others:
        each.transport.write = slowed(server, each.transport.write)
        receive(each, large)
    receive(bystander, get_data(1, b"/"))
    assert xids(bystander) == []
    for _ in range(3):
        next_round(server)
    assert xids(bystander) == [1]


def test_a_queued_client_keeps_its_session_by_pings_that_are_answered(server: ServerHarness, monkeypatch) -> None:
    server.share_clock(monkeypatch)
    listers = [server.client(timeout_ms=4000) for _ in range(200)]
    fill(server, listers[0])
    for each in listers:
        receive(each, get_children(7, b"/wide"))
    *others, silent, pinging = listers
    while pinging.connection.is_queued:
        for each in (*others, pinging):
            receive(each, ping())
        for _ in range(6):
            next_round(server)
        assert -2 in (answered := xids(pinging))
        assert server.member.state.monotonic_ms() - pinging.connection.live.contact_ms < 1000
    assert server.clock.seconds() > 8
    assert (7 in answered, pinging.is_closed, silent.is_closed) == (True, False, True)


def test_a_long_queue_costs_nothing_while_its_clients_are_silent(server: ServerHarness, monkeypatch) -> None:
    clients, searched = [server.client(40_000) for _ in range(50)], []
    answer = HeldPings.answer
    monkeypatch.setattr(HeldPings, "answer", lambda *arguments: searched.append(1) or answer(*arguments))
    for client in clients:
        receive(client, count(1))
    receive(clients[-1], ping())
    for _ in range(20):
        next_round(server)
    assert (xids(clients[-1]), len(searched)) == ([-2], 1)


def test_a_small_request_in_a_long_queue_is_served_once_with_the_reply_to_a_ping(server) -> None:
    senders = server.member.pipeline._senders
    senders[Op.GET_ACL] = slowed(server, senders[Op.GET_ACL])
    *_, last = clients = [server.client(40_000) for _ in range(50)]
    for client in clients:
        receive(client, request(1, Op.GET_ACL, string(b"/")))
    receive(last, ping())
    for _ in range(10):
        next_round(server)
    assert (xids(clients[-2]), xids(last)) == ([], [-2, 1])
    receive(last, request(2, Op.GET_ACL, string(b"/")))
    for _ in range(60):
        next_round(server)
    assert (xids(clients[-2]), xids(last)) == ([1], [2])


def test_a_lone_ping_does_not_join_the_queue(server: ServerHarness) -> None:
    busy, idle = server.client(), server.client()
    receive(busy, count(1) + count(2))
    receive(idle, ping())
    assert xids(idle) == [-2]


def test_little_is_kept_for_a_queued_client_and_it_still_hears_from_the_server(server: ServerHarness) -> None:
    listers = [server.client(timeout_ms=4000) for _ in range(50)]
    fill(server, listers[0])
    for each in listers:
        receive(each, get_children(7, b"/wide"))
    last, sent = listers[-1], 0
    while last.transport.producerState == "producing":
        receive(last, get_data(8, b"/"))
        sent += 1
    assert len(last.connection.buffered) < 2 * MAX_QUEUED_BYTES
    while server.member.pipeline.queue.scheduler.is_waiting(Op.GET_CHILDREN) or last.connection.is_queued:
        next_round(server)
    assert xids(last) == [-2, 7] + [8] * sent
    assert last.transport.producerState == "producing"


def test_a_confirmation_outlasts_the_queue_and_covers_nothing_that_came_later() -> None:
    server = with_slow_reads(FollowerHarness(**KEYS))
    client = server.client()
    rounds = []
    server.member.gate.confirm = rounds.append
    receive(client, count(1) + count(2) + ping() + ping()[:5])
    rounds.pop()(True)
    receive(client, ping()[5:] + count(3))
    server.member.pipeline.queue._check()
    for _ in range(5):
        next_round(server)
    assert xids(client) == [1, -2, -2, 2]
    rounds.pop()(True)
    assert xids(client) == [3]


def test_lists_behind_writes_are_not_all_answered_with_the_batch(server: ServerHarness, monkeypatch) -> None:
    monkeypatch.setattr(pipeline, "MAX_QUEUED_READS", 300)
    listers = [server.client() for _ in range(50)]
    fill(server, listers[0])
    for each in listers:
        receive(each, set_data(1, b"/") + get_children(2, b"/wide") + set_data(3, b"/"))
    began_s = server.clock.seconds()
    with monkeypatch.context() as busy:
        busy.setattr(server.clock, "advance", lambda _seconds: None)
        server.replica.commit()
    assert server.clock.seconds() - began_s <= BUDGET_S + 3 * LONG_S
    server.clock.advance(0)
    server.replica.commit()
    assert all(each.replies() == [(1, 0), (2, 0), (3, 0)] for each in listers)


def test_a_mix_of_small_reads_and_writes_is_pipelined_whole(server: ServerHarness) -> None:
    client = server.client()
    client.send(*[set_data(1, b"/") + get_children(2, b"/") + get_data(3, b"/") for _ in range(100)])
    assert len(server.replica.collected) == 100
    server.replica.commit()
    assert xids(client) == [1, 2, 3] * 100


def test_lists_that_became_long_behind_a_write_cannot_hold_the_turn(server: ServerHarness) -> None:
    filler, greedy, modest = server.client(), server.client(), server.client()
    filler.send(create(1, b"/wide"), *[create(1, b"/wide/%0200d" % number) for number in range(300)])
    greedy.send(set_data(1, b"/"), *[get_children(2, b"/wide")] * 500, set_data(3, b"/"))
    modest.send(set_data(1, b"/"), get_children(2, b"/"))
    began_s = server.clock.seconds()
    server.replica.commit()
    assert server.clock.seconds() - began_s < pipeline.MAX_OVERRUN_S + 3 * LONG_S
    assert greedy.is_closed
    assert modest.replies() == [(1, 0), (2, 0)]


def test_four_letter_words_share_the_budget_and_a_probe_overtakes_them(server: ServerHarness, monkeypatch) -> None:
    monkeypatch.setattr(server.member.words, "ask", slowed(server, server.member.words.ask))
    *dumping, probing = (server.connect() for _ in range(20))
    for each in dumping:
        receive(each, b"dump")
    receive(probing, b"ruok")
    assert sum(each.is_closed for each in dumping) == 1
    next_round(server)
    next_round(server)
    assert probing.transport.value() == b"imok"
    server.clock.advance(0)
    assert all(each.transport.value() for each in dumping)
