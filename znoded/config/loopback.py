"""Detects a peer port that is bound to loopback although the cluster has members on other machines."""

from __future__ import annotations

import socket

from znoded.common.addresses import Address, host_of, is_loopback, is_wildcard
from znoded.config import Config
from znoded.config.values import place_of


def loopback_warning(config: Config) -> str:
    """Return a warning if the peer port is on loopback but other members are remote, else "". Blocks on DNS."""
    place = place_of(config.peer_listen) if config.cell.members else None
    if not (place and place.interface and (own := _loopback_address(place.interface))):
        return ""
    others = (each.peer for number, each in config.cell.members.items() if number != config.member)
    remote = next((peer for peer in others if not is_wildcard(peer) and not _loopback_address(host_of(peer))), None)
    if remote is None:
        return ""
    remedy = "give this member an address that the others reach"
    if not is_loopback(place.interface):
        remedy = f"give {place.interface} this machine's real address in /etc/hosts"
    return (
        f"the peer port is on the loopback address {Address(own, place.port)}, which other machines, such as "
        f"{host_of(remote)}, cannot reach: {remedy}, or listen on every interface "
        f'(cluster.listen = "tcp:{place.port}", or quorumListenOnAllIPs=true in a zoo.cfg), and restart'
    )


def _loopback_address(host: str) -> str:
    """Resolve `host`, and return its first address if all are loopback addresses, else an empty string."""
    try:
        addresses = [str(address[0]) for *_, address in socket.getaddrinfo(host, None)]
    except (OSError, UnicodeError):
        return ""
    return addresses[0] if all(map(is_loopback, addresses)) else ""
