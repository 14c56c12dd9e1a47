"""Encodes planned writes as requests, and decodes their results. No I/O.

Unlike Kazoo's requests, these support null values, containers and TTL znodes. They are packed directly, because the
records of `znoded.jute` would take most of the time of a large plan.
"""

from __future__ import annotations

import os
from collections.abc import Container, Sequence
from functools import lru_cache
from typing import Any

from kazoo.exceptions import EXCEPTIONS
from kazoo.security import OPEN_ACL_UNSAFE

from znoded.cli.connection.bursts import Request
from znoded.cli.subtree.paths import child_path
from znoded.cli.subtree.tree_reader import stat_in
from znoded.cli.subtree.writes import CREATE, DELETE, SET_ACL, STEP, Write
from znoded.jute.multi_header import MULTI_END, MULTI_HEADER
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.primitives import INT, encode_buffer, encode_int, encode_long, encode_ustring
from znoded.jute.stat import STAT, Stat, make_stat

_CREATE, _CREATE2, _DELETE, _SET_DATA, _SET_ACL, _MULTI, _ERROR = map(
    int, (Op.CREATE, Op.CREATE2, Op.DELETE, Op.SET_DATA, Op.SET_ACL, Op.MULTI, Op.ERROR)
)
_PERSISTENT, _ANY_VERSION = encode_int(CreateFlags.PERSISTENT), encode_int(-1)


class Encoder:
    """Encodes the writes of one plan below a chroot. A create of a path in `with_stats` asks for the new Stat."""

    def __init__(self, chroot: str, with_stats: Container[str]) -> None:
        self._chroot = chroot
        self._with_stats = with_stats
        self._step_name = f"znoded-step-{os.urandom(4).hex()}"

    def requests(self, write: Write, expected: Stat | None) -> list[Request]:
        """Return the request for a write, or the two for a step. The znode must have the `expected` version, if any."""
        action, (path, _, value, acl, kind), _, _, version = write
        target = child_path(path, self._step_name) if action is STEP else path
        name = (self._chroot + target if target != "/" else self._chroot or "/").encode()
        start = encode_int(len(name)) + name
        if action is DELETE:
            return [(_DELETE, start + encode_int(expected.version if expected else version))]
        if action is SET_ACL:
            return [(_SET_ACL, start + _encode_acl(*acl) + encode_int(expected.aversion if expected else version))]
        if action is STEP:
            creation = start + encode_buffer(b"") + _encode_acl(*OPEN_ACL_UNSAFE) + _PERSISTENT
            return [(_CREATE, creation), (_DELETE, start + _ANY_VERSION)]
        start += encode_buffer(value)
        if action is not CREATE:
            return [(_SET_DATA, start + encode_int(expected.version if expected else version))]
        start += _encode_acl(*acl)
        if kind is None:
            return [(_CREATE2 if path in self._with_stats else _CREATE, start + _PERSISTENT)]
        if kind:
            return [(Op.CREATE_TTL, start + encode_int(CreateFlags.PERSISTENT_WITH_TTL) + encode_long(kind))]
        return [(Op.CREATE_CONTAINER, start + encode_int(CreateFlags.CONTAINER))]


@lru_cache(256)
def _encode_acl(*entries: Any) -> bytes:
    parts = (
        encode_int(perms) + encode_ustring(scheme.encode()) + encode_ustring((name or "").encode())
        for perms, (scheme, name) in entries
    )
    return encode_int(len(entries)) + b"".join(parts)


def size_in_multi(requests: Sequence[Request]) -> int:
    """Return the bytes that these requests take as parts of a multi."""
    size_bytes = 0
    for _, record in requests:
        size_bytes += MULTI_HEADER.size + len(record)
    return size_bytes


def combined(requests: Sequence[Request]) -> Request:
    """Return a multi of several requests. A single request stays as it is."""
    if len(requests) == 1:
        return requests[0]
    return _MULTI, b"".join([MULTI_HEADER.pack(op, False, -1) + record for op, record in requests]) + MULTI_END


def decode_results(op: int, error: int, record: bytes) -> list[Stat | Exception | None]:
    """Decode a reply into each operation's Stat, or None if it has none. After a failure, the error ends the list."""
    if error:
        return [EXCEPTIONS[error]()]
    if op != _MULTI:
        return [None if op in (_CREATE, _DELETE) else stat_in(record)]
    results: list[Stat | Exception | None] = []
    at = 0
    while True:
        op, is_end, _ = MULTI_HEADER.unpack_from(record, at)
        at += MULTI_HEADER.size
        if is_end:
            return results
        if op in (_CREATE, _CREATE2, _ERROR):
            (number,) = INT.unpack_from(record, at)  # an error code, or the length of the path
            if op == _ERROR and number:
                return [*results, EXCEPTIONS[number]()]
            at += INT.size + number
        if op in (_CREATE2, _SET_DATA):
            results.append(make_stat(STAT.unpack_from(record, at)))
            at += STAT.size
        else:
            results.append(None)
