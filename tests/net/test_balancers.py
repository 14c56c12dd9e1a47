"""The PROXY protocol: which headers are believed, and what happens to the others."""

from __future__ import annotations

import socket
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.address import IPv4Address, IPv6Address, UNIXAddress
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent

from tests.server.harness import Transport
from znoded.net.balancers import MIN_WAITING, Balancers
from znoded.net.proxy_header import V2_SIGNATURE, InvalidHeader, may_be_header, parse_header

BALANCER = ("192.0.2.1", 40_000)


def v2(command: int, kind: int, body: bytes = b"") -> bytes:
    return V2_SIGNATURE + struct.pack(">BBH", command, kind, len(body)) + body


def v2_tcp(host: str, port: int = 5000, extra: bytes = b"") -> bytes:
    family, kind = (socket.AF_INET6, 0x21) if ":" in host else (socket.AF_INET, 0x11)
    source = socket.inet_pton(family, host)
    return v2(0x21, kind, source + bytes(len(source)) + struct.pack(">HH", port, 2181) + extra)


class Recorder(Protocol):
    received = b""

    def connectionMade(self):
        peer = self.transport.getPeer()
        self.peer = (getattr(peer, "host", None), getattr(peer, "port", None))

    def dataReceived(self, data):
        self.received += data


class Listener:
    def __init__(self, capacity=1000):
        self.clock = Clock()
        networks = ["192.0.2.0/28", "2001:db8:1::7"]
        balancers = Balancers(self.clock, "the.key", networks, 10_000, lambda: capacity, lambda word: word == b"ruok")
        self.factory = balancers.in_front_of(Factory.forProtocol(Recorder))

    def connect(self, *pieces, peer=None):
        transport = Transport(peerAddress=peer or IPv4Address("TCP", *BALANCER))
        transport.protocol = self.factory.buildProtocol(None)
        transport.protocol.makeConnection(transport)
        for piece in pieces:
            transport.protocol.dataReceived(piece)
        return transport


VALID = {
    "v1 IPv4": (b"PROXY TCP4 198.51.100.7 192.0.2.9 5000 2181\r\n", ("198.51.100.7", 5000)),
    "v1 IPv6": (b"PROXY TCP6 2001:DB8:0::1 ::1 65535 2181\r\n", ("2001:db8::1", 65535)),
    "v1 mapped": (b"PROXY TCP6 ::ffff:198.51.100.7 ::1 5000 2181\r\n", ("198.51.100.7", 5000)),
    "v1 unknown": (b"PROXY UNKNOWN\r\n", BALANCER),
    "v1 longest": (b"PROXY UNKNOWN " + (b"ffff:" * 7 + b"ffff ") * 2 + b"65535 65535\r\n", BALANCER),
    "v2 IPv4": (v2_tcp("198.51.100.7"), ("198.51.100.7", 5000)),
    "v2 IPv6": (v2_tcp("2001:db8::1"), ("2001:db8::1", 5000)),
    "v2 mapped": (v2_tcp("::ffff:198.51.100.7"), ("198.51.100.7", 5000)),
    "v2 with TLVs": (v2_tcp("198.51.100.7", extra=b"\x04\x00\x3e" + bytes(62)), ("198.51.100.7", 5000)),
    "v2 local": (v2(0x20, 0), BALANCER),
    "v2 local with addresses": (v2(0x20, 0x11, bytes(12)), BALANCER),
    "v2 unspecified": (v2(0x21, 0), BALANCER),
    "v2 unix": (v2(0x21, 0x31, bytes(216)), BALANCER),
}
INVALID = {
    "none": (b"\0\0\0\x2d", "no PROXY header, which is required because its address is in the.key"),
    "tls": (b"\x16\x03\x01\x02", "no PROXY header"),
    "v1 endless": (b"PROXY " + b"x" * 101, "longer than 107 bytes"),
    "v1 too long": (b"PROXY UNKNOWN " + b"x" * 92 + b"\r\n", "longer than 107 bytes"),
    "v1 bare LF": (b"PROXY UNKNOWN\n", "CR LF"),
    "v1 empty": (b"PROXY \r\n", "expected TCP4"),
    "v1 name": (b"PROXY TCP4 example.org 192.0.2.9 1 2\r\n", "example.org"),
    "v1 family": (b"PROXY TCP4 ::1 ::1 1 2\r\n", "expected TCP4"),
    "v1 port": (b"PROXY TCP4 192.0.2.8 192.0.2.9 65536 2\r\n", "expected TCP4"),
    "v1 sign": (b"PROXY TCP4 192.0.2.8 192.0.2.9 1 -2\r\n", "expected TCP4"),
    "v1 short": (b"PROXY TCP4 192.0.2.8 192.0.2.9 1\r\n", "expected TCP4"),
    "v1 binary": (b"PROXY TCP4 \xff\0 192.0.2.9 1 2\r\n", r"\xff\x00"),
    "v2 version": (v2(0x31, 0), "version or command 0x31"),
    "v2 family": (v2(0x21, 0x41), "family or transport 0x41"),
    "v2 short": (v2(0x21, 0x21, bytes(12)), "12 bytes instead of 36"),
    "v2 too long": (v2(0x21, 0x11, bytes(5000))[:16], "5016 bytes"),
}


