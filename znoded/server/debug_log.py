"""Debug logging of session events and failed requests. It never includes znode data or credentials."""

from __future__ import annotations

from contextlib import suppress

from twisted.logger import Logger

from znoded.common.addresses import Address
from znoded.jute.errors import ErrorCode
from znoded.jute.multi import MultiReply
from znoded.jute.op_traits import Trait, ops_with
from znoded.jute.ops import Op
from znoded.jute.primitives import JuteError, Reader
from znoded.jute.records import ErrorReply
from znoded.net.log_level import threshold
from znoded.net.rate_limited_log import printable
from znoded.server.connection import ClientConnection
from znoded.tree.acl import login_texts
from znoded.tree.commands import HEAD, HEAD_BYTES

_WITH_PATH = ops_with(Trait.TENANT_PATH)
_OP_NAMES: dict[int | None, str] = {op: op.name for op in Op}
_ERROR_NAMES: dict[int, str] = {error: error.name for error in ErrorCode}

log = Logger()


def session(session_id: int, address: str, what: str) -> None:
    """Log a session event at debug level. `session_id` is 0 for a client that has no session yet."""
    if threshold.is_debug:
        text = "session {session} of {address}: {what}"
        log.debug(text, event="session", session=f"0x{session_id & (1 << 64) - 1:x}", address=address, what=what)


def client(connection: ClientConnection, what: str, session_id: int = 0) -> None:
    """Log a debug event for a connection's session, or for the `session_id` that the client wants to resume."""
    if threshold.is_debug and not connection.is_own:
        session(session_id or connection.session_id, str(Address(connection.host, connection.port)), what)


def logins(connection: ClientConnection) -> None:
    """Log the client's authenticated identities, if it has any."""
    if threshold.is_debug and (names := login_texts(connection.identities)):
        client(connection, f"login as {printable(', '.join(names))}")


def refused(connection: ClientConnection, xid: int, error: int, op: int | None = None, record: bytes = b"") -> None:
    """Log a request that is answered with an error. Of its record, only the path is shown."""
    if not threshold.is_debug:
        return
    request = _OP_NAMES.get(op, "request")
    with suppress(JuteError):
        if op in _WITH_PATH and (path := Reader(record).buffer()):
            request += " " + printable(path.decode(errors="replace"))
    client(connection, f"{request} (xid {xid}) refused: {_ERROR_NAMES.get(error, 'error')} ({error:d})")


def write_answered(connection: ClientConnection, xid: int, command: bytes, error: int, reply: bytes) -> None:
    """Log a write if it has failed. A multi has its error in the reply, at the operation that caused it."""
    *_, op, identities_bytes = HEAD.unpack_from(command)
    if op == Op.MULTI and not error:
        with suppress(JuteError):
            errors = (each.err for _, each in MultiReply.decode(Reader(reply)).results if isinstance(each, ErrorReply))
            error = next(filter(None, errors), 0)
    if error:
        refused(connection, xid, error, op, command[HEAD_BYTES + identities_bytes :])
