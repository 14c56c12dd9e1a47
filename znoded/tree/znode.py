"""Accessors for a stored znode, which is the bytes of a getData reply: the data as a buffer, then the 68-byte Stat.

The fields are read and replaced at fixed offsets from the end (protocol.md 4).
"""

from __future__ import annotations

import struct

from znoded.jute.primitives import INT, LONG
from znoded.jute.stat import STAT, Stat

STAT_BYTES = STAT.size
EMPTY_NODE_BYTES = INT.size + STAT_BYTES
NO_OWNER = 0

INT32_MAX = (1 << 31) - 1
_INT32_MIN = -(1 << 31)

#: A new znode's Stat: czxid, mzxid, ctime, mtime, ephemeralOwner, dataLength, pzxid. The other fields are 0.
NEW_STAT = struct.Struct(">qqqq12xqi4xq")
#: czxid, mzxid, ctime, mtime, version, then cversion to ephemeralOwner, dataLength, then numChildren and pzxid.
DATA_FIELDS = struct.Struct(">8sq8sqi16si12s")
#: The parts of DATA_FIELDS that a setData preserves, plus the version.
KEPT_WITH_DATA = struct.Struct(">8s8x8s8xi16s4x12s")
#: The end of a znode: cversion, aversion, ephemeralOwner, dataLength, numChildren, pzxid.
CHILD_FIELDS = struct.Struct(">iiqiiq")
#: The same bytes as: cversion, then aversion to dataLength, numChildren, pzxid.
CHILD_COUNTS = struct.Struct(">i16siq")
#: The parts of CHILD_COUNTS that the deletion of a child reads.
OLD_CHILD_COUNTS = struct.Struct(">i16si8x")
BEFORE_CHILD_FIELDS = slice(-CHILD_FIELDS.size)
# mzxid, then ctime to numChildren, pzxid
_LAST_ZXIDS = struct.Struct(">q44xq")
_VERSION_AT, _CHILD_FIELDS_AT, _AVERSION_AT, _OWNER_AT = 36, 32, 28, 24
#: The position of ephemeralOwner in a znode, and its value for a persistent znode.
OWNER_SLICE = slice(-_OWNER_AT, -16)
NO_OWNER_BYTES = bytes(8)
_MTIME_AT, _MZXID_AT, _PZXID_AT, _DATA_LENGTH_AT, _NUM_CHILDREN_AT = 44, 60, 8, 16, 12


def new_stat(zxid: int, time_ms: int, owner: int, data_bytes: int) -> bytes:
    """Encode the Stat of a new znode. `owner` is a session id or NO_OWNER."""
    return NEW_STAT.pack(zxid, zxid, time_ms, time_ms, owner, data_bytes, zxid)


def stat_of(node: bytes) -> bytes:
    """Return a znode's encoded Stat."""
    return node[-STAT_BYTES:]


def parsed_stat(node: bytes) -> Stat:
    return Stat._make(STAT.unpack_from(node, len(node) - STAT_BYTES))


def created_count(stat: Stat) -> int:
    """Return the number of children ever created (the next sequence number), derived from cversion and numChildren."""
    return (stat.cversion + stat.num_children) % (1 << 32) // 2


def data_bytes_of(node: bytes) -> int:
    """Return the length of a znode's data; 0 for null data."""
    return len(node) - STAT_BYTES - 4


def data_of(node: bytes) -> bytes:
    """Return a znode's data; empty for null data."""
    return node[4:-STAT_BYTES]


def version_of(node: bytes) -> int:
    value: int = INT.unpack_from(node, len(node) - _VERSION_AT)[0]
    return value


def aversion_of(node: bytes) -> int:
    """Return a znode's ACL version."""
    value: int = INT.unpack_from(node, len(node) - _AVERSION_AT)[0]
    return value


def owner_of(node: bytes) -> int:
    """Return the id of the session that owns an ephemeral, or NO_OWNER."""
    value: int = LONG.unpack_from(node, len(node) - _OWNER_AT)[0]
    return value


