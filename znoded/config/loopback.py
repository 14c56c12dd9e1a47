"""Detects a peer port that is bound to loopback although the cluster has members on other machines."""

from __future__ import annotations

import socket

from znoded.common.addresses import Address, host_of, is_loopback, is_wildcard
from znoded.config import Config
from znoded.config.values import bind_address


def loopback_warning(config: Config) -> str:
    """Return a warning if the peer port is on loopback but other members are remote, else "". Blocks on DNS."""
    bind = bind_address(config.peer_listen) if config.cluster.members else None
    if not (bind and bind.interface and (own := _loopback_address(bind.interface))):
        return ""
    others = (each.peer for number, each in config.cluster.members.items() if number != config.member)
    remote = next((peer for peer in others if not is_wildcard(peer) and not _loopback_address(host_of(peer))), None)
    if remote is None:
        return ""
    remedy = "give this member an address that the others reach"
    if not is_loopback(bind.interface):
        remedy = f"give {bind.interface} this machine's real address in /etc/hosts"
    return (
        f"the peer port is on the loopback address {Address(own, bind.port)}, which other machines, such as "
        f"{host_of(remote)}, cannot reach: {remedy}, or listen on every interface "
        f'(cluster.listen = "tcp:{bind.port}", or quorumListenOnAllIPs=true in a zoo.cfg), and restart'
    )


def _loopback_address(host: str) -> str:
    """Resolve `host`, and return its first address if all are loopback addresses, else an empty string."""
    try:
        addresses = [str(address[0]) for *_, address in socket.getaddrinfo(host, None)]
    except (OSError, UnicodeError):
        return ""
    return addresses[0] if all(map(is_loopback, addresses)) else ""
