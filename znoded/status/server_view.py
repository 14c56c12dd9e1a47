"""The read-only interfaces through which status reports see a server and its cluster. Times are monotonic ms."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence, Sized
from dataclasses import dataclass
from typing import Any, Protocol

from znoded.common.metrics.histogram import Histogram
from znoded.common.metrics.metric import Metric
from znoded.config import Config
from znoded.status.rows import Overview, ProxyRow
from znoded.status.stats import RequestStats
from znoded.tree.tree import Tree


@dataclass(frozen=True, slots=True)
class Peer:
    """A member, as in a `server.N` line. `client` is HOST:PORT or empty. Only the leader knows `is_synced`."""

    number: int
    host: str
    peer_port: int
    election_port: int
    client: str
    is_voter: bool
    is_synced: bool = False


@dataclass(frozen=True, slots=True)
class Ensemble:
    """The cluster's membership as this member knows it. `text` is the content of `/zookeeper/config`.

    `own` is this member, or None if it was removed. `leader` is None while no leader is known.
    """

    peers: Sequence[Peer]
    own: Peer | None
    leader: Peer | None
    text: str


class LiveView(Protocol):
    """A read-only view of an open session's last contact with its client."""

    @property
    def contact_ms(self) -> int:
        """The time of the last contact with the client, on the monotonic clock."""


class ConnectionView(Protocol):
    """A read-only view of a client connection. `live` is None before the handshake and in read-only mode."""

    @property
    def host(self) -> str: ...
    @property
    def port(self) -> int: ...
    @property
    def session_id(self) -> int: ...
    @property
    def live(self) -> LiveView | None: ...
    @property
    def timeout_ms(self) -> int: ...
    @property
    def is_reading(self) -> bool:
        """Whether the server is reading from the connection, and has not paused it."""

    @property
    def is_blocked(self) -> bool:
        """Whether output is backed up because the client is not reading it."""

    @property
    def pending(self) -> Sized | None:
        """The connection's unanswered requests."""

    @property
    def accepted_ms(self) -> int:
        """The time at which the connection was accepted, on the monotonic clock."""

    @property
    def stats(self) -> RequestStats: ...
    @property
    def last_op(self) -> int: ...
    @property
    def last_xid(self) -> int:
        """The last xid that is not reserved, as a ping's is. It is negative only before the handshake."""

    @property
    def last_zxid(self) -> int: ...


class SessionsView(Protocol):
    """A read-only view of the live sessions."""

    def __len__(self) -> int: ...
    def expiry_buckets(self) -> dict[int, list[int]]:
        """Return the session ids grouped by their expiry deadline, in monotonic ms."""


class ConnectionsView(Protocol):
    """The open connections of one process."""

    def __len__(self) -> int: ...
    def __iter__(self) -> Iterator[ConnectionView]: ...


class StateView(Protocol):
    """A read-only view of a server's configuration, tree, sessions and clock."""

    @property
    def config(self) -> Config: ...
    @property
    def cell_name(self) -> str: ...
    @property
    def tree(self) -> Tree: ...
    @property
    def sessions(self) -> SessionsView: ...
    def monotonic_ms(self) -> int: ...


class AvailabilityView(Protocol):
    """The flags that say whether a server currently serves clients."""

    @property
    def serving(self) -> bool: ...
    @property
    def is_read_only(self) -> bool: ...
    @property
    def rejects_clients(self) -> bool: ...


class ListenersView(Protocol):
    """The addresses of the client ports."""

    @property
    def plain_addresses(self) -> Sequence[Any]: ...
    @property
    def tls_addresses(self) -> Sequence[Any]: ...


class BackendView(Protocol):
    """A read-only view of a server's back end: a member's Raft replica, or a proxy's link to its upstream."""

    @property
    def mode(self) -> str:
        """The server's role: `standalone`, `leader`, `follower` or `observer`. A proxy reports `observer`."""

    @property
    def is_proxy(self) -> bool:
        """Whether the server is a proxy, which has no data directory, no member number and no ensemble."""

    @property
    def reaches_leader(self) -> bool:
        """Whether the server is standalone, is the leader, or keeps up with a leader."""

    @property
    def is_syncing(self) -> bool:
        """Whether this member has found a leader, but has yet to catch up with it or to become a voter."""

    def why_not_serving(self) -> str:
        """Return the reason why the server is not serving. Call this only in that state."""

    @property
    def outstanding(self) -> int:
        """The number of writes received and not yet answered."""

    @property
    def proposal_sizes(self) -> tuple[int, int, int] | None:
        """The (last, smallest, largest) size in bytes of the applied commands; None if standalone or not leader."""

    @property
    def last_checkpoint(self) -> tuple[int, int] | None:
        """The (zxid, Unix time in seconds) of the last checkpoint that this process wrote, if any."""

    @property
    def directories(self) -> tuple[str, str]:
        """The paths of the checkpoint directory and of the log directory."""

    def directory_bytes(self) -> tuple[int, int]:
        """Return the sizes on disk of the checkpoint and of the log."""

    def ensemble(self) -> Ensemble | None:
        """Return the membership, or None for a standalone server or a proxy. Call this only while serving."""

    def overview(self) -> Overview:
        """Return a JSON summary of the back end's state for the web page."""

    def proxies(self) -> list[ProxyRow]:
        """Return the proxies known to this server, as `/proxies` lists them."""

    def histograms(self) -> dict[str, Histogram]:
        """Return the latency histograms that the web page draws, by name. Call this only while serving."""

    def metrics(self) -> Iterable[Metric]:
        """Return the metrics of the Raft replica or a proxy's upstream link. Call this only while serving."""
