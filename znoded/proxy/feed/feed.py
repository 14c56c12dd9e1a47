"""Streams committed commands to the proxies that follow this process. It never blocks on a slow proxy."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterator
from typing import Any

from twisted.logger import Logger

from znoded.access.client_certificates import ClientCertificates
from znoded.common.feature_level import Level
from znoded.common.metrics.metric import PARENT, Metric, counter, gauge
from znoded.config import Config
from znoded.jute.primitives import LONG
from znoded.net.reactor.interface import Reactor, call_soon_of
from znoded.proxy.feed import wire
from znoded.proxy.feed.backlog import Backlog
from znoded.proxy.feed.downstream import Downstream
from znoded.proxy.feed.wire import UNKNOWN, Kind, Position, ProxyStatus
from znoded.server.availability import Availability
from znoded.server.backend import Backend, Uplink
from znoded.server.hooks import TreeObserver
from znoded.server.state import ServerState
from znoded.status.cluster_survey import ClusterSurvey, Neighbour
from znoded.tenants.tenancy import from_sender
from znoded.zab_raft.peers.acceptor import Incoming
from znoded.zab_raft.peers.connection import PeerConnection

log = Logger()

MAX_PROXIES = 1_000
#: The maximum number of concurrent snapshots. Each keeps the znodes in memory as they were when it began.
MAX_SNAPSHOTS = 8
#: A proxy that is silent for this long is dropped. Except during a snapshot, it sends several reads a second.
MAX_SILENT_MS = 60_000
CHECK_S = 5.0
#: With a smaller `proxy.backlog_bytes` the leader invites no proxy. One might need a snapshot by the time that it
#: subscribes, which would disconnect its clients.
MIN_INVITING_BACKLOG_BYTES = 8 << 20


def takes_proxies(config: Config) -> bool:
    """Return whether this configuration lets proxies or worker processes connect to receive committed commands."""
    return bool(config.proxy.listen or config.client.workers or (config.cluster.members and not config.is_proxy))


class Feed(TreeObserver):
    """Streams committed commands to a server's proxies, and relays cluster-wide queries and tenant usage reports."""

    def __init__(
        self,
        state: ServerState,
        availability: Availability,
        backend: Backend,
        reactor: Reactor,
        uplink: Uplink,
        publish_index: Callable[[int], None] | None,
    ) -> None:
        """Start with no proxies. `publish_index` tells worker processes each new log index before it is streamed."""
        self.state = state
        self.availability = availability
        self.backend = backend
        self.open_session, self.confirm_reports = uplink.open_session, uplink.confirm_reports
        member = None if state.config.is_proxy else state.config.member
        self.left_behind = uplink.left_behind
        self._is_overloaded = uplink.is_overloaded
        self.survey = ClusterSurvey(reactor, uplink.name, member, lambda: [*uplink.neighbours(), *self._neighbours()])
        self.certificates = ClientCertificates(lambda: state.config)
        self.reactor = reactor
        self.call_soon = call_soon_of(reactor)
        #: Whether proxies can connect. Only then is a backlog kept.
        self.is_enabled = takes_proxies(state.config)
        self.backlog = Backlog(state.config.proxy.backlog_bytes)
        self._publish_index = publish_index
        #: The number of snapshots started, and of proxies dropped for being too slow.
        self.snapshot_count = self.dropped_count = 0
        #: The number of subscriptions that resumed from the backlog, without a snapshot.
        self.resumed_count = 0
        #: How often a proxy asked for a snapshot because its copy differed.
        self.diverged_proxies = 0
        self._downstreams: dict[PeerConnection, Downstream] = {}
        self._sender = secrets.randbits(62) | 1 << 62  # the sender id in usage reports; above every raft id
        #: This proxy's random id, sent in the `Welcome`; 0 at a member.
        self.proxy_id = self._sender if state.config.is_proxy else 0
        self._checking: Any = None
        self._is_stopped = False

    def start(self, on_usage: Callable[[int, bytes], None]) -> None:
        """Pass each other process's report of its tenants' usage to `on_usage(sender, report)`."""
        self._on_usage = on_usage

    @property
    def has_proxies(self) -> bool:
        return bool(self._subscribed())

    @property
    def welcomed_count(self) -> int:
        """The number of proxies that follow this process or may be about to. Its own workers do not count."""
        return sum(
            each.is_welcomed and not (each.is_worker or each.only_reports) for each in self._downstreams.values()
        )

    @property
    def invites(self) -> bool:
        """Whether this is the leader, and a proxy that follows another member may move here to save a round trip."""
        return (
            self.backend.leads
            and self.welcomed_count < wire.FEW_PROXIES
            and self.state.config.proxy.backlog_bytes >= MIN_INVITING_BACKLOG_BYTES
            and not (self.availability.has_storm or self.availability.is_draining or self._is_overloaded())
        )

    def proxies(self) -> list[ProxyStatus]:
        """Return the status of every proxy that follows this process, directly or through another proxy."""
        return [status for each in self._downstreams.values() for status in each.statuses()]

    def _neighbours(self) -> list[Neighbour]:
        """Return the subscribed proxies and workers, as targets of cluster-wide queries."""
        return [neighbour for each in self._subscribed() for neighbour in each.neighbours()]

    # ---- connections

    def accepted(self, connection: Incoming) -> None:
        """Register a proxy that has completed the handshake, or reject it if the feed is stopped or full."""
        downstream = Downstream(self, connection)
        if self._is_stopped or len(self._downstreams) >= MAX_PROXIES:
            downstream.close("it is stopping" if self._is_stopped else f"it has {MAX_PROXIES} proxies already")
            return
        self._downstreams[connection] = downstream
        self._checking = self._checking or self.reactor.callLater(CHECK_S, self._drop_silent)

    def gone(self, connection: PeerConnection) -> None:
        """Forget a proxy whose connection has closed."""
        downstream = self._downstreams.pop(connection, None)
        if downstream is not None and downstream.is_subscribed and not self._is_stopped:
            log.info("proxy {name} disconnected", name=downstream.name)

    def may_send_snapshot(self) -> bool:
        return sum(each.is_loading_snapshot for each in self._downstreams.values()) < MAX_SNAPSHOTS

    def stopping(self) -> None:
        """Disconnect all proxies at shutdown, so that they switch to another upstream."""
        self._is_stopped = True
        if self._checking is not None:
            self._checking.cancel()
            self._checking = None
        self._disconnect_all("it is stopping")

    def _disconnect_all(self, why: str) -> None:
        for downstream in list(self._downstreams.values()):
            downstream.close(why)

    def _drop_silent(self) -> None:
        self._checking = self.reactor.callLater(CHECK_S, self._drop_silent) if self._downstreams else None
        now_ms = self.state.monotonic_ms()
        for downstream in list(self._downstreams.values()):
            if now_ms - downstream.last_contact_ms > MAX_SILENT_MS:
                downstream.close(f"the proxy was silent for {MAX_SILENT_MS // 1000} s")

    # ---- events from the front end

    def committed(self, first_index: int, commands: list[bytes]) -> None:
        if not self.is_enabled:
            return
        self.backlog.add(first_index, commands)
        if self._publish_index is not None:
            self._publish_index(first_index + len(commands) - 1)
        if self._downstreams:
            for frame in wire.command_frames(first_index, commands):
                for downstream in self._subscribed():
                    downstream.send_now(frame)

    def state_replaced(self) -> None:
        """Disconnect the proxies and discard the buffered commands, since loading a snapshot leaves a gap in the log.

        Proxies that are about to subscribe are dropped too: they were told a cluster id that may have changed.
        """
        self.backlog.reset(Position(wire.index_of(self.state.tree), UNKNOWN))
        for downstream in list(self._downstreams.values()):
            if downstream.is_welcomed:
                downstream.close("it has loaded a snapshot")

    def settings_changed(self) -> None:
        """Disconnect the downstream proxies, so that they inherit this proxy's new settings when they reconnect."""
        self._disconnect_all("its settings have changed")

    def digest_begun(self, index: int) -> None:
        """Ask the proxies for a checksum of their trees. `index` must be that of the last command sent to them."""
        self._send_digest_frame(wire.encode(Kind.DIGEST_REQUEST, LONG.pack(index)))

    def digest_settled(self, index: int, value: int) -> None:
        """Send the proxies the cluster's digest at log index `index`, to compare with their own."""
        self._send_digest_frame(wire.encode(Kind.DIGEST, wire.DIGEST.pack(index, value)))

    def state_doubted(self, why: str, index: int, expected: int) -> None:
        """Disconnect the proxies because this server's tree has diverged from the cluster's.

        They may have copied the bad state, so they are first sent the `expected` digest to compare.
        """
        self.digest_settled(index, expected)
        for downstream in list(self._downstreams.values()):
            downstream.close_when_sent(why)

    def _send_digest_frame(self, frame: bytes) -> None:
        """Send a frame about tree checksums to each proxy that has its whole tree, if the cluster supports them."""
        if self.state.tree.level >= Level.SAFETY:
            for downstream in self._subscribed():
                if not downstream.is_loading_snapshot:
                    downstream.send_now(frame)

    def leader_reached(self) -> None:
        """After reaching a leader, ask the proxies to report their active sessions again, and welcome waiting ones."""
        for downstream in list(self._downstreams.values()):
            downstream.confirm_next_step()
            if downstream.is_subscribed or downstream.only_reports:
                downstream.send_now(wire.encode(Kind.RETELL))

    # ---- the tenants' usage, which every member and proxy reports to all others

    def share_usage(self, report: bytes) -> None:
        """Send this process's tenant usage to its proxies, and to the other members or, at a proxy, its upstream."""
        backend = self.backend
        if not backend.standalone:
            backend.send_to_members(from_sender(self._sender, report) if self.state.config.is_proxy else report)
        self._pass_down(from_sender(self._sender, report))

    def usage_from_above(self, sender: int, report: bytes) -> None:
        """Record a report of tenant usage from another member or this proxy's upstream, and pass it to the proxies."""
        self._on_usage(sender, report)
        self._pass_down(from_sender(sender, report))

    def usage_from_below(self, source: Downstream, report: bytes) -> None:
        """Record a report of tenant usage from the proxy `source`, and pass it to all other connected servers."""
        self._on_usage(0, report)  # the report itself contains its sender's id
        if not self.backend.standalone:
            self.backend.send_to_members(report)
        self._pass_down(report, source)

    def _pass_down(self, report: bytes, source: Downstream | None = None) -> None:
        for downstream in self._subscribed():
            if downstream is not source:
                downstream.send(wire.encode(Kind.USAGE, report))

    def _subscribed(self) -> list[Downstream]:
        return [each for each in self._downstreams.values() if each.is_subscribed]


def feed_metrics(feed: Feed) -> Iterator[Metric]:
    """Yield the metrics on the proxies that receive their committed commands from this process."""
    direct = sum(not each.via for each in feed.proxies())
    yield gauge("feed_proxies", direct, "proxies", "Proxies that follow this process", PARENT)
    yield counter("feed_snapshots", feed.snapshot_count, "snapshots", "Snapshots begun for proxies", PARENT)
    yield counter("feed_slow_drops", feed.dropped_count, "proxies", "Disconnected for not keeping up", PARENT)


def sync_metrics(feed: Feed, from_log: int = 0, from_snapshot: int = 0) -> Iterator[Metric]:
    """Yield ZooKeeper's metrics `diff_count` and `snap_count`: the catch-ups served without and with a snapshot.

    Each is the sum of the members' catch-ups (`from_log`, `from_snapshot`) and the proxies', which `feed` counts.
    """
    yield counter("diff_count", from_log + feed.resumed_count, "syncs", "Servers synced without a snapshot", PARENT)
    yield counter("snap_count", from_snapshot + feed.snapshot_count, "syncs", "Servers synced by a snapshot", PARENT)
