"""The commands that a server makes itself: what clients never ask for in these words, but the log has to decide."""

from __future__ import annotations

from znoded import __version__
from znoded.common.feature_level import Level
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.primitives import Reader, encode_buffer, encode_int, encode_long, encode_ustring
from znoded.tree.commands import ATTACH, EXPIRY_SEQUENCE, HEAD, Command, encode_command
from znoded.tree.keyspace import UNSET
from znoded.tree.options import TreeOptions


def new_session(time_ms: int, session: int, attach: int, timeout_ms: int, password: bytes | None) -> bytes:
    """Create the session `session`. `password` is 16 bytes, or None: the one that the cluster's secret makes."""
    record = encode_int(timeout_ms) + encode_buffer(password)
    return encode_command(time_ms, session, attach, 0, Op.CREATE_SESSION, b"", record)


def attach_session(time_ms: int, session: int, attach: int, timeout_ms: int) -> bytes:
    """Let a connection take a session over, with a timeout negotiated anew. `attach` is its `next_attach`."""
    return encode_command(time_ms, session, attach, 0, ATTACH, b"", encode_int(timeout_ms))


def close_unconnected(time_ms: int, session: int, attach: int, sequence: int) -> bytes:
    """End a session whose client has no connection; of no effect if it wrote by one since."""
    return encode_command(time_ms, session, attach, sequence, Op.CLOSE_SESSION, b"", b"")


def expire_session(time_ms: int, session: int, attach: int, term: int) -> bytes:
    """End a session that was silent too long; of no effect if it was taken over, or the leader replaced, since."""
    return encode_command(time_ms, session, attach, EXPIRY_SEQUENCE, Op.CLOSE_SESSION, b"", encode_long(term))


def commit_probe(time_ms: int) -> bytes:
    """Of no effect at any feature level: the expiry of session 0, which never exists."""
    return expire_session(time_ms, 0, 0, 0)


def sweep_node(time_ms: int, path: bytes, mzxid: int, pzxid: int) -> bytes:
    """Delete an empty container or TTL node, or a kept ephemeral; of no effect if it changed since these zxids."""
    record = encode_ustring(path) + encode_long(mzxid) + encode_long(pzxid)
    return encode_command(time_ms, 0, 0, 0, Op.DELETE_CONTAINER, b"", record)


def new_term(time_ms: int, term: int, cell_secret: bytes, options: TreeOptions, level: int = Level.BASE) -> bytes:
    """Begin a leader's term, with its options and level. `cell_secret` becomes the cluster's if it has none yet."""
    record = encode_long(term) + encode_buffer(cell_secret) + encode_buffer(options.encode(level))
    if level >= Level.ONE_ENGINE:
        limit_bytes = UNSET if options.keyspace_bytes is None else options.keyspace_bytes
        record += encode_int(level) + encode_ustring(__version__.encode()) + encode_long(limit_bytes)
    return encode_command(time_ms, 0, 0, 0, Command.NEW_TERM, b"", record)


def made_reconfig(command: bytes, membership: bytes, text: bytes) -> bytes:
    """A client's reconfig, as its leader makes it: `text` is the configuration without its version."""
    return _decided(command, ErrorCode.OK, membership, text)


def refused_reconfig(command: bytes, err: ErrorCode) -> bytes:
    """A client's reconfig, as its leader refuses it."""
    return _decided(command, err, b"", b"")


def _decided(command: bytes, err: ErrorCode, membership: bytes, text: bytes) -> bytes:
    """Raises JuteError for bytes that are no command."""
    time_ms, session, attach, sequence, _, _ = Reader(command).unpack(HEAD)
    record = encode_int(err) + encode_buffer(membership) + encode_buffer(text) + encode_buffer(command)
    return encode_command(time_ms, session, attach, sequence, Command.DECIDED_RECONFIG, b"", record)


def new_roster(time_ms: int, membership: bytes, text: bytes) -> bytes:
    """The command SET_MEMBERSHIP; of no effect if nothing changes. `text` is the configuration without its version."""
    record = encode_long(time_ms) + encode_buffer(membership) + encode_buffer(text)
    return encode_command(time_ms, 0, 0, 0, Command.SET_MEMBERSHIP, b"", record)
