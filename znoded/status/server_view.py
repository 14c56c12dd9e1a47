"""The server and its cluster as four-letter words, commands and metrics read them. Times are monotonic ms."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence, Sized
from dataclasses import dataclass
from typing import Any, Protocol

from znoded.config import Config
from znoded.metrics.histogram import Histogram
from znoded.metrics.metric import Metric
from znoded.status.stats import RequestStats
from znoded.tree.tree import Tree


@dataclass(frozen=True, slots=True)
class Peer:
    """One `server.N` line. `client` is HOST:PORT or empty. `is_synced` is known at the leader only."""

    number: int
    host: str
    peer_port: int
    election_port: int
    client: str
    is_voter: bool
    is_synced: bool = False


@dataclass(frozen=True, slots=True)
class Ensemble:
    """`own` is None at a member that was removed, `leader` while none is known. `text` is `/zookeeper/config`."""

    peers: Sequence[Peer]
    own: Peer | None
    leader: Peer | None
    text: str


class LiveView(Protocol):
    """What the words tell of the session of a connection."""

    @property
    def timeout_ms(self) -> int: ...
    @property
    def heard_ms(self) -> int:
        """When it was last heard, on the monotonic clock."""


class ConnectionView(Protocol):
    """What the words tell of a connection. `live` is None and `session_id` 0 until it has a session."""

    @property
    def host(self) -> str: ...
    @property
    def port(self) -> int: ...
    @property
    def session_id(self) -> int: ...
    @property
    def live(self) -> LiveView | None: ...
    @property
    def is_reading(self) -> bool:
        """Whether what it sends is read."""

    @property
    def is_blocked(self) -> bool:
        """Whether it does not read what it is sent."""

    @property
    def pending(self) -> Sized | None:
        """Its requests that are not answered yet."""

    @property
    def accepted_ms(self) -> int:
        """When it connected, on the monotonic clock."""

    @property
    def stats(self) -> RequestStats: ...
    @property
    def last_op(self) -> int: ...
    @property
    def last_xid(self) -> int:
        """Of its last ordinary request; negative before the first."""

    @property
    def last_zxid(self) -> int: ...


class SessionsView(Protocol):
    """What the words tell of the live sessions."""

    def __len__(self) -> int: ...
    def expiry_buckets(self) -> dict[int, list[int]]:
        """Deadline on the monotonic clock in ms to the ids of the sessions that end then."""


class ConnectionsView(Protocol):
    """The open connections of one process."""

    def __len__(self) -> int: ...
    def __iter__(self) -> Iterator[ConnectionView]: ...


class StateView(Protocol):
    """The data of a server."""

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
    """Whether a server may serve."""

    @property
    def serving(self) -> bool: ...
    @property
    def is_read_only(self) -> bool: ...
    @property
    def turns_clients_away(self) -> bool: ...


class ListenersView(Protocol):
    """The addresses of the client ports."""

    @property
    def plain_addresses(self) -> Sequence[Any]: ...
    @property
    def tls_addresses(self) -> Sequence[Any]: ...


class BackendView(Protocol):
    """A member's replica or a proxy's upstream."""

    @property
    def mode(self) -> str:
        """`standalone`, `leader`, `follower` or `observer`. A proxy says `observer`."""

    @property
    def is_proxy(self) -> bool:
        """Whether it is a proxy, which has no data directory, no member number and no ensemble."""

    @property
    def reaches_leader(self) -> bool:
        """Whether it is standalone, leads, or keeps up with a leader."""

    @property
    def is_syncing(self) -> bool:
        """Whether it is a member that has yet to catch up with a leader that it has met, or to get its vote."""

    def why_not_serving(self) -> str:
        """The cause, while it does not serve."""

    @property
    def outstanding(self) -> int:
        """Writes received and not answered yet."""

    @property
    def proposal_sizes(self) -> tuple[int, int, int] | None:
        """Bytes of the last, the smallest and the largest command; None unless it leads an ensemble."""

    @property
    def last_checkpoint(self) -> tuple[int, int] | None:
        """The zxid of the last checkpoint that this process wrote, and when, in seconds since 1970."""

    @property
    def directories(self) -> tuple[str, str]:
        """Where the checkpoint and the log are."""

    def directory_bytes(self) -> tuple[int, int]:
        """Sizes on disk of the checkpoint and of the log."""

    def ensemble(self) -> Ensemble | None:
        """None for a standalone server or a proxy; only while the server is serving."""

    def overview(self) -> dict[str, object]:
        """What the web page shows of it."""

    def proxies(self) -> list[dict[str, object]]:
        """The proxies that it knows of, as `/proxies` lists them."""

    def histograms(self) -> dict[str, Histogram]:
        """Those that the web page draws; only while the server is serving."""

    def metrics(self) -> Iterable[Metric]:
        """Only while the server is serving."""
