"""Finds a peer port that only this machine reaches, in a cluster that has members elsewhere."""

from __future__ import annotations

import socket

from znoded.common.addresses import Address, host_of, is_loopback, is_wildcard
from znoded.config import Config
from znoded.config.values import place_of


def loopback_warning(config: Config) -> str:
    """The warning with its remedy; empty if there is no cause. It blocks while names are resolved."""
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
    """The first address of a host that has only loopback addresses; otherwise empty."""
    try:
        addresses = [str(address[0]) for *_, address in socket.getaddrinfo(host, None)]
    except (OSError, UnicodeError):
        return ""
    return addresses[0] if all(map(is_loopback, addresses)) else ""
