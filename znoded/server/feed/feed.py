"""Streams committed commands to the proxies that follow this process. Nothing here ever waits for one of them."""

from __future__ import annotations

import secrets
from collections.abc import Callable, MutableSequence
from typing import Any, Protocol

from twisted.logger import Logger

from znoded.config import Config
from znoded.server.backend import Backend
from znoded.server.feed import wire
from znoded.server.feed.backlog import Backlog
from znoded.server.feed.downstream import Downstream
from znoded.server.feed.wire import UNKNOWN, Kind, Position, ProxyStatus
from znoded.server.tenancy import Tenancy, from_sender
from znoded.tree.tree import Tree
from znoded.zab_raft.peers.connection import PeerConnection
from znoded.zab_raft.storage.log_thread import call_soon_of

log = Logger()

PROXIES_LIMIT = 1_000
#: Each snapshot under way keeps the znodes as they were when it began.
SNAPSHOTS_LIMIT = 8
#: A proxy asks for a read several times a second, unless it is loading a snapshot.
SILENT_MS_LIMIT = 60_000
CHECK_S = 5.0


class Host(Protocol):
    """What the feed uses of its front end."""

    config: Config
    tree: Tree
    backend: Backend
    tenancy: Tenancy
    serving: bool

    def monotonic_ms(self) -> int: ...

    def open_session(self, attach: int, timeout_ms: int, assigned: Callable[[int], None]) -> bool: ...


class Feed:
    """The proxies of one front end."""

    def __init__(self, host: Host, reactor: Any) -> None:
        self.host = host
        self.reactor = reactor
        self.call_soon = call_soon_of(reactor)
        #: Whether proxies can connect. Only then is a backlog kept: set it before the state is loaded.
        self.is_enabled = bool(host.config.proxy.listen or (host.config.cell.members and not host.config.is_proxy))
        self.backlog = Backlog(host.config.proxy.backlog_bytes)
        #: One item: the log index of the last command, set before it is sent. Workers share this memory.
        self.newest_index: MutableSequence[int] = [0]
        #: Snapshots begun, and proxies dropped for being too slow.
        self.snapshot_count = self.dropped_count = 0
        self._downstreams: dict[PeerConnection, Downstream] = {}
        self._sender = secrets.randbits(62) | 1 << 62  # of this process' usage reports; no raft id is that high
        self._checking: Any = None
        self._is_stopped = False

    def proxies(self) -> list[ProxyStatus]:
        """All proxies below this process, those that follow another proxy included."""
        return [status for each in self._downstreams.values() for status in each.statuses()]

    # ---- connections

    def accepted(self, connection: PeerConnection) -> None:
        """A proxy has completed the handshake."""
        downstream = Downstream(self, connection)
        if self._is_stopped or len(self._downstreams) >= PROXIES_LIMIT:
            downstream.close("it is stopping" if self._is_stopped else f"it has {PROXIES_LIMIT} proxies already")
            return
        self._downstreams[connection] = downstream
        self._checking = self._checking or self.reactor.callLater(CHECK_S, self._check)

    def gone(self, connection: PeerConnection) -> None:
        """Its connection is closed."""
        downstream = self._downstreams.pop(connection, None)
        if downstream is not None and downstream.is_subscribed and not self._is_stopped:
            log.info("proxy {name} disconnected", name=downstream.name)

    def may_send_snapshot(self) -> bool:
        return sum(each.takes_snapshot for each in self._downstreams.values()) < SNAPSHOTS_LIMIT

    def stop(self) -> None:
        """Send the proxies to another upstream."""
        self._is_stopped = True
        if self._checking is not None:
            self._checking.cancel()
            self._checking = None
        for downstream in list(self._downstreams.values()):
            downstream.close("it is stopping")

    def _check(self) -> None:
        self._checking = self.reactor.callLater(CHECK_S, self._check) if self._downstreams else None
        now_ms = self.host.monotonic_ms()
        for downstream in list(self._downstreams.values()):
            if now_ms - downstream.heard_ms > SILENT_MS_LIMIT:
                downstream.close(f"the proxy was silent for {SILENT_MS_LIMIT // 1000} s")

    # ---- what happens at the front end

    def committed(self, first_index: int, commands: list[bytes]) -> None:
        """These are about to be applied here."""
        self.backlog.add(first_index, commands)
        self.newest_index[0] = first_index + len(commands) - 1
        if self._downstreams:
            for frame in wire.command_frames(first_index, commands):
                for downstream in self._subscribed():
                    downstream.send_now(frame)

    def state_replaced(self) -> None:
        """The tree was loaded from a checkpoint or a snapshot, so the stream has a gap."""
        self.backlog.reset(Position(wire.index_of(self.host.tree), UNKNOWN))
        for downstream in self._subscribed():
            downstream.close("it has loaded a snapshot")

    def settings_changed(self) -> None:
        """This proxy has inherited other settings. Those below it get them when they connect again."""
        for downstream in list(self._downstreams.values()):
            downstream.close("its settings have changed")

    def reports_lost(self) -> None:
        """There is a new connection to a leader: what the proxies told the leader lately may be lost."""
        for downstream in self._subscribed():
            downstream.send_now(wire.encode(Kind.RETELL))

    # ---- the tenants' usage, which every member and proxy reports to all others

    def share_usage(self, report: bytes) -> None:
        """This process' own report."""
        backend = self.host.backend
        if not backend.standalone:
            backend.tell_members(from_sender(self._sender, report) if self.host.config.is_proxy else report)
        self._pass_down(from_sender(self._sender, report))

    def usage_from_above(self, sender: int, report: bytes) -> None:
        """A report from another member, or from a proxy's upstream."""
        self.host.tenancy.reported(sender, report)
        self._pass_down(from_sender(sender, report))

    def usage_from_below(self, source: Downstream, report: bytes) -> None:
        """A report from a proxy, which names its sender itself."""
        self.host.tenancy.reported(0, report)
        if not self.host.backend.standalone:
            self.host.backend.tell_members(report)
        self._pass_down(report, source)

    def _pass_down(self, report: bytes, source: Downstream | None = None) -> None:
        for downstream in self._subscribed():
            if downstream is not source:
                downstream.send(wire.encode(Kind.USAGE, report))

    def _subscribed(self) -> list[Downstream]:
        return [each for each in self._downstreams.values() if each.is_subscribed]
