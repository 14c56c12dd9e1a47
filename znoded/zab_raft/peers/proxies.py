"""Proxies at the peer port. They pass the same handshake as members, but no frame of theirs reaches Raft."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, NamedTuple, Protocol, SupportsBytes

from znoded.zab_raft.peers.connection import PeerConnection

if TYPE_CHECKING:
    from znoded.zab_raft.peers.acceptor import Incoming


class Proxies(Protocol):
    """Who takes over the connections of proxies."""

    def accepted(self, connection: Incoming) -> None:
        """The handshake is done; the connection has to be opened at once."""

    def gone(self, connection: PeerConnection) -> None:
        """The connection is closed."""


class ProxyDoor(NamedTuple):
    """A proxy proves `secret`. Where peers are pinned, its certificate names one of `hosts`, or a member's host."""

    proxies: Proxies
    secret: SupportsBytes
    hosts: Collection[str] = ()
