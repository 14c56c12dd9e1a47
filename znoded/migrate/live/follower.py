"""Keeps a connection to ZooKeeper's leader while this member leads the cluster. The Twisted shell around `link.Link`.

Only ZooKeeper's leader listens on its quorum port, so all voters are dialled and the first to answer as leader is kept.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable
from dataclasses import replace
from itertools import count
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionDone, ConnectionRefusedError
from twisted.internet.protocol import Protocol
from twisted.logger import Logger
from twisted.python.failure import Failure

from znoded.common.backoff import Backoff
from znoded.config.old_ensemble import MAX_BUFFER_BYTES, OldEnsemble
from znoded.jute.txns import Change, Txn
from znoded.migrate.checks.rehearsal import Rehearsal
from znoded.migrate.live.link import Link, Stage
from znoded.migrate.live.listener import MigrationListener
from znoded.migrate.live.old_servers import decode_servers
from znoded.migrate.live.resync import Resync
from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.net.reactor.periodic import Periodic
from znoded.net.tls.contexts import explained
from znoded.server.availability import Availability
from znoded.server.state import ServerState
from znoded.tree.commands import Command, with_time
from znoded.tree.migration.commands import LINK_COUNT_BITS, link_command
from znoded.tree.migration.state import ELSEWHERE, Phase
from znoded.tree.tree import Tree
from znoded.zab_raft.replica.replica import Replica

log = Logger()

#: Connects the given protocol to HOST:PORT. The Deferred can be cancelled.
Connect = Callable[[str, Protocol], Deferred[Any]]
#: Runs a job outside the reactor thread.
Offload = Callable[[Callable[[], Any]], Deferred[Any]]

TICK_MS = 50
#: The delay before redialling an address. The longer delay applies after the cutover, when no client needs the link.
REDIAL_MS, WATCH_REDIAL_MS = 200, 2_000
#: The longest reconnect backoff. It doubles while links last less than this: syncs are costly for ZooKeeper's leader.
MAX_BACKOFF_MS = 10_000
NONCE_BYTES = 24
_REFUSED = "connection refused"


class _Connection(Protocol):
    """One connection attempt to a ZooKeeper quorum port. Once connected, it passes received bytes to its `Link`."""

    def __init__(self, follower: Follower, address: str) -> None:
        self.address = address
        self.link: Link | None = None
        self.dialling: Deferred[Any] | None = None
        self.synced_ms: int | None = None
        self._follower = follower

    def connectionMade(self) -> None:
        self._follower.connected(self)

    def dataReceived(self, data: bytes) -> None:
        if self.link is not None:
            self.link.received(data)
            self._follower.flush(self)

    def connectionLost(self, reason: Failure = Failure(ConnectionDone())) -> None:
        why = (
            "ZooKeeper closed the connection"
            if reason.check(ConnectionDone)
            else explained(reason.value or ConnectionDone())
        )
        if self.link is not None:
            self._follower.lower_max_buffer(self.link.largest_unanswered_bytes)
        self._follower.close(self, why)


class Follower:
    """Connects to ZooKeeper's leader while this member leads, and reconnects on failure. Implements `link.Host`."""

    def __init__(
        self,
        state: ServerState,
        availability: Availability,
        replica: Replica,
        *,
        listener: MigrationListener,
        reactor: Reactor,
        ensemble: OldEnsemble,
        connect: Connect,
        offload: Offload,
    ) -> None:
        self.ensemble = ensemble
        self.rehearsal = Rehearsal(state.tree, state.config, ensemble.service)
        #: The number of links that have completed their sync in this process.
        self.link_count = 0
        self._state = state
        self._availability = availability
        self._replica = replica
        self._listener = listener
        self._reactor = reactor
        self.connect, self._offload = connect, offload
        self._connections: dict[str, _Connection] = {}
        self._current: _Connection | None = None
        self._problems: dict[str, str] = {}
        self._redial_at_ms: dict[str, int] = {}
        self._backoff_ms = Backoff(TICK_MS, MAX_BACKOFF_MS)
        self._now_ms = self._paused_until_ms = self._active_since_ms = self._touched_at_ms = 0
        self._silence_ms = ensemble.tick_ms
        self._numbers = count(1)
        self._ended_link = 0
        self._wants_snapshot = False
        self._timer = Periodic(reactor, self._tick)

    def start(self) -> None:
        self._listener.follower = self
        self._timer.start(TICK_MS / 1000)

    def stop(self) -> None:
        """Close all connections to ZooKeeper, on shutdown. Whoever leads next logs the disconnection through Raft."""
        self._listener.follower = None
        self._timer.stop()
        self._close_all("this member stops")

    @property
    def link(self) -> Link | None:
        """The state machine of the current observer connection to ZooKeeper's leader, or None if there is none."""
        return self._current.link if self._current else None

    @property
    def address(self) -> str:
        return self._current.address if self._current else ""

    @property
    def problem(self) -> str:
        """A message that says why the latest connection attempts failed; empty if none did."""
        errors = [f"{address}: {why}" for address, why in sorted(self._problems.items()) if why != _REFUSED]
        if errors or not self._problems:
            return "; ".join(errors)
        return f"no quorum port is open ({', '.join(sorted(self._problems))}): ZooKeeper is down or has no leader"

    # ---- Host

    @property
    def tree(self) -> Tree:
        return self._state.tree

    @property
    def outstanding_bytes(self) -> int:
        return self._replica.outstanding_bytes

    def propose(self, commands: list[bytes]) -> bool:
        return self._replica.propose(with_time(commands, wall_ms()))

    def take_active_sessions(self) -> Iterable[tuple[int, int]]:
        """Return (id, timeout in ms) of the sessions active since the last call, for a PING to ZooKeeper's leader.

        Sessions of ZooKeeper's own clients are left out: the cluster can restart their timeouts without hearing from
        them, so they would only seem active. This also updates how long ZooKeeper's leader may stay silent.
        """
        state = self._state
        ensemble = self.ensemble
        since_ms, self._active_since_ms = self._active_since_ms, state.monotonic_ms()
        self._touched_at_ms = self._now_ms
        here = [session for session in state.tree.sessions.values() if session.sequence != ELSEWHERE]
        longest_ms = ensemble.sync_ticks * ensemble.tick_ms
        shortest_ms = min((session.timeout_ms for session in here), default=2 * longest_ms)
        self._silence_ms = max(ensemble.tick_ms, min(shortest_ms // 2, longest_ms))
        tracked = (state.sessions.get(session.id) for session in here)
        return [(live.session_id, live.timeout_ms) for live in tracked if live and live.silent_since_ms >= since_ms]

    def offload(self, job: Callable[[], Resync], then: Callable[[Resync | Exception], None]) -> None:
        self._offload(job).addCallbacks(then, lambda failure: then(failure.value)).addCallback(self._on_job_done)

    def _on_job_done(self, _result: None) -> None:
        if self._current is not None:
            self.flush(self._current)

    # ---- LinkListener

    def forward(self, link: int, index: int, command: bytes) -> None:
        if self.link is not None and self.link.id == link:
            self.link.forward(index, command)

    def rehearse(self, txn: Txn, change: Change) -> None:
        self.rehearsal.note(txn, change)

    def stray_write(self, link: int, txn: Txn) -> None:
        if self.link is not None and self.link.id == link:
            log.error(
                "ALARM: ZooKeeper took a client's write after the cutover, and the cluster does not have it; stop the "
                "old servers. Session {session:#x}, zxid {zxid:#x}: {changes!r}",
                session=txn.session % (1 << 64),
                zxid=txn.zxid,
                changes=txn.changes,
            )

    def applied(self) -> None:
        for connection in list(self._connections.values()):
            if connection.link is not None:
                connection.link.applied()
                self.flush(connection)

    # ---- connections

    def connected(self, connection: _Connection) -> None:
        if not self._may_link or self._connections.get(connection.address) is not connection:
            self.close(connection, "")
            return
        link = self._replica.term << LINK_COUNT_BITS | next(self._numbers) % (1 << LINK_COUNT_BITS)
        nonce = secrets.token_bytes(NONCE_BYTES)
        connection.link = Link(
            self,
            self.ensemble,
            link=link,
            member=self._state.config.member,
            nonce=nonce,
            wants_snapshot=self._wants_snapshot,
        )
        connection.link.opened()
        self.flush(connection)

    def flush(self, connection: _Connection) -> None:
        """Send a connection's pending output, or close it if its `Link` has ended. Call this after using the `Link`."""
        link, transport = connection.link, connection.transport
        if link is None or transport is None:
            return
        if link.stage is Stage.ENDED:
            self.close(connection, link.problem)
            return
        if output := link.take_output():
            transport.write(output)
        if link.stage not in (Stage.LOGIN, Stage.GREETING) and self._current is None:
            self._current = connection
            for other in [each for each in self._connections.values() if each is not connection]:
                self.close(other, "")
        if link.stage is Stage.UP and connection.synced_ms is None:
            connection.synced_ms = self._now_ms
            self.link_count += 1
            self._problems.clear()
            log.info("migration: linked to ZooKeeper's leader {at}, epoch {epoch}", at=self.address, epoch=link.epoch)

    def lower_max_buffer(self, unanswered_bytes: int) -> None:
        """Lower the estimate of ZooKeeper's `jute.maxbuffer` if it hung up on a huge request, of `unanswered_bytes`.

        ZooKeeper's leader disconnects an observer that sends a request above twice that limit. With the lower value the
        cluster refuses such a request itself. Otherwise the client would retry it forever.
        """
        known_bytes = max(MAX_BUFFER_BYTES, self.rehearsal.largest_request_bytes)
        if unanswered_bytes > 2 * known_bytes:
            self.ensemble = replace(self.ensemble, max_buffer_bytes=known_bytes)
            log.error(
                "migration: the link ended on a request of {size} bytes, so ZooKeeper's jute.maxbuffer may be lower "
                "than its files say; requests above {known} bytes are refused until the cutover or a restart",
                size=unanswered_bytes,
                known=known_bytes,
            )

    def close(self, connection: _Connection, problem: str) -> None:
        link, connection.link = connection.link, None
        if self._connections.get(connection.address) is connection:
            del self._connections[connection.address]
            self._schedule_redial(connection, problem)
        if link is not None:
            link.end(problem)
            self._wants_snapshot = link.wants_snapshot if link.epoch else self._wants_snapshot
        if connection.transport is not None:
            transport, connection.transport = connection.transport, None
            transport.abortConnection()  # type: ignore[attr-defined]
        elif connection.dialling is not None:
            connection.dialling.cancel()

    def _schedule_redial(self, connection: _Connection, problem: str) -> None:
        address, migration = connection.address, self.tree.migration
        is_watching = migration is None or migration.phase is Phase.OWN
        self._redial_at_ms[address] = self._now_ms + (WATCH_REDIAL_MS if is_watching else REDIAL_MS)
        if problem:
            if problem not in (_REFUSED, self._problems.get(address)):
                write = log.info if is_watching else log.warn
                write("migration: no link to ZooKeeper at {address}: {problem}", address=address, problem=problem)
            self._problems[address] = problem
        if connection is self._current:
            self._current = None
            has_lasted = connection.synced_ms is not None and self._now_ms - connection.synced_ms > MAX_BACKOFF_MS
            if has_lasted:
                self._backoff_ms.reset()
            self._paused_until_ms = self._now_ms + (0 if has_lasted else int(self._backoff_ms.next()))

    def _close_all(self, problem: str) -> None:
        for connection in list(self._connections.values()):
            self.close(connection, problem if connection is self._current else "")

    def _dial(self, address: str) -> None:
        connection = self._connections[address] = _Connection(self, address)
        connection.dialling = self.connect(address, connection).addErrback(self._dial_failed, connection)

    def _dial_failed(self, failure: Failure, connection: _Connection) -> None:
        connection.dialling = None
        self.close(connection, _REFUSED if failure.check(ConnectionRefusedError) else failure.getErrorMessage())

    # ---- time

    @property
    def _leads(self) -> bool:
        return self._availability.serving and self._replica.leads and self._state.tree.term == self._replica.term

    @property
    def _may_link(self) -> bool:
        migration = self.tree.migration
        if migration is None or migration.phase is Phase.DIVERGED:
            return False
        return self._leads and not migration.link and self._current is None

    def _tick(self) -> None:
        """Advance the clock by a tick: report active sessions to ZooKeeper, time out connections, and redial if due.

        Missed ticks are not made up for, because a process that stalled has yet to read the packets that arrived.
        """
        self._now_ms += TICK_MS
        migration = self.tree.migration
        if migration is None or not self._leads:
            self._close_all("this member does not lead the cluster any more")
            self._backoff_ms.reset()
            self._paused_until_ms = 0
            return
        # ZooKeeper pings twice per tick, which is too seldom if the cluster grants shorter session timeouts.
        due_ms = self._touched_at_ms + self._state.config.session_timeout_min_ms // 3
        if self.link is not None and self.link.stage is Stage.UP and self._now_ms >= due_ms:
            self.link.touch()
        for connection in list(self._connections.values()):
            if connection.link is not None:
                connection.link.tick(TICK_MS, self._silence_ms)
                self.flush(connection)
        if migration.link not in (0, self._ended_link, self.link and self.link.id):
            if migration.phase is Phase.FOLLOWING:
                self._listener.drop_clients()  # without waiting for the log, whose disk may be full
            if self.propose([link_command(Command.LINK_DOWN, migration.link)]):
                self._ended_link = migration.link
        if self._may_link and self._now_ms >= self._paused_until_ms:
            self._active_since_ms = self._state.monotonic_ms()
            servers = (*self.ensemble.servers, *decode_servers(migration.servers))
            for address in dict.fromkeys(server.peer for server in servers if not server.is_observer):
                is_due = self._now_ms >= self._redial_at_ms.get(address, 0)
                if is_due and address not in self._connections and self._may_link:
                    self._dial(address)
