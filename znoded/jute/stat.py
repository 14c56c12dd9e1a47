"""Stat, the 68-byte record of a znode's versions, times and counts (protocol.md 4)."""

from __future__ import annotations

import struct
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from znoded.jute.primitives import Reader

STAT = struct.Struct(">qqqqiiiqiiq")


class Stat(NamedTuple):
    """A znode's Stat as it is on the wire, with times in ms since the epoch and `data_length` in bytes.

    `cversion` counts creations and deletions of children. `ephemeral_owner` is a session id, or 0 if not ephemeral.
    """

    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    cversion: int
    aversion: int
    ephemeral_owner: int
    data_length: int
    num_children: int
    pzxid: int

    def encode(self) -> bytes:
        return STAT.pack(*self)

    @classmethod
    def decode(cls, reader: Reader) -> Stat:
        """Read a Stat; JuteError if fewer than 68 bytes are left."""
        return cls._make(reader.unpack(STAT))


#: `Stat._make` without its check of the length, for the fields that `STAT` has unpacked. It takes a third of the time.
make_stat: Callable[[tuple[int, ...]], Stat] = partial(tuple.__new__, Stat)
