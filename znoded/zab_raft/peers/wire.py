"""Encodes and decodes the frames between members: a length, a kind byte, and untagged big-endian fields as in jute.

Appends are the hot path. Their entries are consecutive, so indexes are not sent. Terms, kinds and lengths are sent as
columns, which are packed and unpacked in bulk, followed by the entries' data.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import IntEnum, unique
from functools import lru_cache, partial
from io import BytesIO
from struct import Struct
from typing import Any, NamedTuple

from znoded.common.feature_level import Level
from znoded.jute.primitives import JuteError, Reader
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.errors import InvariantBroken
from znoded.zab_raft.core.messages import (
    AppendRequest,
    AppendResponse,
    EntryKind,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
    Message,
    ReadRequest,
    ReadResponse,
    Snapshot,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
    entries_from_rows,
)
from znoded.zab_raft.storage.entry_columns import columns_and_data, columns_layout, lengths_layout

#: The maximum size of a frame, excluding its length prefix.
FRAME_BYTES_LIMIT = 16 << 20


@unique
class FrameKind(IntEnum):
    """The kind of a frame between members, which determines the type of its record."""

    #: A message of the Raft core.
    RAFT = 1
    #: A `Forward`: commands for the leader to propose.
    FORWARD = 2
    #: A `Change`: one change of the membership for the leader to propose.
    CHANGE = 3
    #: A `Required`: the feature level of everything that follows. The handler never sees it.
    LEVEL = 5
    #: A `DigestRequest` of the leader.
    DIGEST_REQUEST = 6
    #: A `Digest` of the sender's state.
    DIGEST = 7
    #: Bytes, for the leader: the members in the sender's configuration file.
    CONFIGURED = 10
    #: Bytes, for every member: the tenants' resource usage at the sender.
    USAGE = 15
    #: Bytes, for every member: the proxies that follow the sender.
    PROXIES = 16
    #: Bytes, for the leader: a joining member requests a raft id that is not bound to its data directory.
    APPLICANT = 24
    #: A `Verdict` of the leader.
    DIGEST_VERDICT = 25
    #: Bytes, for the leader: the memory that the sender has for the tree.
    MEMORY = 30
    #: Bytes, for every member: the sender's fitness `Report`.
    REPORT = 31
    #: Bytes, for one member: a `ClusterSurvey` query, or the responses to one.
    SURVEY = 32
    #: Bytes, for every member: the sender's `Lineage`, sent on each link before any Raft message.
    LINEAGE = 33
    #: Bytes, for the leader: a report on the sender's sessions (see `common.session_reports`).
    TELL = 34
    #: Bytes, for the leader: an operator's request to transfer the leadership. It has the successor's number, if any.
    TRANSFER = 35


#: The feature level that a peer must support to be sent a kind of frame. All peers know the kinds without an entry.
FRAME_LEVELS: dict[FrameKind, Level] = {
    FrameKind.TELL: Level.TELL_FRAME,
    FrameKind.TRANSFER: Level.TRANSFER_FRAME,
}
#: The frame kinds that `PeerBus` sends only to the leader. It broadcasts all other kinds.
TO_LEADER = frozenset({FrameKind.TELL, FrameKind.TRANSFER, FrameKind.CONFIGURED, FrameKind.MEMORY})


class Forward(NamedTuple):
    """Commands forwarded to the leader of `term`, which proposes them in order."""

    term: int
    commands: Sequence[bytes]


class Change(NamedTuple):
    """A membership change forwarded to the leader of `term`, which proposes it."""

    term: int
    command: bytes


class Required(NamedTuple):
    """An announcement that all members must support this feature level from now on."""

    level: int


class DigestRequest(NamedTuple):
    """The leader's request that each member compute the digest of its state at log index `at`."""

    at: int


class Digest(NamedTuple):
    """The digest of a member's state as of log index `at`."""

    at: int
    value: int


