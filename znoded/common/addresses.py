"""Parses, formats and compares HOST:PORT addresses, and builds Twisted endpoint strings."""

from __future__ import annotations

import ipaddress
import re
from typing import NamedTuple

#: The wildcard hosts. A server can listen on them, but they do not tell a client where to connect.
WILDCARD_HOSTS = ("0.0.0.0", "[::]")
MAX_HOST_CHARACTERS = 255
MAX_PORT = 65_535

_LABEL = r"[0-9A-Za-z_](?:[0-9A-Za-z_-]{0,61}[0-9A-Za-z_])?"
#: The pattern for the host before `:PORT`: a DNS name, or an IPv6 address in brackets. Underscores are allowed, because
#: Docker Compose and Swarm put them into names.
HOST = rf"(?:(?=.{{1,{MAX_HOST_CHARACTERS}}}:){_LABEL}(?:\.{_LABEL}){{0,126}}\.?|\[[0-9A-Fa-f:.]{{2,45}}\])"


class Address(NamedTuple):
    """A (host, port) pair for `socket`. An IPv6 host is stored without brackets; `str` adds them."""

    host: str
    port: int

    @classmethod
    def parse(cls, text: str) -> Address:
        """Parse HOST:PORT, without validating the host. Raises ValueError if the port is not a number."""
        host, _, port = text.rpartition(":")
        return cls(host.strip("[]"), int(port))

    def __str__(self) -> str:
        return f"{bracketed(self.host)}:{self.port}"


def bracketed(host: str) -> str:
    """Put brackets around an IPv6 address; return any other host unchanged."""
    return f"[{host}]" if ":" in host else host


def host_of(address: str) -> str:
    """Return the host of HOST:PORT, without brackets. Text with no host, such as a socket path, is returned as is."""
    return address.rpartition(":")[0].strip("[]") or address


def with_port(address: str, port: int) -> str:
    """Replace the port of HOST:PORT. The host keeps its exact spelling, since the result may be stored."""
    return f"{address.rpartition(':')[0]}:{port}"


def is_wildcard(address: str) -> bool:
    """Return whether the host of HOST:PORT is `0.0.0.0` or `[::]`."""
    return address.rpartition(":")[0] in WILDCARD_HOSTS


def dial_address(address: str, peer: str) -> str:
    """Return a member's `address` for clients, with a wildcard host replaced by the host of its `peer` address."""
    return with_port(peer, Address.parse(address).port) if is_wildcard(address) else address


def listens_at(own: str, address: str) -> bool:
    """Return whether a member's configured address, `own`, matches `address`. A wildcard host matches any host."""
    if is_wildcard(own):
        return own.rpartition(":")[2] == address.rpartition(":")[2]
    return own.lower() == address.lower()


def listener_key(address: str, peer: str) -> str:
    """Return a key for detecting duplicate listeners in a cluster. `peer` is the listening member's peer address.

    Every machine has its own wildcard and loopback addresses, so those are replaced by the member's host.
    """
    address, peer = address.lower(), peer.lower()
    host, port = Address.parse(address)
    is_local = is_wildcard(address) or (is_loopback(host) and not is_loopback(host_of(peer)))
    return with_port(peer if is_local else address, port)


def is_loopback(host: str) -> bool:
    """Return whether `host` is `localhost` or a loopback IP address."""
    return host == "localhost" or (is_ip_address(host) and ipaddress.ip_address(host.strip("[]")).is_loopback)


def endpoint_at(port: str, interface: str = "") -> str:
    """Return the Twisted endpoint string to listen on `interface`, or on all. An IPv6 address may have brackets."""
    address = interface.strip("[]")
    kind = "tcp6" if ":" in address else "tcp"
    return f"{kind}:{port}" + (":interface=" + address.replace(":", r"\:") if address else "")


def is_port(text: str) -> bool:
    """Return whether `text` is a valid port to listen on. That includes 0, which means any free port."""
    return re.fullmatch("[0-9]{1,5}", text) is not None and int(text) <= MAX_PORT


def is_ip_address(host: str) -> bool:
    """Return whether `host` is a literal IP address, with or without brackets, rather than a DNS name."""
    try:
        ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        return False
    return True
