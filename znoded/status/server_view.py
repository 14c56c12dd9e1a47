"""What the words, commands and metrics ask of a server. Times are milliseconds of the monotonic clock."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sized
from typing import Any, Protocol

from znoded.config import Config
from znoded.net.histogram import Histogram
from znoded.status.ensemble import Ensemble
from znoded.status.figures import Figure
from znoded.status.stats import RequestStats
from znoded.watches.table import Watches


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


#: The mode of a member that is cut off from the others.
READ_ONLY = "read-only"


class ServerView(Protocol):
    """What the words tell of the server."""

    @property
    def config(self) -> Config: ...
    @property
    def serving(self) -> bool:
        """Whether it has started and is not stopping, with a quorum or without."""

    @property
    def has_leader(self) -> bool:
        """Whether it leads or keeps up with a leader, so that reads and writes get somewhere."""

    @property
    def mode(self) -> str:
        """`standalone`, `leader`, `follower`, `observer` or `read-only`. A proxy says `observer`."""

    @property
    def is_proxy(self) -> bool:
        """Whether it is a proxy, which has no data directory, no member number and no ensemble."""

    @property
    def zxid(self) -> int:
        """That of the last change applied."""

    @property
    def client_port(self) -> int:
        """The first port that is listened on without TLS, -1 if there is none."""

    @property
    def secure_client_port(self) -> int:
        """The first port that is listened on with TLS, -1 if there is none."""

    @property
    def uptime_ms(self) -> int: ...
    @property
    def stats(self) -> RequestStats: ...
    @property
    def outstanding(self) -> int:
        """Requests received and not answered yet."""

    @property
    def node_count(self) -> int: ...
    @property
    def proposal_sizes(self) -> tuple[int, int, int] | None:
        """Bytes of the last, the smallest and the largest command; None unless it leads an ensemble."""

    @property
    def last_checkpoint(self) -> tuple[int, int] | None:
        """The zxid of the last checkpoint that this process wrote, and when, in seconds since 1970."""

    @property
    def directories(self) -> tuple[str, str]:
        """Where the checkpoint and the log are."""

    @property
    def sessions(self) -> SessionsView: ...
    @property
    def watches(self) -> Watches[Any]:
        """Each watcher is a ConnectionView."""

    def monotonic_ms(self) -> int: ...
    def connections(self) -> Collection[ConnectionView]: ...
    def ephemerals(self) -> Iterable[tuple[int, Collection[bytes]]]:
        """The id of each session that has ephemeral nodes, with their paths."""

    def is_public(self, path: bytes) -> bool:
        """Whether a path may be named to somebody who has not logged in."""

    def directory_bytes(self) -> tuple[int, int]:
        """Sizes on disk of the checkpoint and of the log."""

    def is_secure(self, connection: Any) -> bool:
        """Whether one of `connections` uses TLS."""

    def figures(self) -> Iterable[Figure]:
        """Everything that it measures; to be asked only while it is `serving`."""

    def ensemble(self) -> Ensemble | None:
        """None for a standalone server or a proxy; to be asked only while it is `serving`."""

    def overview(self) -> dict[str, object]:
        """What the web page shows of its back end."""

    def proxies(self) -> list[dict[str, object]]:
        """The proxies that it knows of, as `/proxies` lists them."""

    def histograms(self) -> dict[str, Histogram]:
        """Those that the web page draws; to be asked only while it is `serving`."""

    def reset_connection_stats(self) -> None:
        """Zero the packet counts and latencies of every connection."""
