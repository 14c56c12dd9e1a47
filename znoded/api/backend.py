"""The API handlers' access to their member: read barriers, session checks and writes."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple, Protocol

from twisted.internet.defer import Deferred

from znoded.api import errors
from znoded.api.calls import Call
from znoded.api.errors import api_errors
from znoded.api.items import Fields, text_of
from znoded.api.reads import READ_LANE, Reads, ZnodeReader
from znoded.api.waiting import WAIT_TIMEOUT_S, Waiting
from znoded.jute.errors import ErrorCode
from znoded.jute.primitives import Reader
from znoded.net.http.turns import WAKE_LANE
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.scheduler import scheduled
from znoded.server.availability import Availability
from znoded.server.backend import Backend as Log
from znoded.server.limiter import Limiter
from znoded.server.sessions.local_session import Busy, LocalSession, NotWritten, OutcomeUnknown
from znoded.server.sessions.unconnected import UnconnectedSessions
from znoded.server.state import ServerState
from znoded.tree.acl import Identities
from znoded.tree.commands import encode_identities
from znoded.tree.history.history import History
from znoded.tree.tenants.writes import explain
from znoded.tree.txn_records import NONE_FAILED, Kind, TxnReply, TxnRequest

#: The overhead of a transaction's log command, in addition to the request and the caller's identities.
COMMAND_BYTES = 64
LINEARIZABLE = "linearizable"


class Committed(NamedTuple):
    """The reply and the revision of a committed transaction."""

    reply: TxnReply
    revision: int


class TenantRules(Protocol):
    """Applies tenants' rate limits and watch quotas to API calls, and says why a tenant's key was denied.

    The `charge` and `count` methods raise ApiError to reject a call.
    """

    async def charge(self, call: Call, operation: str, request: Fields, identities: Identities) -> None: ...

    def charge_root_range(self, call: Call, items: list[Fields], identities: Identities) -> Deferred[float]: ...

    def count_stream(self, path: bytes, on_end: Callable[[Callable[[], object]], None]) -> None: ...

    def explain(self, error: errors.ApiError, operation: str, identities: Identities) -> errors.ApiError: ...


class Backend:
    """Gives the API's handlers the member's state, its read barrier, and a way to write transactions."""

    def __init__(
        self,
        *,
        state: ServerState,
        availability: Availability,
        limiter: Limiter,
        log: Log,
        reactor: Reactor,
        reads: Reads,
        session: LocalSession,
        sessions: UnconnectedSessions,
        waiting: Waiting,
        tenants: TenantRules,
    ) -> None:
        """Create a backend that writes through the internal `session`. `sessions` tracks the API clients' sessions."""
        self.state = state
        self.tree = state.tree
        self.availability = availability
        self.limiter = limiter
        self.log = log
        self.reactor = reactor
        self.reads = reads
        self._session = session
        self.sessions = sessions
        self.waiting = waiting
        self.tenants = tenants

    def start(self) -> None:
        """Start accepting writes and observing the tree."""
        self._session.start()
        self.waiting.start()

    def stop(self) -> None:
        """Stop observing the tree and accepting writes."""
        self.waiting.stop()
        self._session.stop()

    @property
    def revision(self) -> int:
        """The last revision that this member has applied."""
        return self.tree.zxid

    @property
    def value_limit_bytes(self) -> int:
        """The maximum total size of the keys and values in one transaction."""
        return self.state.limits.frame_bytes - COMMAND_BYTES

    @property
    def history(self) -> History:
        """The tree's history of recent changes."""
        return self.tree.history

    # ---- reads

    def require_role(self, path: bytes, identities: Identities) -> None:
        """Raise no_auth unless the caller's roles in the tenant of `path` allow reading. Call this before the read."""
        with api_errors():
            ZnodeReader(self.reads, identities).require_role(path)

    async def read_barrier(self, lane: str = READ_LANE) -> None:
        """Wait until this member has applied every write that was committed before the call. Raises not_leader.

        Afterwards the caller is resumed through the reactor's work queue named `lane`.
        """
        with api_errors():
            await self.reads.barrier(WAIT_TIMEOUT_S, lane=lane)

    async def require_session(self, session_id: int, lane: str = WAKE_LANE) -> None:
        """Wait until the leader has received this member's keep-alives for a session, and confirmed that it is alive.

        Raises session_expired, not_leader and outcome_unknown.
        """
        await self.read_barrier(lane)
        if (live := self.state.sessions.get(session_id)) is not None:
            # A standalone server has no read index to wait for, and may be writing the expiry.
            await self.waiting.until(lambda: not live.closing or session_id not in self.tree.sessions)
        if session_id not in self.tree.sessions or session_id in self.tree.moves.ending:
            raise errors.session_expired()

    # ---- writes

    async def write(self, request: TxnRequest, identities: Identities) -> Committed:
        """Propose a transaction on behalf of a client with `identities`, and wait for its result.

        Raises value_too_large, busy, not_leader, outcome_unknown, or the error with which the tree rejects it.
        """
        record = request.encode()
        encoded = encode_identities(identities)
        if len(record) > self.value_limit_bytes:
            raise errors.value_too_large(self.value_limit_bytes)
        if self.availability.follows:
            raise errors.migrating()
        if self.log.sessions_only:
            raise errors.files_lost()
        if not self.log.writable:
            raise errors.disk_full() if self.availability.serving else errors.stopping()
        try:
            written = await scheduled(self.reactor, self._session.write(record, encoded), WAKE_LANE)
        except Busy:
            raise errors.busy() from None
        except NotWritten:
            raise errors.not_leader() from None
        except OutcomeUnknown:
            raise errors.outcome_unknown() from None
        if written.error == ErrorCode.UNIMPLEMENTED and self.availability.follows:
            raise errors.migrating()
        if written.error == ErrorCode.NO_AUTH:
            compared = (compare.path or b"" for compare in request.compares or ())
            denied = (path for path in compared if not self.tree.may_read(path, self.tree.acls.get(path), identities))
            raise errors.no_auth(text_of(next(denied, b"")))
        if written.error:
            raise errors.of_refusal(written.error)
        reply = TxnReply.decode(Reader(written.body))
        if reply.failed != NONE_FAILED:
            ops = (request.then if reply.holds else request.otherwise) or ()
            path, value = ops[reply.failed].path or b"", ops[reply.failed].data or b""
            key = path.decode(errors="replace")
            if (
                reply.err == ErrorCode.BAD_ARGUMENTS
                and self.tree.roles_let_read(path, identities)
                and (why := explain(self.tree, path, value))
            ):
                raise errors.refused_value(why, key, reply.failed)
            if reply.err == ErrorCode.NO_NODE and ops[reply.failed].kind in (Kind.CREATE, Kind.PUT):
                raise errors.no_such_parent(key, reply.failed)
            raise errors.of_refusal(reply.err, key, reply.failed, dict(self.tree.txn_refusals).get(written.zxid, ()))
        return Committed(reply, written.zxid)


def after_barrier(backend: Backend) -> Fields:
    """Return the `revision` and `consistency` fields of a response that follows a write or a read barrier."""
    return {"revision": backend.revision, "consistency": LINEARIZABLE}
