"""A server's part in a live migration: forwards writes to ZooKeeper, awaits its commits, and disconnects clients."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.server.connection import NEW, ClientConnection
from znoded.server.drain import Drain
from znoded.server.hooks import TreeObserver
from znoded.server.state import ServerState
from znoded.tree.migration.commands import barrier
from znoded.tree.migration.state import Phase

if TYPE_CHECKING:
    from znoded.jute.txns import Change, Txn

log = Logger()

#: How long Curator gets to read ZooKeeper's addresses after `migrate retreat`, before its connection is closed.
RETREAT_S = 2.0
#: How long a client that is sent back to ZooKeeper may wait for its replies.
SEND_BACK_MS = 5_000
_PHASE_LINES = {
    None: "migration finished: new sessions get secret passwords",
    Phase.FOLLOWING: "migration: ZooKeeper orders the writes",
    Phase.OWN: "migration: this cluster orders the writes",
    Phase.FROZEN: "migration: frozen for an export; writes wait for ZooKeeper or for znoded export --live --abort",
}


class LinkListener(Protocol):
    """Is told of writes to forward to ZooKeeper, and of ZooKeeper's txns as they are applied. `Follower` is one."""

    def forward(self, link: int, index: int, command: bytes) -> None: ...
    def stray_write(self, link: int, txn: Txn) -> None: ...
    def rehearse(self, txn: Txn, change: Change) -> None: ...
    def applied(self) -> None:
        """Let the connection to ZooKeeper proceed, after a batch of Raft entries is applied or a snapshot is loaded."""


class MigrationListener(TreeObserver):
    """Reacts to migration commands as the tree applies them: forwards writes to ZooKeeper, or disconnects clients.

    It also lets the code that serves clients wait for ZooKeeper's commits, by implementing `server.hooks.Migration`.
    """

    def __init__(self, state: ServerState, availability: Availability, backend: Backend, reactor: Reactor) -> None:
        self._state = state
        self._availability = availability
        self._backend = backend
        self._reactor = reactor
        #: The receiver of link events. None at a proxy, and at a member without `[migrate]`.
        self.follower: LinkListener | None = None
        #: Callbacks for each applied NOTE, a message that a member broadcasts through the log.
        self.notes: list[Callable[[bytes], None]] = []
        self._token = secrets.randbits(62)
        #: The `confirm` callbacks that wait for the one barrier in flight, and those batched for the next barrier.
        #: Batching keeps a flood of client handshakes from reaching ZooKeeper.
        self._pending: list[Callable[[bool], None]] = []
        self._collecting: list[Callable[[bool], None]] = []

    def confirm(self, then: Callable[[bool], None]) -> None:
        """Call `then(True)` once all of ZooKeeper's commits so far are applied, or `then(False)` on failure."""
        self._collecting.append(then)
        self._send_barrier()

    def _send_barrier(self) -> None:
        if self._pending or not self._collecting:
            return
        self._pending, self._collecting = self._collecting, []
        self._token += 1
        if not self._backend.propose([barrier(wall_ms(), self._token)]):
            self._fail_barriers()

    def _fail_barriers(self) -> None:
        waiting, self._pending, self._collecting = self._pending + self._collecting, [], []
        for then in waiting:
            then(False)

    def state_replaced(self) -> None:
        """Fail all waits for ZooKeeper's commits after a snapshot is loaded, as it may skip the entry they wait for."""
        self._fail_barriers()
        self.before_replies()

    def before_replies(self) -> None:
        if self.follower:
            self.follower.applied()

    # ---- callbacks from the tree

    def forward(self, link: int, index: int, command: bytes) -> None:
        if self.follower:
            self.follower.forward(link, index, command)

    def rehearse(self, txn: Txn, change: Change) -> None:
        if self.follower:
            self.follower.rehearse(txn, change)

    def note_received(self, payload: bytes) -> None:
        for callback in self.notes:
            callback(payload)

    def stray_write(self, link: int, txn: Txn) -> None:
        if self.follower:
            self.follower.stray_write(link, txn)

    def drop_clients(self) -> None:
        state = self._state
        state.admission.abort(lambda connection: connection.state is not NEW)
        state.opening.clear()
        self._fail_barriers()
        state.sessions.reopen([live for live in state.sessions if live.closing])

    def sessions_loaded(self) -> None:
        self._state.sessions.forget_all()
        self._state.track_sessions()

    def phase_changed(self) -> None:
        state = self._state
        migration = state.tree.migration
        for connection in state.admission:
            connection.route_sync(self._availability.follows)
        if state.tree.orders_writes:
            state.sessions.restart_clock(state.monotonic_ms())
            self._reactor.callLater(0, self.barrier_passed, self._token)  # the cutover marker is a barrier too
        if migration is not None and migration.phase is Phase.DIVERGED:
            log.error(
                "migration: DIVERGED from ZooKeeper, clients are refused: {reason}; see znoded migrate status",
                reason=migration.reason.decode(errors="replace"),
            )
        else:
            line = _PHASE_LINES[migration.phase if migration else None]
            log.info("{line} (zxid {zxid:#x})", line=line, zxid=state.zxid)

    def barrier_passed(self, token: int) -> None:
        if token == self._token:
            passed, self._pending = self._pending, []
            for then in passed:
                then(True)
            self._send_barrier()

    def retreated(self) -> None:
        self._reactor.callLater(RETREAT_S, self._make_clients_reconnect)

    def _make_clients_reconnect(self) -> None:
        migration = self._state.tree.migration
        if migration is not None and migration.own_config is not None:
            self.send_clients_back(lambda connection: connection.state is not NEW)

    def send_clients_back(self, matches: Callable[[ClientConnection], bool] = lambda _: True) -> Deferred[None]:
        """Close each client connection that `matches` once its requests are answered, or after `SEND_BACK_MS`.

        A ZooKeeper server answers a resumed session's reads before that session's earlier writes are committed. A lock
        that lost the reply to its create would not find its znode, create another, and wait for the first forever.
        """
        admission = self._state.admission
        clients = dict.fromkeys(each for each in admission if not each.is_own and matches(each))
        drain = Drain(self._reactor, clients, duration_ms=1, grace_ms=SEND_BACK_MS)
        return drain.done.addCallback(lambda _how: admission.abort(clients.__contains__))
