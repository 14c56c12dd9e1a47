"""The chunks of a snapshot file, decompressed as the extension of its name says."""

from __future__ import annotations

import gzip
import zlib
from collections.abc import Iterator
from typing import BinaryIO

import cramjam

from znoded.jute.primitives import INT
from znoded.migrate.errors import Corrupt

CHUNK_BYTES = 1 << 20
#: snappy-java's own framing: this, a version, the oldest compatible version, then blocks with their lengths.
_SNAPPY_MAGIC = b"\x82SNAPPY\x00"
_SNAPPY_HEADER_BYTES = 16
#: It writes blocks of 32 KiB.
_SNAPPY_BLOCK_BYTES_MOST = 16 << 20


def chunks_of(name: str, file: BinaryIO) -> Iterator[bytes]:
    """Raises Corrupt, with the offset in the compressed file."""
    if name.endswith(".gz"):
        return _gzip_chunks(file)
    if name.endswith(".snappy"):
        return _snappy_chunks(file)
    return iter(lambda: file.read(CHUNK_BYTES), b"")


def _gzip_chunks(file: BinaryIO) -> Iterator[bytes]:
    """A stream that is cut short just ends: the snapshot's own seal tells whether all of it was there."""
    with gzip.GzipFile(fileobj=file) as unpacked:
        try:
            yield from iter(lambda: unpacked.read1(CHUNK_BYTES), b"")
        except EOFError:
            return
        except (gzip.BadGzipFile, zlib.error) as error:
            raise Corrupt(file.tell(), f"invalid gzip data ({error})") from None


def _snappy_chunks(file: BinaryIO) -> Iterator[bytes]:
    if not file.read(_SNAPPY_HEADER_BYTES).startswith(_SNAPPY_MAGIC):
        raise Corrupt(0, "this is not a snappy stream")
    while len(prefix := file.read(INT.size)) == INT.size:
        offset = file.tell() - INT.size
        (size_bytes,) = INT.unpack(prefix)
        if not 0 < size_bytes <= _SNAPPY_BLOCK_BYTES_MOST:
            raise Corrupt(offset, f"{size_bytes} is not a valid length of a snappy block")
        block = file.read(size_bytes)
        if len(block) < size_bytes:
            return
        try:
            if cramjam.snappy.decompress_raw_len(block) > _SNAPPY_BLOCK_BYTES_MOST:
                raise Corrupt(offset, "a snappy block claims an impossible size")
            yield bytes(cramjam.snappy.decompress_raw(block))
        except cramjam.DecompressionError as error:
            raise Corrupt(offset, f"invalid snappy data ({error})") from None