class Verdict(NamedTuple):
    """The leader's ruling when members' states differ: the right state at log index `at` has the hash `value`."""

    term: int
    at: int
    value: int


FrameRecord = Message | Forward | Change | Required | DigestRequest | Digest | Verdict | bytes

_HEAD = Struct(">IB")
_COUNT = Struct(">I")
_ID = Struct(">Q")
_APPEND = Struct(">6QI")
_FORWARD = Struct(">QI")
_SNAPSHOT = Struct(">5Q")
_CONFIGURATION = Struct(">?Q")
#: The size of a Raft frame's prefix: the frame kind and the message code.
_CODE_BYTES = 2
_APPEND_END = _CODE_BYTES + _APPEND.size
_FORWARD_END = 1 + _FORWARD.size
_MIN_ENTRY_BYTES = 13
#: Aliases for the hot path: looking up an enum member costs as much as several calls.
RAFT, FORWARD = FrameKind.RAFT, FrameKind.FORWARD
_KINDS = list(EntryKind)
_kind_of = _KINDS.__getitem__  # twice as fast on a list as on a tuple


def encode_frame(kind: FrameKind, record: Any) -> bytes:
    """Encode `record`, whose type must match `kind`, as a length-prefixed frame. Raises ValueError if too long."""
    encode = _MESSAGE_ENCODERS[type(record)] if kind is RAFT else _ENCODERS[kind]
    body = b"".join(encode(record))
    size_bytes = 1 + len(body)
    if size_bytes > FRAME_BYTES_LIMIT:
        raise ValueError(f"a frame of {size_bytes} bytes; {FRAME_BYTES_LIMIT} are allowed")
    return _HEAD.pack(size_bytes, kind) + body


def decode_frame(payload: bytes) -> tuple[FrameKind, FrameRecord]:
    """Decode a frame, without its length prefix, into its kind and record. Raises JuteError if it is malformed."""
    decode = _MESSAGE_DECODERS.get(payload[:_CODE_BYTES])
    if decode is not None:
        return RAFT, decode(payload)
    kind = _OTHER_KINDS.get(payload[:1])
    if kind is None:
        raise JuteError(f"no frame begins with {payload[:_CODE_BYTES].hex() or 'nothing'}")
    return kind, _OTHER_DECODERS[kind](payload)


def _encode_append(code: bytes, message: AppendRequest) -> list[bytes]:
    sender, to, term, previous_index, previous_term, entries, commit = message
    columns, data = columns_and_data(entries)
    return [code, _APPEND.pack(sender, to, term, previous_index, previous_term, commit, len(entries)), columns, *data]


def _decode_append(payload: bytes) -> AppendRequest:
    rest_bytes = len(payload) - _APPEND_END
    if rest_bytes < 0:
        raise JuteError(f"an append of {len(payload)} bytes")
    sender, to, term, previous_index, previous_term, commit, count = _APPEND.unpack_from(payload, _CODE_BYTES)
    if not count and not rest_bytes:  # only announces the commit index
        return AppendRequest(sender, to, term, previous_index, previous_term, (), commit)
    _check_count(rest_bytes, count, _MIN_ENTRY_BYTES)
    columns = columns_layout(count)
    heads = columns.unpack_from(payload, _APPEND_END)
    try:
        kinds = list(map(_kind_of, heads[count : 2 * count]))
    except IndexError:
        raise JuteError(f"no entry has kind {max(heads[count : 2 * count])}") from None
    data = _slices(payload, _APPEND_END + columns.size, heads[2 * count :])
    first_index = previous_index + 1
    rows = zip(range(first_index, first_index + count), heads[:count], kinds, data, strict=True)
    entries = tuple(entries_from_rows(rows))
    return AppendRequest(sender, to, term, previous_index, previous_term, entries, commit)


