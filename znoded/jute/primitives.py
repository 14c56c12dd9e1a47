"""The primitive encodings of jute, ZooKeeper's serialisation (docs/internals/protocol.md, 1.1).

Numbers are big-endian and signed. Strings stay UTF-8 bytes. None is null, which the wire distinguishes from empty.
"""

from __future__ import annotations

import builtins
import struct
from collections.abc import Callable, Collection
from typing import Any, TypeVar

T = TypeVar("T")

INT = struct.Struct(">i")
LONG = struct.Struct(">q")
NULL = INT.pack(-1)


class JuteError(ValueError):
    """The input is malformed or truncated. It is raised before memory is allocated for a bogus length."""


class Reader:
    """Decodes jute values sequentially from `data[position:end]`, with bounds checks.

    Every method raises JuteError on malformed or truncated input. `position` is then undefined, but at most `end`.
    """

    __slots__ = ("data", "end", "position")

    def __init__(self, data: bytes, position: builtins.int = 0, end: builtins.int | None = None) -> None:
        self.data = data
        self.position = position
        self.end = len(data) if end is None else end
        if not 0 <= position <= self.end <= len(data):
            raise JuteError(f"bytes {position} to {self.end} do not lie within the {len(data)} bytes given")

    @property
    def remaining(self) -> builtins.int:
        """The number of bytes not read yet."""
        return self.end - self.position

    def unpack(self, layout: struct.Struct) -> tuple[Any, ...]:
        """Read the fields of a fixed-size struct."""
        return layout.unpack_from(self.data, self._take(layout.size))

    def int(self) -> builtins.int:
        """Read a signed 4-byte integer."""
        value: builtins.int = INT.unpack_from(self.data, self._take(4))[0]
        return value

    def long(self) -> builtins.int:
        """Read a signed 8-byte integer."""
        value: builtins.int = LONG.unpack_from(self.data, self._take(8))[0]
        return value

    def byte(self) -> builtins.int:
        """Read one unsigned byte."""
        return self.data[self._take(1)]

    def boolean(self) -> bool:
        """Read a one-byte boolean; anything but 0 is true."""
        return self.data[self._take(1)] != 0

    def buffer(self) -> bytes | None:
        """Read length-prefixed bytes. Length -1 returns None; any other negative length is an error."""
        size_bytes = self.int()
        if size_bytes >= 0:
            start = self._take(size_bytes)
            return self.data[start : self.position]
        if size_bytes == -1:
            return None
        raise JuteError(f"a length of {size_bytes} at byte {self.position - 4}: only -1 (null) may be negative")

    ustring = buffer  # Strings are not validated as UTF-8: their bytes are compared and returned unchanged.

    def vector(self, read_item: Callable[[Reader], T], min_item_bytes: builtins.int) -> list[T] | None:
        """Read a count and that many items. Rejects a count that cannot fit, at `min_item_bytes` for each item.

        Count -1 returns None. Any other negative count means empty, as in ZooKeeper (protocol.md 18).
        """
        count = self.int()
        if count < 0:
            return None if count == -1 else []
        min_bytes = count * min_item_bytes
        if min_bytes > self.remaining:
            raise JuteError(f"a vector of {count} items needs at least {min_bytes} bytes, {self.remaining} are left")
        return [read_item(self) for _ in range(count)]

    def strings(self) -> list[bytes] | None:
        """Read a vector of strings, none of which may be null."""
        return self.vector(_string, min_item_bytes=4)

    def _take(self, size_bytes: builtins.int) -> builtins.int:
        """Advance by `size_bytes` and return the previous position. Raises JuteError if too few bytes remain."""
        start = self.position
        end = start + size_bytes
        if end > self.end:
            raise JuteError(f"{size_bytes} bytes are needed at byte {start}, {self.remaining} are left")
        self.position = end
        return start


def _string(reader: Reader) -> bytes:
    string = reader.ustring()
    if string is None:
        raise JuteError(f"a null string in a vector at byte {reader.position - 4}")
    return string


encode_int: Callable[[int], bytes] = INT.pack
encode_long: Callable[[int], bytes] = LONG.pack


def encode_boolean(value: bool) -> bytes:
    return b"\x01" if value else b"\x00"


def encode_buffer(value: bytes | None) -> bytes:
    """Encode bytes with a length prefix, or None as null."""
    return NULL if value is None else INT.pack(len(value)) + value


encode_ustring = encode_buffer


def readable(string: bytes) -> bytes:
    """Replace invalid UTF-8 with U+FFFD, as ZooKeeper does in the strings that it returns."""
    return string.decode(errors="replace").encode()


def encode_vector(items: Collection[T] | None, encode_item: Callable[[T], bytes]) -> bytes:
    """Encode items with a count prefix, or None as null."""
    if items is None:
        return NULL
    return INT.pack(len(items)) + b"".join([encode_item(item) for item in items])


def encode_strings(strings: Collection[bytes] | None) -> bytes:
    """Encode a vector of UTF-8 byte strings, or None as null."""
    return encode_vector(strings, encode_buffer)
