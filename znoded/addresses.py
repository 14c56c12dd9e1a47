"""Which hosts an address may name, in the configuration and in the lines of a cell, and where one listens for it."""

from __future__ import annotations

import ipaddress
import re

#: Hosts that stand for all interfaces of a machine, and tell nobody where it is.
EVERY_INTERFACE = ("0.0.0.0", "[::]")
HOST_CHARACTERS_MOST = 255
PORT_MOST = 65_535

_LABEL = r"[0-9A-Za-z_](?:[0-9A-Za-z_-]{0,61}[0-9A-Za-z_])?"
#: What a host in front of `:PORT` matches: a DNS name, or an IPv6 address in brackets. Docker Compose and Swarm put
#: underscores into names.
HOST = rf"(?:(?=.{{1,{HOST_CHARACTERS_MOST}}}:){_LABEL}(?:\.{_LABEL}){{0,126}}\.?|\[[0-9A-Fa-f:.]{{2,45}}\])"


def split_address(address: str) -> tuple[str, int]:
    """Host (an IPv6 one in brackets) and port of a HOST:PORT text that was checked before."""
    host, _, port = address.rpartition(":")
    return host, int(port)


def is_wildcard(address: str) -> bool:
    """Whether the host of a HOST:PORT text stands for every interface."""
    return address.rpartition(":")[0] in EVERY_INTERFACE


def listener_key(address: str, peer: str) -> str:
    """What identifies the listener at `address` of the member at `peer`: no two in a cluster can have the same.

    Every machine has a wildcard and a loopback address of its own, so these count as the member's host.
    """
    host, port = split_address(address.lower())
    peer_host, _ = split_address(peer.lower())
    is_local = host in EVERY_INTERFACE or (is_loopback(host) and not is_loopback(peer_host))
    return f"{peer_host if is_local else host}:{port}"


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
