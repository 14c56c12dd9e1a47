"""The wire formats of znoded 0.9, for a rolling upgrade from it and a rollback to it. Pure.

0.9 keeps its versions in the handshake's nonce, tells the causes of refusals by their English text, and sends several
fields as false session ids, digests or zxids. Only this module knows that. The release after 0.10 deletes it, with the
lines that use it and the frame kinds `TELL_OF_0_9`.
"""

from __future__ import annotations

from struct import Struct, pack, unpack_from
from typing import Any

from znoded.common.feature_level import Level
from znoded.common.session_reports import ADDRESSES, Activity
from znoded.config.reach import Reach
from znoded.jute.primitives import JuteError, Reader
from znoded.zab_raft.causes import Cause, Reason, cause_of
from znoded.zab_raft.core.conf_change import encode_bindings, read_bindings
from znoded.zab_raft.peers import handshake
from znoded.zab_raft.peers.bootstrap import UNUSED, Blocked, Denied, Empty, JoinRequest, Response, Seeded, SeedMark
from znoded.zab_raft.peers.handshake import NONCE_BYTES, REASON_BYTES_LIMIT, Format, Hello, Mistrusted
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.join_wire import (
    DENIED,
    MARK,
    JoinFormat,
    Lines,
    Query,
    Request,
    decode_welcome,
    encode_welcome,
)
from znoded.zab_raft.peers.levels import PROCESS_BYTES, Versions
from znoded.zab_raft.peers.wire import FrameKind


def is_spoken(level: int) -> bool:
    """Return whether a peer that supports the feature level `level` needs these formats."""
    return level < Level.ACCESS


# ---- the handshake

#: The proofs cover these fields, and 12 bytes remain random.
_NONCE = Struct(f">8sBB3BB{PROCESS_BYTES}s12s")
_MARKER = b"\xd2levels\x00"
_PHRASES = {
    Cause.NOT_JOINED_YET: "is not in a cell yet",
    Cause.NOT_RECORDED_YET: "the leader has not recorded the data directory of member",
    Cause.ADDED_AGAIN: "was removed from the cluster and added again under a new raft id",
    Cause.REMOVED: "was removed from the cluster; add it again",
    Cause.HELD: "is already connected from another process",
    Cause.HELD_ELSEWHERE: "is already connected, and has another address in the membership",
    Cause.STILL_ANSWERS: "The member still answers",
    Cause.UNUSED: "runs alone and has no data yet",
}
_NOT_JOINED = "has not joined a cluster yet"


def _with_phrase(reason: str, limit_bytes: int | None = None) -> bytes:
    """Encode a refusal so that its first `limit_bytes` have the phrase of its cause, however it is worded today."""
    cause = cause_of(reason)
    phrase = _PHRASES.get(cause, "").encode() if cause else b""
    text = reason.encode().replace(_NOT_JOINED.encode(), phrase) if cause is Cause.NOT_JOINED_YET else reason.encode()
    return text if phrase in text[:limit_bytes] else phrase + b": " + text


def _with_cause(payload: bytes) -> Reason:
    text = payload.decode(errors="replace")
    cause = next((cause for cause, phrase in _PHRASES.items() if phrase in text), None)
    return Reason(text.replace(_PHRASES[Cause.NOT_JOINED_YET], _NOT_JOINED), cause)


class _Format(Format):
    number = 1

    def encode_versions(self, versions: Versions, nonce: bytes) -> bytes:
        supported, required, allowed, release, process = versions
        return _NONCE.pack(_MARKER, supported, required, *release, allowed, process, nonce)

    def decode_versions(self, reader: Reader) -> tuple[Versions, bytes]:
        marker, supported, required, *release, allowed, process, random = reader.unpack(_NONCE)
        if marker != _MARKER:  # 0.1, which is refused by its release
            supported, required, release = Level.BASE, Level.BASE, [0, 1, 0]
        return Versions(supported, required, allowed, tuple(release), process), random.ljust(NONCE_BYTES, b"\0")

    def encode_reason(self, reason: str) -> bytes:
        return _with_phrase(reason, REASON_BYTES_LIMIT)

    def decode_reason(self, payload: bytes) -> Reason:
        return _with_cause(payload)


_FORMAT = _Format()


