"""Splits ASN.1 in DER, and in the BER that some PKCS12 files use, into its elements."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

CONSTRUCTED = 0x20
INDEFINITE_LENGTH = 0x80
END_OF_CONTENTS = b"\0\0"
#: An object identifier's first two numbers are encoded as first * 40 + second, where first is 0 to 2 (X.690, 8.19).
ARCS_PER_TOP = 40
#: Limits on parsing cost: each nesting level and each OID byte causes a copy. Real files stay far below both.
MAX_DEPTH = 20
MAX_OID_BYTES = 1024


class Element(NamedTuple):
    """An ASN.1 element: its tag, its content, its whole encoding and its nesting depth."""

    tag: int
    content: bytes
    whole: bytes
    depth: int

    @property
    def parts(self) -> list[Element]:
        """The child elements of a sequence, a set or an explicit tag."""
        return list(elements(self.content, depth=self.depth + 1))

    @property
    def octets(self) -> bytes:
        """The value of an octet string, which BER may split."""
        return b"".join(part.octets for part in self.parts) if self.tag & CONSTRUCTED else self.content

    @property
    def oid(self) -> str:
        """The value of an object identifier, in dotted numbers."""
        if len(self.content) > MAX_OID_BYTES:
            raise ValueError(f"it has an object identifier of {len(self.content)} bytes")
        numbers = [0]
        for byte in self.content:
            numbers[-1] = numbers[-1] << 7 | byte & 0x7F
            if not byte & 0x80:
                numbers.append(0)
        first, *others = numbers[:-1]
        top = min(first // ARCS_PER_TOP, 2)
        return ".".join(map(str, (top, first - ARCS_PER_TOP * top, *others)))


def elements(data: bytes, position: int = 0, depth: int = 0) -> Iterator[Element]:
    """Yield the consecutive elements in `data`. Raises ValueError if one is truncated or nested too deeply."""
    if depth > MAX_DEPTH:
        raise ValueError(f"its elements are nested more than {MAX_DEPTH} deep")
    while position < len(data) and not data.startswith(END_OF_CONTENTS, position):
        tag, length = data[position : position + 2]
        start = position + 2
        if length == INDEFINITE_LENGTH:
            end = start + sum(len(inner.whole) for inner in elements(data, start, depth + 1))
            after = end + len(END_OF_CONTENTS)
        else:
            if length > INDEFINITE_LENGTH:
                size = length - INDEFINITE_LENGTH
                start, length = start + size, int.from_bytes(data[start : start + size])
            after = end = start + length
        if after > len(data):
            raise ValueError("it is cut short")
        yield Element(tag, data[start:end], data[position:after], depth)
        position = after