@pytest.mark.parametrize("name", VALID)
def test_a_header_gives_the_address_however_it_is_split(name):
    header, client = VALID[name]
    data = header + b"request"
    listener = Listener()
    splits = [[data[:at], data[at:]] for at in range(1, len(data))]
    for pieces in [[data], [bytes([each]) for each in data], *splits]:
        protocol = listener.connect(*pieces).protocol
        assert (protocol.peer, protocol.received) == (client, b"request")
    assert not listener.clock.calls


@pytest.mark.parametrize("name", INVALID)
def test_a_bad_header_is_logged_once_and_closes(name):
    data, reason = INVALID[name]
    with capturedLogs() as logs:
        transport = Listener().connect(data, VALID["v1 IPv4"][0])
        transport.protocol.connectionLost()
    assert transport.aborted
    assert not isinstance(transport.protocol, Recorder)
    (line,) = map(formatEvent, logs)
    assert line.startswith("closed 192.0.2.1:40000: ")
    assert reason in line


@given(st.sampled_from([header for header, _ in VALID.values()]), st.integers(0, 60), st.binary(max_size=6))
def test_a_damaged_header_raises_nothing_else(header, at, noise):
    data = header[:at] + noise + header[at + 1 :]
    try:
        parsed = parse_header(data) if may_be_header(data) else None
    except InvalidHeader:
        return
    assert parsed is None or parsed.size_bytes <= len(data)


@pytest.mark.parametrize(
    "peer", [IPv4Address("TCP", "192.0.2.16", 1), IPv6Address("TCP", "fe80::7%eth0", 1), UNIXAddress(b"")], ids=repr
)
def test_nobody_else_is_believed(peer):
    header = VALID["v1 IPv4"][0]
    protocol = Listener().connect(header, peer=peer).protocol
    assert (protocol.peer[0], protocol.received) == (getattr(peer, "host", None), header)


@pytest.mark.parametrize("host", ["::ffff:192.0.2.1", "2001:db8:1::7"])
def test_a_balancer_may_come_by_ipv6(host):
    transport = Listener().connect(v2_tcp("198.51.100.7"), peer=IPv6Address("TCP", host, 1))
    assert transport.protocol.peer[0] == "198.51.100.7"


def test_a_second_header_is_the_clients_own_data():
    protocol = Listener().connect(v2_tcp("198.51.100.7") + v2_tcp("10.0.0.1")).protocol
    assert (protocol.peer[0], protocol.received) == ("198.51.100.7", v2_tcp("10.0.0.1"))


def test_health_checks_need_no_header_and_are_not_logged():
    listener = Listener()
    with capturedLogs() as logs:
        protocol = listener.connect(b"ru", b"ok\n").protocol
        listener.connect().protocol.connectionLost()
    assert (protocol.peer, protocol.received) == (BALANCER, b"ruok\n")
    assert not logs
    assert not listener.clock.calls


def test_a_header_that_is_slow_or_cut_off_is_logged():
    listener = Listener()
    with capturedLogs() as logs:
        listener.connect(b"PROXY TCP4").protocol.connectionLost()
        slow = listener.connect(b"PROXY")
        listener.clock.advance(9)
        slow.protocol.dataReceived(b" TCP4")
        assert not slow.aborted
        listener.clock.advance(1)
    assert slow.aborted
    cut_off, late = map(formatEvent, logs)
    assert "ended within its PROXY header" in cut_off
    assert "no complete PROXY header within 10000 ms" in late


def test_silent_connections_are_limited_and_do_not_flood_the_log():
    listener = Listener(capacity=0)
    with capturedLogs() as logs:
        silent = [listener.connect() for _ in range(MIN_WAITING + 100)]
    assert [each.aborted for each in silent] == [True] * 100 + [False] * MIN_WAITING
    assert len(logs) == 6
