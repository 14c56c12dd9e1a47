"""The format of commands, the log entries that the tree applies. Each is a request plus its time, session and sender.

    head {time, session, attach, sequence, op, length of the identities} · vector<{scheme, id}> · the request record

`attach` identifies the session's connection, and `sequence` numbers that connection's commands (see `sessions`).
A client's request is stored as it was sent, without its header. The op is a `Command` or one of ZooKeeper's ops. The
server itself proposes three of ZooKeeper's ops, with these records:

    createSession     int timeout_ms, buffer password or null (then derived from the cluster's secret)
    closeSession      long term, an `Ending` (an expiry; refused if the session's connection or the term has changed)
    deleteContainer   ustring path, long mzxid, long pzxid; refused unless the znode still has these zxids

The record of a client's closeSession is an `Ending` that its server adds. In older logs, both kinds lack it.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable
from enum import IntEnum, unique
from functools import lru_cache
from typing import TypeVar

from znoded.common.feature_level import Level
from znoded.jute.primitives import LONG, Reader, encode_ustring, encode_vector
from znoded.tree.acl import Identity, indexed_identities

#: Time in ms since the epoch, session id, attach, sequence, op, length of the identities in bytes.
HEAD = struct.Struct(">qqqqii")
HEAD_BYTES = HEAD.size
TIME_BYTES = LONG.size
#: The bytes of a command that hold its session id.
SESSION_SLICE = slice(8, 16)
#: The bytes that hold the session id and attach. Client commands with the same key must stay in order.
FLOW_KEY = slice(TIME_BYTES, TIME_BYTES + 2 * LONG.size)


@unique
class Command(IntEnum):
    """The ops that znoded adds to ZooKeeper's. Each has its op code in the log, and the feature level it needs.

    A feature level is a cluster-wide version number that keeps new ops away from members too old for them. The server
    never accepts these ops from a client. The comments describe each op's record.
    """

    level: Level

    def __new__(cls, number: int, level: Level) -> Command:
        command = int.__new__(cls, number)
        command._value_, command.level = number, level
        return command

    #: long term, buffer cluster secret, buffer options; from level 2: int level, ustring version, long keyspace limit.
    NEW_TERM = -20, Level.BASE
    #: A reconfig as the leader decided it: int error, buffer membership, buffer its text, buffer the client's command.
    DECIDED_RECONFIG = -21, Level.BASE
    SET_MEMBERSHIP = -22, Level.BASE  # long time_ms, buffer membership, buffer its text
    #: Moves a session to a new connection; commands from older connections are then refused. Record: int timeout_ms.
    ATTACH = -23, Level.BASE
    TXN = -24, Level.BASE  # a write of the HTTP API: a `TxnRequest`
    RECEIPTS = -33, Level.ONE_ENGINE  # which watch events clients have received: pairs of long session, long zxid

    # Live migration. In the phase decisions and LINK, `sequence` holds the migration generation that the proposer saw.
    #: byte phase (FOLLOWING as the first command of a new cluster, or FROZEN), long term.
    MIGRATION_BEGIN = -40, Level.ONE_ENGINE
    CUTOVER = -41, Level.ONE_ENGINE  # boolean forced
    MIGRATION_THAW = -42, Level.ONE_ENGINE  # no record
    MIGRATION_DISCARD = -43, Level.ONE_ENGINE  # no record
    MIGRATION_FINISH = -44, Level.ONE_ENGINE  # no record
    SHOW_CONFIG = -45, Level.ONE_ENGINE  # buffer: the text for /zookeeper/config, or null for the cluster's own
    DIVERGE = -46, Level.ONE_ENGINE  # the reason, as text
    LINK = -47, Level.ONE_ENGINE  # long link id
    #: long link id, a piece of the difference to ZooKeeper's snapshot (`migration.pieces`).
    LINK_LOAD = -48, Level.ONE_ENGINE
    #: long link id, long epoch, long zxid of the snapshot or 0, long writes that the snapshot shows, buffer servers.
    LINK_UP = -49, Level.ONE_ENGINE
    LINK_DOWN = -50, Level.ONE_ENGINE  # long link id
    #: long link id, the request being answered, ZooKeeper's txn. Session, attach and sequence are that request's.
    LEGACY_TXN = -51, Level.ONE_ENGINE
    #: No record. Makes a round trip through ZooKeeper, after all its earlier commits. `attach` is the proposer's token.
    BARRIER = -52, Level.ONE_ENGINE
    NOTE = -53, Level.ONE_ENGINE  # a message to the other members; does not change the state
    SET_BOARD = -54, Level.SAFETY  # the shared progress record of `znoded migrate run`

    # A tenant's move. The record of each MOVE_ is a `moves.commands.Step`.
    #: At the source: `generation` is the current generation, `number` the next; the peer is the target.
    MOVE_FREEZE = -60, Level.TENANT_MOVES
    MOVE_THAW = -61, Level.TENANT_MOVES  # at the source: abort the move
    MOVE_RELEASE = -62, Level.TENANT_MOVES  # at the source: the point of no return. `payload` is the checksum
    #: At the target: `generation` is the new generation, `number` the count of znodes to load; the peer is the source.
    MOVE_RECEIVE = -63, Level.TENANT_MOVES
    MOVE_LOAD = -64, Level.TENANT_MOVES  # at the target: `number` is the index of the first item in `payload`
    MOVE_ACTIVATE = -65, Level.TENANT_MOVES  # at the target: the tenant becomes writable
    MOVE_PURGE = -66, Level.TENANT_MOVES  # at either: remove the paths in `payload`, or end the move if nothing is left
    MOVE_FORGET = -67, Level.TENANT_MOVES  # at a cluster that the tenant left: its name is free again
    END_SESSIONS = -68, Level.TENANT_MOVES  # the ids of the sessions that must time out, each a long

    RAISE_ALARM = -70, Level.SAFETY  # an `Alarm`: ustring subject, long log index, long time_ms
    CLEAR_ALARMS = -71, Level.SAFETY  # a vector of alarms
    #: long term, then pairs of byte member number, long memory capacity of that voter's tree in bytes.
    SET_MEMORY = -80, Level.HEALING


#: Plain ints for the hot path: looking up an enum member is slower.
ATTACH, TXN = int(Command.ATTACH), int(Command.TXN)
#: The sequence number that marks a closeSession as an expiry, not a client's request.
EXPIRY_SEQUENCE = -1

#: Cache sizes, in entries, for short and for long encoded identities. Connections keep sending the same ones.
CACHED_SHORT_IDENTITIES, CACHED_LONG_IDENTITIES = 4096, 64
SHORT_IDENTITIES_BYTES = 256

T = TypeVar("T")


def encode_command(
    time_ms: int, session: int, attach: int, sequence: int, op: int, identities: bytes, record: bytes
) -> bytes:
    """Encode a request, whose body is `record`, as a log entry for the tree to apply.

    `time_ms` is wall clock time. `attach` tells the session's successive connections apart, and `sequence` numbers the
    commands of one connection. `identities` is the sender's encoded identities; empty for the server's own commands.
    """
    return HEAD.pack(time_ms, session, attach, sequence, op, len(identities)) + identities + record


def with_time(commands: Iterable[bytes], time_ms: int) -> list[bytes]:
    """Return the commands with their timestamps replaced by `time_ms`."""
    stamp = LONG.pack(time_ms)
    return [stamp + command[TIME_BYTES:] for command in commands]


def encode_identities(identities: Iterable[Identity]) -> bytes:
    """Encode a connection's identities for use in its commands."""
    return encode_vector(list(identities), lambda identity: encode_ustring(identity[0]) + encode_ustring(identity[1]))


def _read_identity(reader: Reader) -> Identity:
    return reader.ustring() or b"", reader.ustring() or b""


def read_identities(reader: Reader) -> tuple[Identity, ...]:
    """Read the result of `encode_identities`. Raises JuteError."""
    return tuple(reader.vector(_read_identity, min_item_bytes=8) or ())


def decode_identities(identities: bytes) -> tuple[Identity, ...]:
    """Decode the result of `encode_identities`. Empty input means no identities. Raises JuteError."""
    return indexed_identities(read_identities(Reader(identities)) if identities else ())


def cached_by_identities(function: Callable[[bytes], T]) -> Callable[[bytes], T]:
    """Memoize a function that takes encoded identities. Long inputs get a smaller cache, to bound the memory."""
    short, long = lru_cache(CACHED_SHORT_IDENTITIES)(function), lru_cache(CACHED_LONG_IDENTITIES)(function)
    return lambda identities: short(identities) if len(identities) <= SHORT_IDENTITIES_BYTES else long(identities)


cached_identities = cached_by_identities(decode_identities)
