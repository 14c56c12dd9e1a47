"""A limit hits the client that causes the load, and is logged and counted."""

import pytest
from twisted.logger import capturedLogs, formatEvent
from twisted.web.resource import Resource
from twisted.web.test.requesthelper import DummyChannel

from tests.jute.factory import i4, i8, multi, request, string, strings
from tests.server.harness import OPEN_ACL, ServerHarness, close, create, exists, narrow, ping, set_data
from znoded.jute.ops import Op
from znoded.net.http.channel import LimitedRequest
from znoded.net.rate_limited_log import LINES_PER_SUBJECT, TEXT_CHARACTERS, printable
from znoded.server.connection import BURST_FACTOR


def set_watches(*paths, lists=1):
    return request(
        1, Op.SET_WATCHES, i8(1 << 40), strings(), strings(*paths), strings(*paths[: len(paths) * (lists - 1)])
    )


@pytest.mark.parametrize(("limit", "value"), [("frame_bytes", 1024), ("watches_per_session", 5)])
def test_a_refused_set_watches_closes_the_connection(limit, value):
    server = ServerHarness(**{f"limits.{limit}": value})
    client = server.client()
    client.send(set_watches(*(b"/%099d" % number for number in range(15))))
    assert client.is_closed
    assert server.member.limiter.hits == {limit: 1}


def test_a_client_at_its_watch_limit_can_set_the_same_watches_again():
    client = ServerHarness(**{"limits.watches_per_session": 2}).client()
    client.send(set_watches(b"/zookeeper/none", b"/none", lists=2))
    assert client.replies()[-1] == (1, 0)
    client.send(exists(2, b"/none", watch=True))
    assert client.replies() == [(2, -101)]


@pytest.mark.parametrize("length", [2**31 - 1, 3 << 20, -1, 0])
@pytest.mark.parametrize("cut", [1, 3, 4])
def test_an_absurd_length_closes_the_connection_at_once(length, cut):
    client = ServerHarness().client()
    client.send(i4(length)[:cut])
    client.send(i4(length)[cut:])
    assert client.is_closed


@pytest.mark.parametrize(("limit", "value"), [("outstanding", 100), ("outstanding_bytes", 65536)])
def test_the_limits_for_all_stop_the_flooder_only(limit, value):
    server = ServerHarness(**{f"limits.{limit}": value})
    flooder, light = server.client(), server.client()
    flooder.send(*(set_data(xid, b"/a", bytes(500)) for xid in range(500)))
    light.send(create(1, b"/l"), set_data(2, b"/l"), ping())
    assert not flooder.connection.is_reading
    assert light.connection.is_reading
    server.member.limiter.report()
    assert server.member.limiter.hits == {limit: 1}
    server.replica.commit()
    assert light.replies() == [(1, 0), (2, 0), (-2, 0)]


def burst(server, writer, name, count):
    writer.send(*(create(1, b"/%s%04d" % (name, number) + b"x" * 2000) for number in range(count)))
    server.replica.commit()


def test_a_burst_of_events_does_not_cut_off_a_client_that_reads():
    server = ServerHarness(**{"limits.queued_bytes_per_connection": 1 << 18})
    listener, writer = server.client(), server.client()
    listener.send(request(1, Op.ADD_WATCH, string(b"/"), i4(1)))
    narrow(listener)
    burst(server, writer, b"a", 500)
    burst(server, writer, b"b", 1)
    listener.transport.unblock()
    burst(server, writer, b"c", 500)
    while listener.connection.is_blocked and not listener.is_closed:
        listener.transport.unblock()
    assert len(listener.replies()) == 1 + 1001


def test_a_client_that_reads_too_slowly_is_still_cut_off():
    server = ServerHarness(**{"limits.queued_bytes_per_connection": 65536})
    listener, writer = server.client(), server.client()
    listener.send(request(1, Op.ADD_WATCH, string(b"/"), i4(1)))
    listener.transport.block()
    listener.transport.unblock()
    listener.transport.block()
    burst(server, writer, b"a", BURST_FACTOR * 40)
    assert server.member.limiter.hits == {"queued_bytes_per_connection": 1}


def test_refusals_inside_a_multi_are_counted_and_logged_a_few_times():
    server = ServerHarness(**{"limits.children_bytes": 1024})
    client = server.client()
    operation = Op.CREATE, string(b"/" + b"n" * 2000) + string(b"") + OPEN_ACL + i4(0)
    with capturedLogs() as events:
        for _ in range(20):
            client.send(request(1, Op.MULTI, multi(operation)))
            server.replica.commit()
            server.member.limiter.report()
    assert server.member.limiter.hits == {"children_bytes": 20}
    assert sum("limits.children_bytes" in formatEvent(event) for event in events) == LINES_PER_SUBJECT


def test_long_requests_keep_the_member_alive():
    server = ServerHarness()
    client = server.client()
    creates = [(Op.CREATE, string(b"/e") + string(b"") + OPEN_ACL + i4(3))] * 100
    reads = [(Op.GET_DATA, string(b"/") + b"\0")] * 100
    paths = [b"/%d" % number for number in range(100)]
    for frame in (
        request(1, Op.MULTI, multi(*creates)),
        request(2, Op.MULTI_READ, multi(*reads)),
        set_watches(*paths),
        close(3),
    ):
        server.replica.pulses = 0
        client.send(frame)
        if server.replica.collected:
            server.replica.commit()
        assert server.replica.pulses >= 100


def test_client_text_is_one_short_line():
    assert printable("a\nb\x1b[0m\u202e") == r"a\nb\x1b[0m\u202e"
    assert len(printable("\n" * 100_000)) == TEXT_CHARACTERS + 3


def test_a_head_request_is_not_logged():
    channel = DummyChannel()
    channel.written = lambda _size: None
    head = LimitedRequest(channel)
    head.method, head.uri, head.clientproto = b"HEAD", b"/chosen-by-the-client", b"HTTP/1.1"
    head.gotLength(None)
    resource = Resource()
    resource.render = lambda _request: b"a body"
    with capturedLogs() as events:
        head.render(resource)
    assert head.finished
    assert not events