class Dialling(handshake.Dialling):
    """Begins in the format of 0.9 unless the dialler requires a later level. A newer acceptor asks for today's.

    A proxy requires no level: a restore can take its cluster back to 0.9.
    """

    def __init__(self, hello: Hello, secret: bytes) -> None:
        super().__init__(hello, secret)
        self._may_start_over = is_spoken(hello.versions.required)
        if self._may_start_over:
            self.format = _FORMAT

    def starts_over(self, payload: bytes) -> bool:
        """Return whether the acceptor has asked for today's format. If so, send `hello` again.

        Raises JuteError, or Mistrusted if an acceptor of 0.9 answers a hello in today's format.
        """
        if self.format is not _FORMAT and not _FORMAT.why_not(payload):
            raise Mistrusted("it runs znoded 0.9 or earlier, which lacks the cluster's feature level; upgrade it")
        may_start_over, self._may_start_over = self._may_start_over, False
        if not may_start_over or Format().why_not(payload):
            return False
        self.format = Format()
        return True


class Accepting(handshake.Accepting):
    """Answers a dialler of 0.9 in its format."""

    def receive_hello(self, payload: bytes, own: Identity, versions: Versions) -> Hello | None:
        if not self.reply and not _FORMAT.why_not(payload):
            supported = min(versions.supported, _FORMAT.decode_hello(payload).versions.supported)
            if is_spoken(supported):
                self.format = _FORMAT
        return super().receive_hello(payload, own, versions)


# ---- joining

_DIGEST_BYTES = 32
_QUERIES = {Query.OWN_LINE: b"own line?", Query.SERVER_LINES: b"server lines?"}
_WANTS_EMPTY = b"bootstrap"
_BLOCKED_DIGESTS = {
    Blocked.WAS_MEMBER: b"was in a cluster",
    Blocked.HAS_NEIGHBOUR: b"is beside a data directory",
    Blocked.MAY_HAVE_LOST_DATA: b"may have lost its data",
}
#: An unused seed has no history, and its zxid is lowered by this much.
_UNUSED_OFFSET = 1 << 62
_EMPTY, _WELCOME, _DENIED, _UNUSED, _SEEDED, _WITH_BINDINGS, _BY_STANDALONE, _WITH_VOTERS = (
    bytes([kind]) for kind in range(1, 9)
)


class _JoinFormat(JoinFormat):
    def encode_request(self, request: Request) -> bytes:
        if isinstance(request, Query):
            return _QUERIES[request]
        unread_digest = bytes(_DIGEST_BYTES)
        return unread_digest + (MARK.pack(*request.seed) if request.seed else _WANTS_EMPTY * request.wants_empty)

    def decode_request(self, payload: bytes) -> Request:
        rest = payload[_DIGEST_BYTES:]
        join = JoinRequest(SeedMark(*MARK.unpack(rest)) if len(rest) == MARK.size else None, rest == _WANTS_EMPTY)
        return next((query for query, text in _QUERIES.items() if text == payload), join)

    def encode_response(self, response: Response | Lines) -> bytes:
        match response:
            case Empty() | Seeded() if response.voters:
                return _WITH_VOTERS + response.voters + self.encode_response(response._replace(voters=b""))
            case Empty():
                return _EMPTY + response.digest
            case Seeded(digest, zxid, history, was_standalone):
                if not response.has_data:
                    return _UNUSED + pack(">q", zxid - _UNUSED_OFFSET) + digest
                return (_BY_STANDALONE if was_standalone else _SEEDED) + MARK.pack(history, zxid) + digest
            case Blocked():
                return _EMPTY + _BLOCKED_DIGESTS[response]
            case Denied(raft_id, reason):
                return _DENIED + DENIED.pack(raft_id) + _with_phrase(reason)
            case Lines(query, text):
                return (_QUERIES[query] if query is Query.SERVER_LINES else b"") + text.encode()
        kind = _WITH_BINDINGS + encode_bindings(response.bindings.items()) if response.bindings else _WELCOME
        return kind + encode_welcome(response)

    def decode_response(self, payload: bytes) -> Response | Lines:
        voters = b""
        if payload[:1] == _WITH_VOTERS:
            voters, payload = payload[1 : 1 + _DIGEST_BYTES], payload[1 + _DIGEST_BYTES :]
        kind, rest = payload[:1], payload[1:]
        reader = Reader(rest)
        if kind == _EMPTY:
            return next((why for why, digest in _BLOCKED_DIGESTS.items() if digest == rest), Empty(rest, voters))
        if kind == _UNUSED:
            zxid = reader.long() + _UNUSED_OFFSET
            return Seeded(rest[reader.position :], zxid, UNUSED, False, voters)
        if kind in (_SEEDED, _BY_STANDALONE):
            history, zxid = reader.unpack(MARK)
            return Seeded(rest[reader.position :], zxid, history, kind == _BY_STANDALONE, voters)
        if voters:
            raise JuteError("a digest of voters in the answer of a member that is in a cluster")
        if kind == _DENIED:
            return Denied(reader.unpack(DENIED)[0], _with_cause(rest[DENIED.size :]))
        if kind in (_WELCOME, _WITH_BINDINGS):
            bindings = dict(read_bindings(reader)) if kind == _WITH_BINDINGS else {}
            return decode_welcome(reader)._replace(bindings=bindings)
        lines = payload.removeprefix(_QUERIES[Query.SERVER_LINES])
        return Lines(Query.OWN_LINE if lines == payload else Query.SERVER_LINES, lines.decode(errors="replace"))


