"""Handshakes and requests that are invalid, cut short or never sent."""

from tests.api.harness import ApiHarness
from tests.jute.factory import i4, i8, request, string, strings
from tests.server.harness import ServerHarness, create, exists
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op


def test_a_connection_without_a_connect_request_is_closed_after_the_handshake_timeout():
    server = ApiHarness(**{"limits.handshake_timeout_ms": 7000})
    silent, slow, established = server.connect(), server.connect(), server.client(30_000)
    server.pass_time(6.5)
    slow.send(i4(44))
    assert (silent.is_closed, slow.is_closed) == (False, False)
    server.pass_time(3)
    assert (silent.is_closed, slow.is_closed, established.is_closed) == (True, True, False)


def test_a_connect_request_whose_password_overruns_it_gets_no_session():
    server = ServerHarness()
    client = server.connect()
    client.send(i4(44), i4(0), i8(0), i4(10_000), i8(0), i4(17), bytes(16))
    assert (client.is_closed, client.frames(), server.replica.collected) == (True, [], [])


def test_an_unknown_kind_of_watch_or_a_null_is_refused_and_sets_no_watch():
    server = ServerHarness()
    client = server.client()
    client.send(
        *(request(1, op, string(b"/a"), i4(99)) for op in (Op.ADD_WATCH, Op.CHECK_WATCHES, Op.REMOVE_WATCHES)),
        request(1, Op.SET_WATCHES, i8(0), strings(), strings(b"/a"), i4(-1)),
        request(1, Op.GET_ACL, i4(-1)),
        create(2, b"/a"),
    )
    server.replica.commit()
    assert client.replies() == [(1, ErrorCode.MARSHALLING_ERROR)] * 5 + [(2, 0)]


def test_an_oversized_request_is_skipped_wherever_it_is_split():
    server = ServerHarness(**{"limits.frame_bytes": 70_000})
    client, large = server.client(), create(7, b"/a", bytes(70_000))
    for at in (*range(1, 14), len(large) - 1, len(large)):
        client.send(large[:at])
        client.send(large[at:], exists(8, b"/a"))
        assert client.replies() == [(7, ErrorCode.BAD_ARGUMENTS), (8, ErrorCode.NO_NODE)], at
