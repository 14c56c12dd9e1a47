"""Declarative jute records: a class lists its field types, and `@record` derives its encoder and decoder.

For example, `@record class DeleteRequest(Record)` with the body `path: UString` and `version: Int`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Annotated, Any, ClassVar, Generic, NamedTuple, Self, TypeVar, dataclass_transform, get_type_hints

from znoded.jute.primitives import (
    Reader,
    encode_boolean,
    encode_buffer,
    encode_int,
    encode_long,
    encode_strings,
    encode_ustring,
    encode_vector,
)
from znoded.jute.stat import STAT, Stat

T = TypeVar("T")


class Codec(NamedTuple, Generic[T]):
    """The decoder and encoder of one field type, and its minimum encoded size."""

    read: Callable[[Reader], T]
    encode: Callable[[T], bytes]
    min_bytes: int


def vector_of(item: Codec[T]) -> Codec[tuple[T, ...] | None]:
    """Return the codec for a vector of `item`, which decodes to a tuple."""

    def read(reader: Reader) -> tuple[T, ...] | None:
        items = reader.vector(item.read, item.min_bytes)
        return None if items is None else tuple(items)

    def encode(items: tuple[T, ...] | None) -> bytes:
        return encode_vector(items, item.encode)

    return Codec(read, encode, min_bytes=4)


def _read_strings(reader: Reader) -> tuple[bytes, ...] | None:
    strings = reader.strings()
    return None if strings is None else tuple(strings)


def _read_trailing_boolean(reader: Reader) -> bool | None:
    return reader.boolean() if reader.remaining else None


def _encode_trailing_boolean(value: bool | None) -> bytes:
    return b"" if value is None else encode_boolean(value)


Int = Annotated[int, Codec(Reader.int, encode_int, 4)]
Long = Annotated[int, Codec(Reader.long, encode_long, 8)]
Byte = Annotated[int, Codec(Reader.byte, lambda value: bytes([value]), 1)]
Boolean = Annotated[bool, Codec(Reader.boolean, encode_boolean, 1)]
TrailingBoolean = Annotated[bool | None, Codec(_read_trailing_boolean, _encode_trailing_boolean, 0)]
Buffer = Annotated[bytes | None, Codec(Reader.buffer, encode_buffer, 4)]
UString = Annotated[bytes | None, Codec(Reader.ustring, encode_ustring, 4)]
Strings = Annotated[tuple[bytes, ...] | None, Codec(_read_strings, encode_strings, 4)]
StatField = Annotated[Stat, Codec(Stat.decode, Stat.encode, STAT.size)]


class Record:
    """The base class of jute records, which are encoded as their fields in order, with no tags or padding."""

    __slots__ = ()
    _readers: ClassVar[tuple[Callable[[Reader], Any], ...]]
    _encoders: ClassVar[tuple[tuple[str, Callable[[Any], bytes]], ...]]

    def encode(self) -> bytes:
        """Encode the record. Raises struct.error if a number does not fit its field."""
        return b"".join([encode(getattr(self, name)) for name, encode in self._encoders])

    @classmethod
    def decode(cls, reader: Reader) -> Self:
        """Read a record, leaving any following bytes in the reader. Raises JuteError."""
        make: Callable[..., Self] = cls
        return make(*[read(reader) for read in cls._readers])


R = TypeVar("R", bound=Record)


@dataclass_transform(frozen_default=True)
def record(cls: type[R]) -> type[R]:
    """Make a Record subclass a frozen, slotted dataclass that can encode and decode itself."""
    made = dataclass(frozen=True, slots=True)(cls)
    hints = get_type_hints(made, include_extras=True)
    codecs: list[tuple[str, Codec[Any]]] = [(name, hints[name].__metadata__[0]) for name in cls.__annotations__]
    made._readers = tuple([codec.read for _, codec in codecs])
    made._encoders = tuple([(name, codec.encode) for name, codec in codecs])
    return made