def _encode_install(code: bytes, message: InstallSnapshot) -> list[bytes]:
    snapshot = message.snapshot
    head = _SNAPSHOT.pack(message.sender, message.to, message.term, snapshot.index, snapshot.term)
    return [code, head, *_encode_configuration(snapshot.configuration)]


def _decode_install(payload: bytes) -> InstallSnapshot:
    reader = Reader(payload, _CODE_BYTES)
    sender, to, term, index, snapshot_term = reader.unpack(_SNAPSHOT)
    configuration = _decode_configuration(reader)
    if reader.remaining:
        raise JuteError(f"{reader.remaining} bytes behind a snapshot")
    return InstallSnapshot(sender, to, term, Snapshot(index, snapshot_term, configuration))


def _encode_configuration(configuration: Configuration) -> list[bytes]:
    parts = configuration.voters, configuration.outgoing, configuration.learners, configuration.learners_next
    flags = _CONFIGURATION.pack(configuration.auto_leave, configuration.highest_id)
    return [flags, *[_COUNT.pack(len(ids)) + _ids(len(ids)).pack(*sorted(ids)) for ids in parts]]


def _decode_configuration(reader: Reader) -> Configuration:
    auto_leave, highest_id = reader.unpack(_CONFIGURATION)
    voters, outgoing, learners, learners_next = [_decode_ids(reader) for _ in range(4)]
    configuration = Configuration(voters, outgoing, learners, learners_next, auto_leave, highest_id)
    try:
        configuration.check()
    except InvariantBroken as error:
        raise JuteError(f"not a configuration: {error}") from error
    return configuration


def _decode_ids(reader: Reader) -> frozenset[int]:
    (count,) = reader.unpack(_COUNT)
    _check_count(reader.remaining, count, _ID.size)
    return frozenset(reader.unpack(_ids(count)))


def _encode_forward(forward: Forward) -> list[bytes]:
    commands = forward.commands
    count = len(commands)
    return [_FORWARD.pack(forward.term, count), lengths_layout(count).pack(*map(len, commands)), *commands]


def _decode_forward(payload: bytes) -> Forward:
    if len(payload) < _FORWARD_END:
        raise JuteError(f"forwarded commands of {len(payload)} bytes")
    term, count = _FORWARD.unpack_from(payload, 1)
    _check_count(len(payload) - _FORWARD_END, count, _COUNT.size)
    lengths = lengths_layout(count)
    return Forward(term, _slices(payload, _FORWARD_END + lengths.size, lengths.unpack_from(payload, _FORWARD_END)))


def _encode_change(change: Change) -> list[bytes]:
    return [_ID.pack(change.term), change.command]


def _decode_change(payload: bytes) -> Change:
    reader = Reader(payload, 1)
    (term,) = reader.unpack(_ID)
    return Change(term, payload[reader.position :])


def _encode_bytes(payload: bytes) -> list[bytes]:
    return [payload]


def _decode_bytes(payload: bytes) -> bytes:
    return payload[1:]


def _slices(payload: bytes, start: int, lengths: Sequence[int]) -> list[bytes]:
    """Split `payload[start:]` into byte strings of the given lengths. Raises JuteError unless they fill it exactly."""
    end = start + sum(lengths)
    if end != len(payload):
        raise JuteError(f"{len(lengths)} items end at byte {end}, their frame at byte {len(payload)}")
    stream = BytesIO(payload)  # makes no copy, and splits three times as fast as slicing in a loop
    stream.seek(start)
    return list(map(stream.read, lengths))


def _check_count(rest_bytes: int, count: int, min_item_bytes: int) -> None:
    """Raise JuteError if `count` items cannot fit into the remaining bytes. Call this before allocating them."""
    if count * min_item_bytes > rest_bytes:
        raise JuteError(f"{count} items need at least {count * min_item_bytes} bytes, {rest_bytes} are left")


@lru_cache(16)
def _ids(count: int) -> Struct:
    return Struct(f">{count}Q")


