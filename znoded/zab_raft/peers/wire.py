"""The frames that members exchange, as bytes: a kind, and a record of jute's big-endian numbers without tags.

An append is the hot one. Its entries follow each other without a gap, so their indexes are not sent; their terms, kinds
and lengths are columns, each packed and unpacked as a whole, and their bytes come last.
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

#: No frame, without its length, is longer.
FRAME_BYTES_LIMIT = 16 << 20


@unique
class FrameKind(IntEnum):
    """What a frame carries, and so the type of its record."""

    #: A message of the core.
    RAFT = 1
    #: A `Forward`: commands for the leader to propose.
    FORWARD = 2
    #: A `Change`: one change of the membership for the leader to propose.
    CHANGE = 3
    #: Bytes, for the leader: the sessions that the sender heard.
    TELL = 4
    #: A `Required`: the feature level of everything that follows. The handler never sees it.
    LEVEL = 5
    #: A `DigestRequest` of the leader.
    DIGEST_REQUEST = 6
    #: A `Digest` of the sender's state.
    DIGEST = 7
    #: Bytes, for the leader: the members in the sender's configuration file.
    CONFIGURED = 10
    #: Bytes, for every member: what tenants used at the sender.
    USAGE = 15
    #: Bytes, for every member: the proxies that follow the sender.
    PROXIES = 16
    #: Bytes, for the leader: a blank member asks for a raft id that is not bound to it.
    APPLICANT = 24
    #: A `Verdict` of the leader.
    DIGEST_VERDICT = 25
    #: Bytes, for the leader: the memory that the sender has for the tree.
    MEMORY = 30
    #: Bytes, for every member: the sender's fitness `Report`.
    REPORT = 31
    #: Bytes, for one member: a question of a `ClusterSurvey`, or the answers to one.
    SURVEY = 32
    #: Bytes, for every member: the sender's `Lineage`, before any message of the core on a link.
    LINEAGE = 33


#: The feature level that a peer must support to be sent a kind of frame. All peers know the kinds without an entry.
FRAME_LEVELS: dict[FrameKind, Level] = {
    FrameKind.LEVEL: Level.ONE_ENGINE,
    FrameKind.DIGEST_REQUEST: Level.ONE_ENGINE,
    FrameKind.DIGEST: Level.ONE_ENGINE,
    FrameKind.CONFIGURED: Level.ONE_ENGINE,
    FrameKind.USAGE: Level.ONE_ENGINE,
    FrameKind.PROXIES: Level.TENANT_MOVES,
    FrameKind.APPLICANT: Level.SAFETY,
    FrameKind.DIGEST_VERDICT: Level.SAFETY,
    FrameKind.MEMORY: Level.HEALING,
    FrameKind.REPORT: Level.HEALING,
    FrameKind.SURVEY: Level.HEALING,
    FrameKind.LINEAGE: Level.LINEAGE,
}
#: Frames of bytes that the `PeerBus` sends to the leader. It sends the others to all members.
TO_LEADER = frozenset({FrameKind.TELL, FrameKind.CONFIGURED, FrameKind.MEMORY})


class Forward(NamedTuple):
    """Commands that a member wants proposed, in order, by the leader of `term`."""

    term: int
    commands: Sequence[bytes]


class Change(NamedTuple):
    """A change of the membership that a member wants proposed by the leader of `term`."""

    term: int
    command: bytes


class Required(NamedTuple):
    """The sender requires this feature level of all members from now on."""

    level: int


class DigestRequest(NamedTuple):
    """Every member is to compute the digest of its state as of log index `at`."""

    at: int


class Digest(NamedTuple):
    """The digest of a member's state as of log index `at`."""

    at: int
    value: int


class Verdict(NamedTuple):
    """The leader of `term` has decided that `value` is the right digest as of log index `at`."""

    term: int
    at: int
    value: int


FrameRecord = Message | Forward | Change | Required | DigestRequest | Digest | Verdict | bytes

_HEAD = Struct(">IB")
_COUNT = Struct(">I")
_ID = Struct(">Q")
_APPEND = Struct(">6QI")
_SNAPSHOT = Struct(">5Q")
_CONFIGURATION = Struct(">?Q")
#: Of the frame's kind and the message's code.
_CODE_BYTES = 2
_APPEND_END = _CODE_BYTES + _APPEND.size
_ENTRY_LEAST_BYTES = 13
#: For code that every message passes: to look up the member of an enum takes several calls' time.
RAFT = FrameKind.RAFT
_KINDS = list(EntryKind)
_kind_of = _KINDS.__getitem__  # that of a list takes half as long as that of a tuple


def encode_frame(kind: FrameKind, record: Any) -> bytes:
    """The whole frame, its length in front; the record's type is the one that belongs to the kind.

    Raises ValueError if it would be too long.
    """
    encode = _MESSAGE_ENCODERS[type(record)] if kind is RAFT else _ENCODERS[kind]
    body = b"".join(encode(record))
    size_bytes = 1 + len(body)
    if size_bytes > FRAME_BYTES_LIMIT:
        raise ValueError(f"a frame of {size_bytes} bytes; {FRAME_BYTES_LIMIT} are allowed")
    return _HEAD.pack(size_bytes, kind) + body


def decode_frame(payload: bytes) -> tuple[FrameKind, FrameRecord]:
    """Kind and record of a frame without its length. Raises JuteError unless the bytes are exactly that."""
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
    if not count and not rest_bytes:  # the notice of a commit
        return AppendRequest(sender, to, term, previous_index, previous_term, (), commit)
    if count * _ENTRY_LEAST_BYTES > rest_bytes:  # before anything is allocated for them
        raise JuteError(f"{count} entries need at least {count * _ENTRY_LEAST_BYTES} bytes, {rest_bytes} are left")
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
    _check_count(reader, count, _ID.size)
    return frozenset(reader.unpack(_ids(count)))


def _encode_forward(forward: Forward) -> list[bytes]:
    commands = forward.commands
    count = len(commands)
    return [_ID.pack(forward.term), _COUNT.pack(count), lengths_layout(count).pack(*map(len, commands)), *commands]


def _decode_forward(payload: bytes) -> Forward:
    reader = Reader(payload, 1)
    (term,) = reader.unpack(_ID)
    (count,) = reader.unpack(_COUNT)
    _check_count(reader, count, _COUNT.size)
    lengths = reader.unpack(lengths_layout(count))
    return Forward(term, _slices(payload, reader.position, lengths))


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
    """The byte strings of these lengths, one behind the other, that the payload ends with."""
    end = start + sum(lengths)
    if end != len(payload):
        raise JuteError(f"{len(lengths)} items end at byte {end}, their frame at byte {len(payload)}")
    stream = BytesIO(payload)  # which copies nothing, and cuts three times as fast as a loop of slices
    stream.seek(start)
    return list(map(stream.read, lengths))


def _check_count(reader: Reader, count: int, least_item_bytes: int) -> None:
    """Before anything is allocated for them."""
    if count * least_item_bytes > reader.remaining:
        raise JuteError(f"{count} items need at least {count * least_item_bytes} bytes, {reader.remaining} are left")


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
    """What the frame of such a message begins with, its kind aside."""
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
