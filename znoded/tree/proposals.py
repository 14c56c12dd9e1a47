"""Builders for the commands that a server proposes itself, such as session creation, expiry and a new term."""

from __future__ import annotations

from znoded import __version__
from znoded.common.feature_level import Level
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.primitives import LONG, Reader, encode_buffer, encode_int, encode_long, encode_ustring
from znoded.tree.commands import ATTACH, EXPIRY_SEQUENCE, HEAD, Command, encode_command
from znoded.tree.history.endings import Ending, ending_in
from znoded.tree.keyspace import UNSET
from znoded.tree.options import TreeOptions


def new_session(time_ms: int, session: int, attach: int, timeout_ms: int, password: bytes | None) -> bytes:
    """Build the command that creates a session. `password` has 16 bytes; None derives it from the cluster secret."""
    record = encode_int(timeout_ms) + encode_buffer(password)
    return encode_command(time_ms, session, attach, 0, Op.CREATE_SESSION, b"", record)


def attach_session(time_ms: int, session: int, attach: int, timeout_ms: int) -> bytes:
    """Build the command that moves a session to a new connection, whose number is `attach` (see `next_attach`)."""
    return encode_command(time_ms, session, attach, 0, ATTACH, b"", encode_int(timeout_ms))


def close_unconnected(time_ms: int, session: int, attach: int, sequence: int, ending: Ending = Ending()) -> bytes:
    """Build the command that closes a session from outside its client's connection, as the HTTP API does.

    `attach` identifies the session's latest connection, and `sequence` is the number of its next command. The close is
    refused if another command of the session is applied before it.
    """
    record = ending._replace(identities=b"").encode()
    return encode_command(time_ms, session, attach, sequence, Op.CLOSE_SESSION, ending.identities, record)


def expire_session(time_ms: int, session: int, attach: int, term: int, ending: Ending = Ending()) -> bytes:
    """Build the command that expires a session. It is refused if the client reconnects or the leader changes first."""
    record = encode_long(term) + ending.encode()
    return encode_command(time_ms, session, attach, EXPIRY_SEQUENCE, Op.CLOSE_SESSION, b"", record)


def ending_of_expiry(command: bytes) -> Ending:
    """Return what the command of an expiry tells of its cause and its client."""
    return ending_in(command[HEAD.size + LONG.size :])


def commit_probe(time_ms: int) -> bytes:
    """Build a no-op command, to see whether the cluster can commit. It expires session 0, which never exists."""
    return expire_session(time_ms, 0, 0, 0)


def sweep_node(time_ms: int, path: bytes, mzxid: int, pzxid: int) -> bytes:
    """Build the command that deletes an expired container, TTL znode or leftover lock, if it still has these zxids."""
    record = encode_ustring(path) + encode_long(mzxid) + encode_long(pzxid)
    return encode_command(time_ms, 0, 0, 0, Op.DELETE_CONTAINER, b"", record)


def new_term(time_ms: int, term: int, cell_secret: bytes, options: TreeOptions, level: int = Level.BASE) -> bytes:
    """Build the command that replicates a leader's term and options. `cell_secret` is ignored if one is set."""
    record = encode_long(term) + encode_buffer(cell_secret) + encode_buffer(options.encode(level))
    if level >= Level.ONE_ENGINE:
        limit_bytes = UNSET if options.keyspace_bytes is None else options.keyspace_bytes
        record += encode_int(level) + encode_ustring(__version__.encode()) + encode_long(limit_bytes)
    return encode_command(time_ms, 0, 0, 0, Command.NEW_TERM, b"", record)


def accepted_reconfig(command: bytes, membership: bytes, text: bytes) -> bytes:
    """Wrap a client's reconfig with the accepted result: the new `membership`, and its `server.N` lines as `text`."""
    return _wrap_reconfig(command, ErrorCode.OK, membership, text)


def refused_reconfig(command: bytes, err: ErrorCode) -> bytes:
    """Wrap a client's reconfig in a log command that changes nothing and answers the client with the error `err`."""
    return _wrap_reconfig(command, err, b"", b"")


def _wrap_reconfig(command: bytes, err: ErrorCode, membership: bytes, text: bytes) -> bytes:
    """Build the log command that holds a client's reconfig and the leader's verdict. Raises JuteError if truncated."""
    time_ms, session, attach, sequence, _, _ = Reader(command).unpack(HEAD)
    record = encode_int(err) + encode_buffer(membership) + encode_buffer(text) + encode_buffer(command)
    return encode_command(time_ms, session, attach, sequence, Command.DECIDED_RECONFIG, b"", record)


def new_membership(time_ms: int, membership: bytes, text: bytes) -> bytes:
    """Build the idempotent command that stores an encoded `membership`. `text` lists it as `server.N` lines."""
    record = encode_long(time_ms) + encode_buffer(membership) + encode_buffer(text)
    return encode_command(time_ms, 0, 0, 0, Command.SET_MEMBERSHIP, b"", record)
