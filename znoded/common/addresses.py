"""Addresses as HOST:PORT: parsing and printing, which hosts they may name, and where to listen for one."""

from __future__ import annotations

import ipaddress
import re
from typing import NamedTuple

#: Hosts that stand for all interfaces of a machine, and tell nobody where it is.
EVERY_INTERFACE = ("0.0.0.0", "[::]")
HOST_CHARACTERS_MOST = 255
PORT_MOST = 65_535

_LABEL = r"[0-9A-Za-z_](?:[0-9A-Za-z_-]{0,61}[0-9A-Za-z_])?"
#: What a host in front of `:PORT` matches: a DNS name, or an IPv6 address in brackets. Docker Compose and Swarm put
#: underscores into names.
HOST = rf"(?:(?=.{{1,{HOST_CHARACTERS_MOST}}}:){_LABEL}(?:\.{_LABEL}){{0,126}}\.?|\[[0-9A-Fa-f:.]{{2,45}}\])"


class Address(NamedTuple):
    """A host and a port, as `socket` takes them. An IPv6 host has brackets only in the text, which `str` gives."""

    host: str
    port: int

    @classmethod
    def parse(cls, text: str) -> Address:
        """Raises ValueError if the port is no number. The host is not checked."""
        host, _, port = text.rpartition(":")
        return cls(host.strip("[]"), int(port))

    def __str__(self) -> str:
        return f"{bracketed(self.host)}:{self.port}"


def bracketed(host: str) -> str:
    """A host as it stands in front of `:PORT`."""
    return f"[{host}]" if ":" in host else host


def host_of(address: str) -> str:
    """The host of a HOST:PORT text, without brackets. Text without a host, such as a socket's path, stays as it is."""
    return address.rpartition(":")[0].strip("[]") or address


def with_port(address: str, port: int) -> str:
    """A HOST:PORT text with another port. The host stays as it was written, for text that is stored."""
    return f"{address.rpartition(':')[0]}:{port}"


def is_wildcard(address: str) -> bool:
    """Whether the host of a HOST:PORT text stands for every interface."""
    return address.rpartition(":")[0] in EVERY_INTERFACE


def dialled(address: str, peer: str) -> str:
    """Where clients connect for an address of the member at `peer`, whose host replaces a wildcard."""
    return with_port(peer, Address.parse(address).port) if is_wildcard(address) else address


def listens_at(own: str, address: str) -> bool:
    """Whether a member whose line says `own` is the one at `address`. With a wildcard host, the port decides."""
    if is_wildcard(own):
        return own.rpartition(":")[2] == address.rpartition(":")[2]
    return own.lower() == address.lower()


def listener_key(address: str, peer: str) -> str:
    """What identifies the listener at `address` of the member at `peer`: no two in a cluster can have the same.

    Every machine has a wildcard and a loopback address of its own, so these count as the member's host.
    """
    address, peer = address.lower(), peer.lower()
    host, port = Address.parse(address)
    is_local = is_wildcard(address) or (is_loopback(host) and not is_loopback(host_of(peer)))
    return with_port(peer if is_local else address, port)


def is_loopback(host: str) -> bool:
    """Whether only this machine reaches a host."""
    return host == "localhost" or (is_ip_address(host) and ipaddress.ip_address(host.strip("[]")).is_loopback)


def endpoint_at(port: str, interface: str = "") -> str:
    """The endpoint string of a port on an interface, else on all. An IPv6 address may stand in brackets."""
    address = interface.strip("[]")
    kind = "tcp6" if ":" in address else "tcp"
    return f"{kind}:{port}" + (":interface=" + address.replace(":", r"\:") if address else "")


def is_port(text: str) -> bool:
    """Whether this is a port to listen on, of which 0 is any that is free."""
    return re.fullmatch("[0-9]{1,5}", text) is not None and int(text) <= PORT_MOST


def is_ip_address(host: str) -> bool:
    """Whether a host is no name, which might lead to no interface of this machine."""
    try:
        ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        return False
    return True
