"""The wire format of a snapshot transfer. No I/O.

    leader                                        lagging member
      header: the InstallSnapshot message        ->
                                                 <-  position: the last durable key, or a refusal
      chunk: items of one table, checksummed     ->  .. and so on
                                                 <-  stored: how many chunks of this connection are durable
      end                                        ->
                                                 <-  done

While the member receives, writes or verifies, it repeats its last `stored` to show progress.

Each frame is a kind byte and a body. A chunk holds the lengths of its keys and values, the table name, all keys and
then all values. Its checksum covers all of these.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import IntEnum
from itertools import accumulate
from struct import Struct

from znoded.jute.checksum import crc32c
from znoded.jute.primitives import JuteError, Reader, encode_buffer
from znoded.zab_raft.core.messages import InstallSnapshot
from znoded.zab_raft.peers.wire import FrameKind, decode_frame, encode_frame

Items = Sequence[tuple[bytes, bytes]]

#: The maximum size of a chunk. An item is never split, and may be larger than any command: a history segment is 1 MiB
#: plus one block, which may hold a znode before and after a change (28 MiB) or the ACLs of 511 changes (32 MiB).
CHUNK_BYTES_LIMIT = 40 << 20
FRAME_LENGTH_BYTES = 4
_FRAME = Struct(">IB")
_CHUNK_FRAME = Struct(">IBI")
_CHECKSUM = Struct(">I")
_CHUNK = Struct(">II")
_STORED = Struct(">I")


class Part(IntEnum):
    """The kind of a frame in a snapshot transfer."""

    HEADER = 1
    POSITION = 2
    CHUNK = 3
    STORED = 4
    END = 5
    DONE = 6
    REFUSED = 7


def part_of(payload: bytes) -> Part:
    """Return the kind of a snapshot frame from its payload. Raises JuteError for an unknown kind."""
    if payload and payload[0] in Part._value2member_map_:
        return Part(payload[0])
    raise JuteError(f"no part of a snapshot begins with {payload[:1].hex() or 'nothing'}")


def encode_header(message: InstallSnapshot) -> bytes:
    return encode_part(Part.HEADER, encode_frame(FrameKind.RAFT, message)[FRAME_LENGTH_BYTES:])


def decode_header(payload: bytes) -> InstallSnapshot:
    """Decode the `InstallSnapshot` message in a HEADER frame. Raises JuteError if it is malformed."""
    _, message = decode_frame(payload[1:])
    if not isinstance(message, InstallSnapshot):
        raise JuteError("the header of a snapshot is another message")
    return message


def encode_position(table: bytes, key: bytes) -> bytes:
    """Encode a frame that asks the sender to resume after `key` in `table`. Both are empty for a new transfer."""
    return encode_part(Part.POSITION, encode_buffer(table) + encode_buffer(key))


def decode_position(payload: bytes) -> tuple[bytes, bytes]:
    """Decode a POSITION frame into the (table, key) to resume after. Raises JuteError if it is malformed."""
    reader = Reader(payload, 1)
    table, key = reader.buffer(), reader.buffer()
    if table is None or key is None or reader.remaining:
        raise JuteError("not a position in a snapshot")
    return table, key


def encode_stored(count: int) -> bytes:
    return encode_part(Part.STORED, _STORED.pack(count))


def decode_stored(payload: bytes) -> int:
    """Decode a STORED frame into the number of durable chunks. Raises JuteError if it is malformed."""
    reader = Reader(payload, 1)
    count: int = reader.unpack(_STORED)[0]
    if reader.remaining:
        raise JuteError("not a count of chunks")
    return count


def encode_part(part: Part, body: bytes = b"") -> bytes:
    """Encode a snapshot frame: its length, its kind and `body`."""
    return _FRAME.pack(1 + len(body), part) + body


def encode_chunk(table: bytes, items: Items) -> bytes:
    """Encode (key, value) items of one table as a checksummed CHUNK frame. Raises ValueError if it is too long."""
    keys, values = zip(*items, strict=True)
    lengths = Struct(f">{2 * len(items)}I").pack(*map(len, keys), *map(len, values))
    body = b"".join((_CHUNK.pack(len(items), len(table)), lengths, table, *keys, *values))
    size_bytes = 1 + _CHECKSUM.size + len(body)
    if size_bytes > CHUNK_BYTES_LIMIT:
        raise ValueError(f"a chunk of {size_bytes} bytes; {CHUNK_BYTES_LIMIT} are allowed")
    return _CHUNK_FRAME.pack(size_bytes, Part.CHUNK, crc32c(body)) + body


def decode_chunk(payload: bytes) -> tuple[bytes, list[tuple[bytes, bytes]]]:
    """Decode a CHUNK frame into its table name and items. Raises JuteError if it is malformed or fails its checksum."""
    reader = Reader(payload, 1)
    (checksum,) = reader.unpack(_CHECKSUM)
    with memoryview(payload) as view:
        if crc32c(view[reader.position :]) != checksum:
            raise JuteError("the checksum of a chunk does not match")
    count, table_bytes = reader.unpack(_CHUNK)
    if 8 * count > reader.remaining:
        raise JuteError(f"a chunk of {count} items in {reader.remaining} bytes")
    lengths = reader.unpack(Struct(f">{2 * count}I"))
    start = reader.position + table_bytes
    ends = list(accumulate(lengths, initial=start))
    if ends[-1] != reader.end:
        raise JuteError(f"a chunk ends at byte {ends[-1]}, its frame at {reader.end}")
    pieces = [payload[begin:end] for begin, end in zip(ends, ends[1:], strict=False)]
    return payload[reader.position : start], list(zip(pieces[:count], pieces[count:], strict=True))
