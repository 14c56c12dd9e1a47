"""Selects the applied commands for this member's audit log: as in ZooKeeper, the writes of its own clients."""

from __future__ import annotations

from twisted.logger import Logger

from znoded.access.audit import AUDITED, AuditLog
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import EventType, Op
from znoded.server.availability import Availability
from znoded.server.connection import ClientConnection
from znoded.server.state import ServerState
from znoded.tree.commands import HEAD, HEAD_BYTES

#: The maximum number of closed connections to remember because their writes may still be applied.
MAX_DEPARTED = 100_000

log = Logger()


class Auditor:
    """Writes audit entries for commands, after they are applied and before their clients get a reply."""

    def __init__(self, state: ServerState, availability: Availability) -> None:
        """Open the audit log. Raises OSError if its file cannot be opened."""
        self._state = state
        self._availability = availability
        self.log = AuditLog(state.config.audit)
        #: The session id and attach of each connection that closed with writes in flight, oldest first.
        self._departed: dict[tuple[int, int], None] = {}

    def server(self, operation: str, result: str) -> None:
        """Write a serverStart or serverStop audit entry, unless this is a worker process."""
        if not self._state.is_worker:
            self.log.server(operation, result)

    def connection_lost(self, connection: ClientConnection) -> None:
        """Remember a connection that closed with writes in flight, so that those writes are still audited."""
        if connection.sequence > connection.answered_sequence:
            self._departed[connection.session_id, connection.attach] = None
            if len(self._departed) > MAX_DEPARTED:
                del self._departed[next(iter(self._departed))]

    def applied(self, command: bytes, error: int, reply: bytes) -> None:
        """Audit an applied command if it came from one of this server's clients.

        Every member audits the ephemerals that a session's end deletes, except while replaying its log at startup.
        """
        if len(command) < HEAD_BYTES or error == ErrorCode.SESSION_MOVED:
            return
        _, session_id, attach, _, op, _ = HEAD.unpack_from(command)
        changes = ((event, path) for event, path, _ in self._state.tree.events)
        try:
            if op == Op.CLOSE_SESSION and self._availability.serving and not self._state.is_worker:
                for path in (path for event, path in changes if event == EventType.NODE_DELETED):
                    self.log.ephemeral_deleted(session_id, path)
            elif op in AUDITED and self._is_from_here(session_id, attach):
                self.log.applied(command, error, reply, changes)
        except Exception:  # the command is applied, and its client must be answered
            log.failure("cannot write the audit line of a request")

    def _is_from_here(self, session_id: int, attach: int) -> bool:
        live = self._state.sessions.get(session_id)
        connections = (live.connection, live.former) if live else ()
        return (session_id, attach) in self._departed or any(each and each.attach == attach for each in connections)
