"""Proposes the commands that move a tenant to another cluster, and handles their effects on this server's clients.

At the old cluster, sessions with watches or ephemerals in the tenant end. At the new cluster, clients that were
watching for the tenant's znodes get creation events.
"""

from __future__ import annotations

import secrets

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from znoded.jute.ops import EventType
from znoded.net.rate_limited_log import printable
from znoded.net.reactor.interface import wall_ms
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.server.connection import ClientConnection
from znoded.server.delivery.moved_watches import end_clients
from znoded.server.hooks import TreeObserver
from znoded.server.replies import notification_frame
from znoded.server.state import ServerState
from znoded.tree.commands import HEAD, HEAD_BYTES, Command
from znoded.tree.history.endings import Ending, Reason
from znoded.tree.moves import commands
from znoded.tree.moves.commands import Step, step_command
from znoded.tree.moves.state import decode_sessions, is_above_tenants, tenant_of
from znoded.tree.proposals import expire_session

log = Logger()

_CREATED = int(EventType.NODE_CREATED)


class TenantMoves(TreeObserver):
    """Proposes the commands that move a tenant between clusters, and disconnects or notifies affected clients."""

    def __init__(self, state: ServerState, availability: Availability, backend: Backend) -> None:
        self._state = state
        self._availability = availability
        self._backend = backend
        self._waiting: dict[int, Deferred[int]] = {}

    def submit(self, op: int, step: Step) -> Deferred[int] | None:
        """Propose the command `op` of a tenant's move, with the arguments `step`. Return a Deferred of its error code.

        The Deferred may never fire, so add a timeout. Returns None instead if the log accepts no proposals.
        """
        token = secrets.randbits(62) + 1
        applied: Deferred[int] = Deferred(lambda _cancelled: self._forget(token))
        self._waiting[token] = applied
        if self._backend.propose([step_command(wall_ms(), token, op, step)]):
            return applied
        self._forget(token)
        return None

    def _forget(self, token: int) -> None:
        del self._waiting[token]

    def internal_applied(self, op: int, command: bytes, error: int) -> None:
        """After a command of a tenant's move is applied, disconnect or notify clients, and fire its Deferred."""
        if op not in commands.INTERNAL_OPS:
            return
        _, _, token, _, _, identities_bytes = HEAD.unpack_from(command)
        if not error and op != Command.MOVE_LOAD and self._availability.serving:  # not while the log is replayed
            record = command[HEAD_BYTES + identities_bytes :]
            if op == Command.END_SESSIONS:
                self._disconnect(decode_sessions(record))
            else:
                self._phase_changed(op, Step.decode(record).name)
        if waiting := self._waiting.pop(token, None):
            waiting.callback(error)

    def _phase_changed(self, op: int, name: bytes) -> None:
        tree = self._state.tree
        placement = tree.moves.of(name)
        if placement.zxid != tree.zxid:
            return  # just another purge batch; the phase is unchanged
        log.info(
            "tenant {name}: move {move:016x}{aborted}, phase {phase}, other cluster {peer}",
            name=printable(name.decode()),
            move=placement.move_id,
            aborted=" (aborted)" if placement.is_aborted else "",
            phase=placement.phase.value,
            peer=printable(placement.peer_url),
        )
        if op == Command.MOVE_RELEASE:
            self._end_watchers(name)
            # For a proxy with several cells: clients retry after a lost connection, but give up after NoAuth.
            self._state.admission.abort(lambda connection: connection.tenant == name)
        elif op == Command.MOVE_ACTIVATE:
            self._notify_arrival(name)

    def _watches_of(self, name: bytes) -> list[tuple[ClientConnection, bytes, bool]]:
        """Return (connection, path, is_persistent) for each watch in a tenant, and each recursive watch above it."""
        return [
            (watcher, path, is_persistent)
            for watcher, path, is_persistent, is_recursive in self._state.watches.all()
            if (name in path and tenant_of(path) == name) or (is_recursive and is_above_tenants(path))
        ]

    def _end_watchers(self, name: bytes) -> None:
        """End the sessions with watches in a tenant that leaves this cluster, since no watch event can tell them that.

        A client whose only such watch is a recursive one above the tenant, as on /, is merely disconnected.
        """
        watches = self._watches_of(name)
        end_clients(self._backend, {watcher for watcher, path, _ in watches if not is_above_tenants(path)})
        for watcher, _, _ in watches:
            if not watcher.has_ended:
                watcher.abort()

    def _notify_arrival(self, name: bytes) -> None:
        """Send creation events to the clients that watch znodes of a tenant that has just moved to this cluster.

        Clients with persistent watches could get very many, so they are disconnected and catch up when they reconnect.
        """
        tree = self._state.tree
        watches = self._watches_of(name)
        for watcher, _, is_persistent in watches:
            if is_persistent and not watcher.has_ended:
                watcher.abort()
        for path in dict.fromkeys(path for _, path, is_persistent in watches if not is_persistent):
            if path not in tree.nodes:
                continue
            frame = notification_frame(tree.zxid, _CREATED, path)
            for watcher in self._state.watches.fire(_CREATED, path):
                if tree.may_read(path, tree.acls.get(path), watcher.identities):
                    watcher.notify(frame)
                    watcher.server.flusher.flush_later(watcher)

    def _disconnect(self, session_ids: tuple[int, ...]) -> None:
        """Close these sessions' connections. Expire those without ephemerals at once, as they hold no locks."""
        tree = self._state.tree
        expiries = []
        for session in filter(None, map(tree.sessions.get, session_ids)):
            live = self._state.sessions.get(session.id)
            for connection in (live.connection, live.former) if live else ():
                if connection is not None and not connection.has_ended:
                    connection.abort()
            if not session.ephemerals:
                expiries.append(expire_session(wall_ms(), session.id, session.attach, tree.term, Ending(Reason.MOVED)))
        if expiries and self._availability.ends_sessions:
            self._backend.propose_ahead_of_reads(expiries)
