"""The bytes of requests and responses."""

import pytest

from tests.client.testbed import Member
from znoded.client.http import Exchange, Lines, ProtocolError

OK = b"HTTP/1.1 200 OK\r\n"


def sent():
    exchange = Exchange("host:1", None)
    exchange.request("GET", "/", b"")
    return exchange


@pytest.mark.parametrize(("host", "header"), [("zk.example", b"zk.example:2380"), ("::1", b"[::1]:2380")])
def test_a_request_names_its_member_in_the_host_header(world, host, header):
    world.members[host] = Member(host, multiplexes=False)
    world.answer("get", (200, {}), [host])
    world.result(world.new_client([host]).call("get", {}))
    assert [b"Host: " + header in request.head.split(b"\r\n") for request in world.log] == [True, True]


def test_a_response_may_arrive_byte_by_byte():
    for response, is_reusable in [
        (OK + b"Content-Length: 3\r\n\r\nabc", True),
        (b"HTTP/1.1 103 Early Hints\r\n\r\n" + OK + b"Content-Length: 3\r\n\r\nabc", True),
        (OK + b"Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n", True),
        (OK + b"Connection: close\r\nContent-Length: 3\r\n\r\nabc", False),
    ]:
        exchange, body = sent(), b""
        for byte in response:
            assert (exchange.is_done, exchange.next()) == (False, False)
            body += b"".join(exchange.receive(bytes([byte])))
        assert (exchange.status, exchange.is_done, body, exchange.next()) == (200, True, b"abc", is_reusable)


def test_a_response_that_is_cut_short_endless_or_no_http_is_an_error():
    long_header = [OK + b"Cookie: " + b"x" * 60_000, b"x" * 6000]
    for *accepted, last in ([b""], [OK + b"Content-Length: 3\r\n\r\nab", b""], [b"imok\r\n\r\n"], long_header):
        exchange = sent()
        for data in accepted:
            list(exchange.receive(data))
        with pytest.raises(ProtocolError):
            list(exchange.receive(last))


def test_lines_may_arrive_in_pieces_of_any_size():
    data = '{"a": "ü"}\n\n{"b": 2}\n{"c"'.encode()
    for size in range(1, len(data) + 1):
        lines = Lines()
        read = [line for start in range(0, len(data), size) for line in lines.feed(data[start : start + size])]
        assert read == [{"a": "ü"}, {"b": 2}]
