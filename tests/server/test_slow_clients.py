"""Clients that read, but slowly: they are heard, get all that they asked for, and are cut off for nothing of it."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
from twisted.logger import capturedLogs

from tests.jute.factory import i4, request, string
from tests.server.harness import (
    Client,
    GatedHarness,
    ServerHarness,
    close,
    create,
    exists,
    get_children,
    get_data,
    narrow,
    ping,
    set_data,
)
from znoded.jute.ops import Op
from znoded.tree.proposals import expire_session

BIG = b"x" * 1_000_000
ALL_CHILDREN = request(3, Op.GET_ALL_CHILDREN_NUMBER, string(b"/"))


@pytest.fixture
def server() -> ServerHarness:
    return ServerHarness()


@pytest.fixture
def client(server: ServerHarness) -> Client:
    return server.client()


def make_nodes(server: ServerHarness, client: Client) -> None:
    client.send(create(900, b"/a"), create(901, b"/big", BIG))
    server.replica.commit()
    client.replies()


def test_one_that_goes_on_reading_may_still_be_told_events() -> None:
    """The answers that it has not taken yet do not count for what is told it beside them."""
    limit_bytes = 1 << 20
    server = ServerHarness(**{"limits.queued_bytes_per_connection": limit_bytes})
    client = server.client()
    make_nodes(server, client)
    other = server.client()
    client.send(exists(1, b"/watched", watch=True))
    client.replies()
    narrow(client)
    reads = [get_data(xid, b"/big") for xid in range(3, 7)]
    client.send(set_data(2, b"/a"), *reads, set_data(7, b"/a"))
    server.replica.commit()
    client.transport.unblock()
    assert client.connection.is_blocked
    assert client.connection.out_bytes > limit_bytes
    other.send(create(1, b"/watched"))
    server.replica.commit()
    assert not client.is_closed


@pytest.mark.parametrize(
    ("keys", "requests"),
    [
        ({}, [set_data(2, b"/a"), ALL_CHILDREN, get_data(4, b"/big")]),
        (
            {"limits.outstanding_per_connection": 3},
            [set_data(2, b"/a"), get_data(3, b"/big"), get_data(4, b"/a"), ping()],
        ),
    ],
    ids=["waited for a write", "asked for much"],
)
def test_one_that_was_not_read_from_before_it_became_slow_is_heard(keys: dict[str, int], requests: list[bytes]) -> None:
    server = ServerHarness(**keys)
    client = server.client()
    make_nodes(server, client)
    narrow(client)
    client.send(*requests)
    server.replica.commit()
    server.clock.advance(0)
    assert client.connection.is_blocked
    live = client.connection.live
    assert live is not None
    live.contact_ms = 0
    assert client.transport.producerState == "producing"
    client.send(ping())
    assert live.contact_ms > 0


def test_what_one_of_several_writes_made_large_may_be_read_behind_them(server: ServerHarness, client: Client) -> None:
    client.send(create(900, b"/a"), create(901, b"/b"))
    server.replica.commit()
    client.replies()
    reads = [get_data(xid, b"/b") for xid in range(3, 11)]
    client.send(set_data(1, b"/b", BIG), set_data(2, b"/a"), *reads, set_data(11, b"/a"))
    narrow(client)
    server.replica.commit()
    assert not client.is_closed


def test_a_large_acl_may_be_read_many_times(server: ServerHarness, client: Client) -> None:
    users = b"".join(i4(31) + string(b"digest") + string(b"u%06d:" % number + b"h" * 900) for number in range(900))
    acl = i4(901) + i4(31) + string(b"world") + string(b"anyone") + users
    client.send(create(900, b"/a"), request(901, Op.CREATE, string(b"/acl"), string(b""), acl, i4(0)))
    server.replica.commit()
    client.replies()
    narrow(client)
    reads = [request(xid, Op.GET_ACL, string(b"/acl")) for xid in range(3, 11)]
    client.send(set_data(2, b"/a"), *reads, set_data(11, b"/a"))
    server.replica.commit()
    assert not client.is_closed


def test_many_ephemerals_may_be_read_many_times(server: ServerHarness, client: Client) -> None:
    for number in range(100):
        client.send(create(900, b"/%02d" % number + b"n" * 10_000, flags=1))
    client.send(create(901, b"/a"))
    server.replica.commit()
    client.replies()
    narrow(client)
    reads = [request(xid, Op.GET_EPHEMERALS, string(b"/")) for xid in range(3, 11)]
    client.send(set_data(2, b"/a"), *reads, set_data(11, b"/a"))
    server.replica.commit()
    assert not client.is_closed


def test_a_large_answer_that_is_confirmed_while_events_fill_the_socket_is_given() -> None:
    server = GatedHarness()
    client, other = server.client(), server.client()
    other.send(create(900, b"/p"))
    for number in range(60):
        other.send(create(number, b"/p/%02d" % number + b"n" * 100_000))
    server.replica.commit()
    client.send(get_children(2, b"/p"))
    client.transport.block()
    server.confirm()
    assert not client.is_closed
    client.transport.unblock()
    assert client.replies() == [(2, 0)]


def test_one_whose_requests_are_too_large_is_stopped_behind_a_write_like_any_other() -> None:
    server = ServerHarness(**{"limits.frame_bytes": 2000, "limits.outstanding_per_connection": 3})
    for pieces in (1, 2):
        client = server.client()
        client.send(create(1, b"/a"))
        sent = 0
        while client.connection.is_reading:
            frame = set_data(2 + sent, b"/a", bytes(2500))
            for start in range(0, len(frame), -(-len(frame) // pieces)):
                client.send(frame[start : start + -(-len(frame) // pieces)])
            sent += 1
            assert sent <= 3
        assert len(client.connection.pending or ()) <= 4


def test_one_that_does_not_read_is_stopped_at_a_part_of_a_request(server: ServerHarness, client: Client) -> None:
    make_nodes(server, client)
    client.transport.block()
    client.send(set_data(1, b"/a"), set_data(2, b"/a")[:9])
    assert not client.connection.is_reading


def test_one_that_has_its_share_is_stopped_when_others_fill_the_room_for_writes() -> None:
    server = ServerHarness(**{"limits.outstanding": 4})
    client, other = server.client(), server.client()
    make_nodes(server, client)
    received = [
        (client.connection, get_data(1, b"/a") + set_data(2, b"/a") + set_data(3, b"/a")),
        (other.connection, b"".join(set_data(xid, b"/a") for xid in range(2))),
    ]
    server.member.pipeline.serve(received)
    assert not client.connection.is_reading
    server.replica.commit()
    assert client.connection.is_reading


def test_one_that_waits_for_its_writes_goes_on_although_an_overtaken_expiry_had_them_answered(
    server: ServerHarness, client: Client
) -> None:
    make_nodes(server, client)
    client.send(set_data(1, b"/a"), get_data(2, b"/a"), ALL_CHILDREN)
    client.transport.block()
    server.replica.commit()
    earlier = client.connection.attach - 1
    server.member.backend.propose([expire_session(0, client.session_id, earlier, server.replica.term)])
    server.replica.commit()
    client.transport.unblock()
    server.clock.advance(0)
    assert [xid for xid, _ in client.replies()] == [1, 2, 3]
    assert client.connection.is_reading


def test_one_that_was_stopped_for_a_limit_stays_so_when_more_was_already_read() -> None:
    server = ServerHarness(**{"limits.outstanding_per_connection": 3})
    client = server.client()
    client.send(*(set_data(xid, b"/a") for xid in range(5)))
    assert client.transport.producerState == "paused"
    client.send(set_data(5, b"/a"))
    assert client.transport.producerState == "paused"


def test_a_large_answer_before_a_close_is_sent_whole(server: ServerHarness, client: Client) -> None:
    make_nodes(server, client)
    narrow(client)
    client.send(set_data(1, b"/a"), get_data(2, b"/big"), close(3))
    server.replica.commit()
    for _ in range(10):
        if client.is_closed:
            break
        client.transport.unblock()
    assert (client.replies(), client.transport.aborted) == ([(1, 0), (2, 0), (3, 0)], False)


def test_a_socket_that_fails_closes_only_its_own_connection(server: ServerHarness, client: Client) -> None:
    for make in get_data, set_data:
        broken = server.client()
        broken.transport.write = Mock(side_effect=RuntimeError)  # type: ignore[method-assign]
        with capturedLogs() as events:
            for each in broken, client:
                each.send(make(1, b"/"))
            server.replica.commit()
        assert (broken.transport.aborted, client.replies()) == (True, [(1, 0)])
        assert [each["log_failure"].type for each in events if "log_failure" in each] == [RuntimeError]
