"""What the machines of `znoded migrate run` agree on: how far each has come, and whose turn it is (feature level 4)."""

from __future__ import annotations

import struct
from collections.abc import Mapping
from dataclasses import dataclass, field

from znoded.jute.primitives import Reader, encode_vector

_FIXED = struct.Struct(">q??q")
_STAGE = struct.Struct(">qB")


@dataclass(frozen=True, slots=True)
class Board:
    """Machines are named by their ZooKeeper server ids. A board replaces only the one of the version before it."""

    version: int = 0
    #: While it is set, a cutover needs `--force`: ZooKeeper may be getting its ports back.
    is_undoing: bool = False
    #: The machine that may restart its ZooKeeper server.
    turn: int | None = None
    #: The values are opaque here.
    stages: Mapping[int, int] = field(default_factory=dict)

    def encode(self) -> bytes:
        """For the command SET_BOARD and for the checkpoint. Raises struct.error if a field is out of range."""
        fixed = _FIXED.pack(self.version, self.is_undoing, self.turn is not None, self.turn or 0)
        return fixed + encode_vector(sorted(self.stages.items()), lambda each: _STAGE.pack(*each))

    @classmethod
    def decode(cls, reader: Reader) -> Board:
        """Raises JuteError."""
        version, is_undoing, has_turn, turn = reader.unpack(_FIXED)
        stages = [reader.unpack(_STAGE) for _ in range(reader.int())]
        return cls(version, is_undoing, turn if has_turn else None, {each[0]: each[1] for each in stages})