def join_format(of_handshake: Format) -> JoinFormat:
    """Return the format of the request and the response that follow a handshake."""
    return _JoinFormat() if of_handshake is _FORMAT else JoinFormat()


# ---- session reports, and requests to transfer the leadership

#: Begins a report of addresses. No session has this id.
_ADDRESSES = bytes(8)
#: Ends the ids of a report that has orphans or a backlog. No session has this id either.
_EXTENDED = -1
_TIME_BYTES = 7
_TRANSFER = b"T"


def report_for(report: bytes) -> bytes:
    """Translate a session report into the format of 0.9. A malformed one becomes empty."""
    if report.startswith(ADDRESSES):
        return _ADDRESSES + report.removeprefix(ADDRESSES)
    if (activity := Activity.decode(report)) is None or not 0 <= activity.sent_ms < 1 << 8 * _TIME_BYTES:
        return b""
    numbers, orphans = [*activity.session_ids], activity.orphans
    if orphans or activity.has_backlog:
        numbers += *(~each for each in orphans), len(orphans) << 1 | activity.has_backlog, _EXTENDED
    return pack(f">{len(numbers)}qq", *numbers, activity.sender) + activity.sent_ms.to_bytes(_TIME_BYTES)


def report_from(report: bytes) -> bytes:
    """Translate a session report of 0.9. A malformed one becomes empty."""
    if report.startswith(_ADDRESSES):
        return ADDRESSES + report.removeprefix(_ADDRESSES)
    if len(report) < 8 or len(report) % 8 != _TIME_BYTES:
        return b""
    *ids, sender = unpack_from(f">{len(report) // 8}q", report)
    sent_ms = int.from_bytes(report[-_TIME_BYTES:])
    if len(ids) < 2 or ids[-1] != _EXTENDED:
        return Activity(ids, sender, sent_ms).encode()
    end = max(len(ids) - 2 - (ids[-2] >> 1), 0)
    return Activity(ids[:end], sender, sent_ms, [~each for each in ids[end:-2]], bool(ids[-2] & 1)).encode()


def frame_for(level: int, kind: FrameKind, payload: bytes) -> tuple[FrameKind, bytes]:
    """Return a message as it is sent to a member that supports the feature level `level`."""
    if is_spoken(level) and kind in (FrameKind.TELL, FrameKind.TRANSFER):
        return FrameKind.TELL_OF_0_9, report_for(payload) if kind is FrameKind.TELL else _TRANSFER + payload
    return kind, payload


def frame_from(kind: FrameKind, payload: bytes) -> tuple[FrameKind, bytes]:
    """Return a member's message in today's format."""
    if kind is not FrameKind.TELL_OF_0_9:
        return kind, payload
    if len(payload) <= 2 and payload.startswith(_TRANSFER):
        return FrameKind.TRANSFER, payload[1:]
    return FrameKind.TELL, report_from(payload)


# ---- an upstream's welcome to a proxy


def welcome_for(level: int, fields: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of a welcome as they are sent to a proxy that supports the feature level `level`."""
    if not is_spoken(level):
        return fields
    return fields | {"settings": _renamed(fields["settings"], "cluster.", "cell."), "takes_reports": True}


def settings_from(level: int, settings: dict[str, Any]) -> dict[str, Any]:
    """Return the settings in the welcome of an upstream that supports `level`, in today's form."""
    if not is_spoken(level):
        return settings
    match settings:
        case {"exposure": {"client certificates": 0 | 1 as reach}}:
            settings = {"client_ports": [int(Reach.LOOPBACK if reach else Reach.NOBODY), True]} | settings
    return _renamed(settings, "cell.", "cluster.")


def _renamed(settings: dict[str, Any], old: str, new: str) -> dict[str, Any]:
    return {new + key.removeprefix(old) if key.startswith(old) else key: value for key, value in settings.items()}