def mtime_of(node: bytes) -> int:
    """Return when a znode's data last changed, in ms since the epoch."""
    value: int = LONG.unpack_from(node, len(node) - _MTIME_AT)[0]
    return value


def czxid_of(node: bytes) -> int:
    """Return the zxid that created a znode."""
    value: int = LONG.unpack_from(node, len(node) - STAT_BYTES)[0]
    return value


def mzxid_of(node: bytes) -> int:
    """Return the zxid that last changed a znode's data."""
    value: int = LONG.unpack_from(node, len(node) - _MZXID_AT)[0]
    return value


def pzxid_of(node: bytes) -> int:
    """Return the zxid that last created or deleted a child of a znode."""
    value: int = LONG.unpack_from(node, len(node) - _PZXID_AT)[0]
    return value


def last_zxid_of(node: bytes) -> int:
    """Return the later of a znode's mzxid and pzxid."""
    value: int = max(_LAST_ZXIDS.unpack_from(node, len(node) - _MZXID_AT))
    return value


def next_count(count: int) -> int:
    """Increment a signed 32-bit counter, wrapping from 2147483647 to -2147483648."""
    return count + 1 if count != INT32_MAX else _INT32_MIN


def lead(count: int, other: int) -> int:
    """Return `count - other` for 32-bit counters that wrap; negative if `count` lags."""
    return (count - other - _INT32_MIN) % (1 << 32) + _INT32_MIN


def next_version(version: int) -> int:
    """Increment a 32-bit version, skipping -1, which means "any version" in a request."""
    return next_count(version) if version != -2 else 0


def with_data(node: bytes, data: bytes, zxid: int, time_ms: int) -> bytes:
    """Return the znode as it is after a setData at `zxid`. `data` is an encoded buffer."""
    czxid, ctime, version, middle, tail = KEPT_WITH_DATA.unpack_from(node, len(node) - STAT_BYTES)
    version = version + 1 if 0 <= version < INT32_MAX else next_version(version)
    return data + DATA_FIELDS.pack(czxid, zxid, ctime, time_ms, version, middle, len(data) - 4, tail)


def with_data_only(node: bytes, data: bytes) -> bytes:
    """Return the znode with new data, but unchanged versions, zxids and times. `data` is an encoded buffer."""
    return data + node[-STAT_BYTES:-_DATA_LENGTH_AT] + INT.pack(len(data) - 4) + node[-_NUM_CHILDREN_AT:]


def with_version(node: bytes, version: int) -> bytes:
    """Return the znode with its data version set to `version`."""
    return node[:-_VERSION_AT] + INT.pack(version) + node[-_CHILD_FIELDS_AT:]


def with_next_aversion(node: bytes) -> bytes:
    """Return the znode with its ACL version incremented, as after a setACL."""
    return b"".join((memoryview(node)[:-_AVERSION_AT], INT.pack(next_version(aversion_of(node))), node[-_OWNER_AT:]))


def with_child_created(node: bytes, zxid: int) -> bytes:
    """Return `node` with its Stat updated for a child created at `zxid`. The Stat from cversion on suffices too."""
    # On the wire, cversion is 2 * creations - children, so both a create and a delete add one.
    cversion, *middle, count, _ = CHILD_FIELDS.unpack_from(node, -_CHILD_FIELDS_AT)
    return node[BEFORE_CHILD_FIELDS] + CHILD_FIELDS.pack(next_count(cversion), *middle, count + 1, zxid)


def with_creates(node: bytes, creates: int, pzxid: int) -> bytes:
    """Return `node` (a znode, or its Stat from cversion on) with a new pzxid and count of children ever created."""
    _, *middle, count, _ = CHILD_FIELDS.unpack_from(node, -_CHILD_FIELDS_AT)
    return node[BEFORE_CHILD_FIELDS] + CHILD_FIELDS.pack(lead(2 * creates, count), *middle, count, pzxid)
