"""What the four-letter words, the admin commands and the metrics report of any front end, member or proxy.

To add a counter or a gauge, add one line to `Figures.figures`, to a method that it calls or to a subclass, and a row
to docs/metrics.md.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.interfaces import ISSLTransport

from znoded.config import Config
from znoded.net.histogram import Histogram
from znoded.server.connection import ClientConnection
from znoded.server.feed.wire import ProxyStatus
from znoded.server.front_end import FrontEnd
from znoded.server.sessions import SessionTracker
from znoded.server.tenant_figures import tenant_figures
from znoded.status.ensemble import Ensemble
from znoded.status.figures import Counter, Durations, Figure, Gauge, Text
from znoded.status.process import descriptor_figures, version_text
from znoded.status.server_view import READ_ONLY
from znoded.status.stats import RequestStats
from znoded.tree.keyspace import NO_LIMIT
from znoded.watches.table import Watches

#: The Stat and the length of the data, which do not count as data.
NODE_OVERHEAD_BYTES = 72
#: How many times as long as counting took a count is good for.
COUNT_GOOD_FOR = 100
#: The keys of `[limits]` that a client can run into.
COUNTED_LIMITS = (
    "frame_bytes", "connections_per_address", "connections", "sessions", "handshake_timeout_ms", "watches_per_session",
    "watch_bytes_per_session", "identity_bytes_per_connection", "multi_read_bytes", "outstanding_per_connection",
    "outstanding_bytes_per_connection", "outstanding", "outstanding_bytes", "queued_bytes_per_connection",
    "children_bytes", "keyspace_bytes", "acl_entries", "api_connections", "api_connections_per_address",
    "api_unread_bytes", "new_sessions_waiting",
)  # fmt: skip


class Figures(ABC):
    """The `ServerView` of a front end. Unless a subclass says otherwise, it has no disk and is in no ensemble."""

    def __init__(self, member: FrontEnd) -> None:
        self._member = member
        self._started_ms = member.monotonic_ms()
        self._data_bytes = 0
        self._data_bytes_good_until_ms = 0

    def figures(self) -> Iterator[Figure]:
        """Everything that is measured. What ZooKeeper measures too has its name and unit."""
        yield Text("version", version_text())
        yield Text("server_state", self.mode)
        yield Gauge("uptime", self.uptime_ms, "Time since the start, in ms")
        yield from descriptor_figures()
        yield from self.client_figures()
        yield from self._batching_figures()
        yield from self._tree_figures()
        yield from tenant_figures(self._member)
        yield from self._feed_figures()

    @property
    @abstractmethod
    def role(self) -> str:
        """Its `mode` unless it is read-only."""

    @abstractmethod
    def overview(self) -> dict[str, object]:
        """What the web page shows of the back end; asked also while it is not `serving`."""

    def proxies(self) -> list[dict[str, object]]:
        """Those below this process."""
        return listed_proxies(self._member.feed.proxies(), None)

    def histograms(self) -> dict[str, Histogram]:
        """Those that the web page draws."""
        return {"reads": self._member.stats.reads, "writes": self._member.stats.writes}

    def ensemble(self) -> Ensemble | None:
        """The members of the cluster, if this is one of them."""
        return None

    @property
    def is_proxy(self) -> bool:
        return False

    @property
    def proposal_sizes(self) -> tuple[int, int, int] | None:
        return None

    @property
    def last_checkpoint(self) -> tuple[int, int] | None:
        return None

    @property
    def directories(self) -> tuple[str, str]:
        return "", ""

    def directory_bytes(self) -> tuple[int, int]:
        """Sizes on disk of the checkpoint and of the log."""
        return 0, 0

    def client_figures(self) -> Iterator[Figure]:
        """Those of its connections and requests."""
        member = self._member
        stats, admission, handshake = member.stats, member.admission, member.handshake
        yield Gauge("avg_latency", stats.latency_avg_ms, "Mean request latency, in ms")
        yield Gauge("max_latency", int(stats.latency_max_ms), "Highest request latency, in ms")
        yield Gauge("min_latency", int(stats.latency_min_ms), "Lowest request latency, in ms")
        yield Counter("packets_received", stats.packets_received, "Requests received")
        yield Counter("packets_sent", stats.packets_sent, "Replies and events sent")
        latency = "From a request's arrival to its answer"
        yield Durations("request_duration_seconds", stats.reads, latency, {"kind": "read"}, "readlatency")
        yield Durations("request_duration_seconds", stats.writes, latency, {"kind": "write"}, "updatelatency")
        yield Durations("watch_delivery_delay_seconds", stats.watch_delays, "From a write to its notifications")
        yield Counter("auth_failed_count", stats.auth_failures, "Failed auth requests and SASL exchanges")
        for result, count in stats.ensemble_checks.items():
            yield Counter(f"ensemble_auth_{result}", count, "Auth requests of the scheme ensemble")
        yield Gauge("num_alive_connections", len(admission), "Open client connections")
        yield Gauge("outstanding_requests", self.outstanding, "Writes received and not answered yet")
        yield Gauge("watch_count", member.watches.data_count + member.watches.children_count, "Data and child watches")
        yield Gauge("global_sessions", len(member.sessions), "Live sessions of the whole cluster")
        yield Gauge("local_sessions", 0, "Always 0: there are no local sessions")
        yield Gauge("connection_drop_probability", 0.0, "Always 0: connections are not dropped at random")
        yield Counter("connection_request_count", handshake.request_count, "Connect requests")
        yield Counter("connection_revalidate_count", handshake.revalidate_count, "Connect requests for an old session")
        yield Gauge("resumes_waiting", len(member.resumes), "Clients that wait for a session that they had")
        yield Counter("reconnect_storms", member.resumes.storm_count, "Times that very many clients resumed at once")
        yield Gauge("new_sessions_waiting", len(handshake.new_sessions), "Clients in the queue for a new session")
        yield Counter("new_sessions_delayed", handshake.new_sessions.delayed_count, "Clients that joined that queue")
        hits = {**member.limit_hits, **admission.rejected_by}
        for limit in COUNTED_LIMITS:
            yield Counter("limit_hits", hits.get(limit, 0), "Times that a client reached a limit", {"limit": limit})
        yield Counter("connection_rejected", admission.rejected, "Connections refused by a limit")
        yield Counter("connection_refused_zxid_ahead", handshake.zxid_ahead_count, "Clients that saw a higher zxid")
        yield Counter("sessionless_connections_expired", admission.overstayed_count, "Connections without a handshake")
        yield Counter("stale_sessions_expired", member.sessions.expired_count, "Sessions that this member expired")

    def _feed_figures(self) -> Iterator[Figure]:
        feed = self._member.feed
        yield Gauge("feed_proxies", sum(not each.via for each in feed.proxies()), "Proxies that follow this process")
        yield Counter("feed_snapshots", feed.snapshot_count, "Snapshots that it began to send to proxies")
        yield Counter("feed_slow_drops", feed.dropped_count, "Proxies disconnected because they did not keep up")

    def batch_delays_s(self) -> dict[str, float]:
        """By its kind, the time spent in each batching delay."""
        member = self._member
        return {"read": member.gate.delay.total_s if member.gate else 0.0, "poll": member.moderation.rested_s}

    def _batching_figures(self) -> Iterator[Figure]:
        for kind, total_s in self.batch_delays_s().items():
            yield Counter("batch_delay_seconds", total_s, "Time spent waiting for larger batches", {"kind": kind})
        policy = self._member.batch_policy
        yield Gauge("sched_batch", int(policy is not None and policy.is_on), "1 while it has switched to SCHED_BATCH")

    def _tree_figures(self) -> Iterator[Figure]:
        tree = self._member.tree
        yield Gauge("znode_count", self.node_count, "Znodes, with the root counted twice as in ZooKeeper")
        yield Gauge("ephemerals_count", sum(len(paths) for _, paths in self.ephemerals()), "Ephemeral znodes")
        yield Gauge("approximate_data_size", self.data_bytes, "Bytes of all paths and data")
        limit_bytes = 0 if tree.keyspace_limit_bytes == NO_LIMIT else tree.keyspace_limit_bytes
        yield Gauge("keyspace_bytes", tree.keyspace_bytes, "Size of the tree, as limits.keyspace_bytes counts it")
        yield Gauge("keyspace_limit_bytes", limit_bytes, "The limit in force; 0 for none")
        yield Counter("keyspace_refusals", tree.keyspace_refusals, "Writes refused for that limit")
        yield Gauge("feature_level", int(tree.level), "The feature level of the cluster")
        yield Gauge("history_bytes", tree.history.size_bytes, "Size of the history")
        yield Gauge("history_oldest_revision", tree.history.oldest, "The oldest revision that can be read")

    @property
    def has_leader(self) -> bool:
        backend = self._member.backend
        return (backend.standalone or backend.reaches_leader) and not self._member.turns_clients_away

    @property
    def config(self) -> Config:
        return self._member.config

    @property
    def serving(self) -> bool:
        return self._member.serving

    @property
    def mode(self) -> str:
        return READ_ONLY if self._member.is_read_only else self.role

    @property
    def zxid(self) -> int:
        return self._member.zxid

    @property
    def client_port(self) -> int:
        return _first_port(self._member.listeners.plain_addresses)

    @property
    def secure_client_port(self) -> int:
        return _first_port(self._member.listeners.tls_addresses)

    @property
    def uptime_ms(self) -> int:
        return self._member.monotonic_ms() - self._started_ms

    @property
    def stats(self) -> RequestStats:
        return self._member.stats

    @property
    def outstanding(self) -> int:
        return self._member.outstanding

    @property
    def node_count(self) -> int:
        """One more than there are: ZooKeeper counts its root twice, and tools compare."""
        return len(self._member.tree.nodes) + 1

    @property
    def data_bytes(self) -> int:
        """Anyone may ask for it as often as they like: the longer it takes to count, the longer the count is good."""
        began_ms = self._member.monotonic_ms()
        if began_ms >= self._data_bytes_good_until_ms:
            nodes = self._member.tree.nodes
            sizes_bytes = sum(map(len, nodes)) + sum(map(len, nodes.values()))
            self._data_bytes = sizes_bytes - NODE_OVERHEAD_BYTES * len(nodes)
            took_ms = self._member.monotonic_ms() - began_ms
            self._data_bytes_good_until_ms = began_ms + COUNT_GOOD_FOR * took_ms
        return self._data_bytes

    @property
    def sessions(self) -> SessionTracker:
        return self._member.sessions

    @property
    def watches(self) -> Watches[Any]:
        return self._member.watches

    def monotonic_ms(self) -> int:
        """The clock that sessions live by."""
        return self._member.monotonic_ms()

    def connections(self) -> Collection[ClientConnection]:
        """Every open connection."""
        return list(self._member.admission)

    def is_public(self, path: bytes) -> bool:
        """Whether the roles of tenants let anybody read at `path`."""
        return self._member.tree.roles_let_read(path, ())

    def ephemerals(self) -> Iterable[tuple[int, Collection[bytes]]]:
        """The id of each session that has ephemeral nodes, with their paths."""
        sessions = self._member.tree.sessions.values()
        return ((session.id, session.ephemerals) for session in sessions if session.ephemerals)

    def is_secure(self, connection: ClientConnection) -> bool:
        """Whether a connection uses TLS."""
        return bool(ISSLTransport.providedBy(connection.transport))

    def reset_connection_stats(self) -> None:
        """Zero the packet counts and latencies of every connection."""
        for connection in self._member.admission:
            connection.stats.reset()


def listed_proxies(statuses: Iterable[ProxyStatus], member: int | None) -> list[dict[str, object]]:
    """The rows of `/proxies`, by name. `member` is the number of the member that they are below."""
    return [{**status._asdict(), "member": member} for status in sorted(statuses)]


def _first_port(addresses: Iterable[Any]) -> int:
    return next((address.port for address in addresses if isinstance(address, IPv4Address | IPv6Address)), -1)
