"""Parses the header of HAProxy's PROXY protocol, versions 1 and 2.

Twisted's parsers are unsuitable: they reject `PROXY UNKNOWN` and a version 2 header that arrives in parts, and they
accept any text as an address.
"""

from __future__ import annotations

import socket
import struct
from typing import NamedTuple

V1_SIGNATURE = b"PROXY "
V2_SIGNATURE = b"\r\n\r\n\0\r\nQUIT\n"
#: The specification's limit, including CR LF.
MAX_V1_BYTES = 107
#: The format allows 64 KiB. Balancers that add TLS details or endpoint ids send a few hundred bytes.
MAX_V2_BYTES = 4096

_V1_FAMILIES = {b"TCP4": socket.AF_INET, b"TCP6": socket.AF_INET6}
#: Version and command, family and transport, and the length of the rest.
_V2_HEAD = struct.Struct(">12xBBH")
_V2_LOCAL, _V2_PROXY = 0x20, 0x21
#: TCP over IPv4 and IPv6: the source address and port, without the destination's.
_V2_SOURCES = {0x11: (socket.AF_INET, struct.Struct(">4s4xH2x")), 0x21: (socket.AF_INET6, struct.Struct(">16s16xH2x"))}
#: Unspecified, UDP and Unix sockets, which name no TCP client.
_V2_OTHERS = (0x00, 0x12, 0x22, 0x31, 0x32)
_IPV4_MAPPED = bytes(10) + b"\xff\xff"


class InvalidHeader(ValueError):
    """The PROXY header is malformed. The message says why."""


class Header(NamedTuple):
    """A parsed PROXY header. `client` is (host, port), or None for an unknown client or the balancer itself."""

    size_bytes: int
    client: tuple[str, int] | None


def may_be_header(data: bytes) -> bool:
    """Return whether `data`, however short, could be the start of a PROXY header."""
    return any(signature.startswith(data[: len(signature)]) for signature in (V1_SIGNATURE, V2_SIGNATURE))


def parse_header(data: bytes) -> Header | None:
    """Parse the header in `data`, which must satisfy `may_be_header`; None if incomplete. Raises InvalidHeader."""
    return _version_1(data) if data.startswith(b"P") else _version_2(data)


def _version_1(data: bytes) -> Header | None:
    size_bytes = data.find(b"\n", 0, MAX_V1_BYTES) + 1
    if not size_bytes:
        if len(data) >= MAX_V1_BYTES:
            raise InvalidHeader(f"its line is longer than {MAX_V1_BYTES} bytes")
        return None
    if not data.endswith(b"\r\n", 0, size_bytes):
        raise InvalidHeader("its line does not end with CR LF")
    line = data[: size_bytes - 2]
    _, kind, *fields = line.split(b" ")
    if kind == b"UNKNOWN":
        return Header(size_bytes, None)
    try:
        family = _V1_FAMILIES[kind]
        source, destination, source_port, destination_port = fields
        socket.inet_pton(family, destination.decode())
        _port(destination_port)
        return Header(size_bytes, (_host(family, socket.inet_pton(family, source.decode())), _port(source_port)))
    except (KeyError, ValueError, OSError):
        expected = "TCP4 or TCP6, two addresses of that kind and two ports"
        raise InvalidHeader(f'expected {expected}, but got "{line.decode("latin-1")}"') from None


def _port(digits: bytes) -> int:
    if not digits.isdigit() or int(digits) > 0xFFFF:
        raise ValueError
    return int(digits)


def _version_2(data: bytes) -> Header | None:
    if len(data) < _V2_HEAD.size:
        return None
    command, kind, length = _V2_HEAD.unpack_from(data)
    size_bytes = _V2_HEAD.size + length
    if command not in (_V2_LOCAL, _V2_PROXY):
        raise InvalidHeader(f"unknown version or command {command:#04x}")
    if size_bytes > MAX_V2_BYTES:
        raise InvalidHeader(f"it has {size_bytes} bytes, and the limit is {MAX_V2_BYTES}")
    if len(data) < size_bytes:
        return None
    if command == _V2_LOCAL or kind in _V2_OTHERS:
        return Header(size_bytes, None)
    if kind not in _V2_SOURCES:
        raise InvalidHeader(f"unknown address family or transport {kind:#04x}")
    family, source = _V2_SOURCES[kind]
    if length < source.size:
        raise InvalidHeader(f"its addresses have {length} bytes instead of {source.size}")
    address, port = source.unpack_from(data, _V2_HEAD.size)
    return Header(size_bytes, (_host(family, address), port))


def _host(family: int, address: bytes) -> str:
    """Format a packed IP address. An IPv4-mapped address from a dual-stack balancer becomes IPv4, as ACLs expect."""
    if address.startswith(_IPV4_MAPPED):
        return socket.inet_ntoa(address[len(_IPV4_MAPPED) :])
    return socket.inet_ntop(family, address)