def _encode_fixed(layout: Struct, code: bytes, message: Any) -> list[bytes]:
    return [code + layout.pack(*message)]


def _decode_fixed(layout: Struct, message: type[Any], payload: bytes) -> Any:
    if len(payload) != _CODE_BYTES + layout.size:
        raise JuteError(f"a message of {len(payload)} bytes, {_CODE_BYTES + layout.size} belong there")
    return tuple.__new__(message, layout.unpack_from(payload, _CODE_BYTES))


def _decode_numbers(layout: Struct, make: Callable[..., Any], payload: bytes) -> Any:
    if len(payload) != 1 + layout.size:
        raise JuteError(f"a frame of {len(payload)} bytes, expected {1 + layout.size}")
    return make(*layout.unpack_from(payload, 1))


def _code(message: type[Any]) -> bytes:
    """Return the byte that identifies this Raft message type on the wire."""
    return bytes([_MESSAGES[message][0]])


#: Message -> its code, and the layout of its fields if all of them are numbers and flags.
_MESSAGES: dict[type[Any], tuple[int, str]] = {
    AppendRequest: (1, ""),
    AppendResponse: (2, ">4Q?QQ?"),
    Heartbeat: (3, ">5Q"),
    HeartbeatResponse: (4, ">4Q"),
    VoteRequest: (5, ">3Q??4Q"),
    VoteResponse: (6, ">3Q??2Q"),
    InstallSnapshot: (7, ""),
    TimeoutNow: (8, ">3Q"),
    ReadRequest: (9, ">4Q"),
    ReadResponse: (10, ">5Q?"),
}
_MESSAGE_ENCODERS: dict[type[Any], Callable[[Any], list[bytes]]] = {
    AppendRequest: partial(_encode_append, _code(AppendRequest)),
    InstallSnapshot: partial(_encode_install, _code(InstallSnapshot)),
}
_MESSAGE_DECODERS: dict[bytes, Callable[[bytes], Any]] = {
    bytes([RAFT]) + _code(AppendRequest): _decode_append,
    bytes([RAFT]) + _code(InstallSnapshot): _decode_install,
}
for _class, (_, _layout) in _MESSAGES.items():
    if _layout:
        _MESSAGE_ENCODERS[_class] = partial(_encode_fixed, Struct(_layout), _code(_class))
        _MESSAGE_DECODERS[bytes([RAFT]) + _code(_class)] = partial(_decode_fixed, Struct(_layout), _class)

_ENCODERS: dict[FrameKind, Callable[[Any], list[bytes]]] = {
    FrameKind.FORWARD: _encode_forward,
    FrameKind.CHANGE: _encode_change,
}
_OTHER_DECODERS: dict[FrameKind, Callable[[bytes], Any]] = {
    FrameKind.FORWARD: _decode_forward,
    FrameKind.CHANGE: _decode_change,
}
#: Frames whose records hold only numbers.
_NUMBER_FRAMES: dict[FrameKind, tuple[type[Any], str]] = {
    FrameKind.LEVEL: (Required, ">B"),
    FrameKind.DIGEST_REQUEST: (DigestRequest, ">Q"),
    FrameKind.DIGEST: (Digest, ">2Q"),
    FrameKind.DIGEST_VERDICT: (Verdict, ">3Q"),
}
for _kind, (_class, _layout) in _NUMBER_FRAMES.items():
    _ENCODERS[_kind] = partial(_encode_fixed, Struct(_layout), b"")
    _OTHER_DECODERS[_kind] = partial(_decode_numbers, Struct(_layout), _class)
# Every other kind carries plain bytes.
for _kind in FrameKind:
    if _kind is not RAFT and _kind not in _ENCODERS:
        _ENCODERS[_kind], _OTHER_DECODERS[_kind] = _encode_bytes, _decode_bytes
_OTHER_KINDS = {bytes([kind]): kind for kind in _OTHER_DECODERS}
