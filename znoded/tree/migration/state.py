"""The state of a live migration. It is replicated, and stored in the checkpoint's `meta` table.

FOLLOWING --cutover--> OWN --finish--> no migration
    |   ^               | ^
    |   +---- link --- FROZEN (export --live; --abort goes back)
    +--> DIVERGED (cutover --force leads to OWN, follow --discard to FOLLOWING)
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum

from znoded.jute.primitives import Reader, encode_buffer, encode_long, encode_vector
from znoded.tree.commands import HEAD

#: As a session's sequence: its client is not known to be at the cell. It cannot write until it reconnects here.
ELSEWHERE = -1
#: The commands that wait for a cutover, or in a frozen cell. The connection of one that does not fit is closed.
HELD_BYTES_LIMIT = 16 << 20

_FIXED = struct.Struct(">Bqq????qq?qqq")
_BOARD = struct.Struct(">q??q")
_STAGE = struct.Struct(">qB")


class Phase(IntEnum):
    """Who orders writes: ZooKeeper, the cell, or in the last two nobody."""

    FOLLOWING = 1
    OWN = 2
    FROZEN = 3
    DIVERGED = 4


@dataclass(frozen=True, slots=True)
class Board:
    """What the machines of `znoded migrate run` agree on: how far each has come, and whose turn it is.

    Machines are named by their ZooKeeper server ids. A board replaces only the one of the version before it.
    """

    version: int = 0
    #: While it is set, a cutover needs `--force`: ZooKeeper may be getting its ports back, or lack its fence.
    is_undoing: bool = False
    #: The machine that may restart its ZooKeeper server.
    turn: int | None = None
    #: The values are opaque here.
    stages: Mapping[int, int] = field(default_factory=dict)

    def encode(self) -> bytes:
        """For the command SET_BOARD and for the checkpoint. Raises struct.error if a field is out of range."""
        fixed = _BOARD.pack(self.version, self.is_undoing, self.turn is not None, self.turn or 0)
        return fixed + encode_vector(sorted(self.stages.items()), lambda each: _STAGE.pack(*each))

    @classmethod
    def decode(cls, reader: Reader) -> Board:
        """Raises JuteError."""
        version, is_undoing, has_turn, turn = reader.unpack(_BOARD)
        stages = [reader.unpack(_STAGE) for _ in range(reader.int())]
        return cls(version, is_undoing, turn if has_turn else None, {each[0]: each[1] for each in stages})


@dataclass(slots=True)
class Migration:
    """While a tree has one, new sessions get ZooKeeper's passwords."""

    phase: Phase
    #: Grows with each change of phase or link. A command that was decided on an older one has no effect.
    generation: int = 0
    #: The connection of the Raft leader to ZooKeeper's leader: the term, then 32 bits that count. 0 if there is none.
    link: int = 0
    #: The link has brought all that ZooKeeper had when it began.
    is_up: bool = False
    #: Client commands wait in `held`.
    is_holding: bool = False
    #: The tree is partly that of a snapshot which has not come to its end.
    is_loading: bool = False
    #: The cell was not migrating before it was frozen.
    was_finished: bool = False
    #: A ZooKeeper leader of an earlier epoch than this is not followed.
    epoch: int = 0
    #: The last zxid that the tree has in common with ZooKeeper; 0 before the first snapshot.
    legacy_zxid: int = 0
    #: ZooKeeper's digest of the tree as it is now, if it sent one.
    digest: int | None = None
    #: When a client of an old server wrote last, and how many such writes there were after the cutover.
    foreign_write_ms: int = 0
    stray_writes: int = 0
    #: After a restore or a recovery: above all that the lost cell may have given out, had it taken over. Else 0.
    restored_zxid: int = 0
    #: Why it diverged.
    reason: bytes = b""
    #: The addresses of ZooKeeper's servers; opaque here.
    servers: bytes = b""
    #: During a retreat, the cell's own text of /zookeeper/config.
    own_config: bytes | None = None
    #: Session id -> log index and command, in order.
    held: dict[int, list[tuple[int, bytes]]] = field(default_factory=dict)
    held_bytes: int = 0
    board: Board = field(default_factory=Board)

    @property
    def serves_clients(self) -> bool:
        """Without a link ZooKeeper may be expiring their sessions, so that not even a ping may be answered."""
        return self.phase is Phase.OWN or self.is_up or self.is_holding

    @property
    def has_whole_tree(self) -> bool:
        """The tree is one that ZooKeeper had."""
        return bool(self.legacy_zxid) and not self.is_loading

    def hold(self, index: int, command: bytes) -> None:
        """Keep a client's command for later."""
        self.held.setdefault(HEAD.unpack_from(command)[1], []).append((index, command))
        self.held_bytes += len(command)

    def take_held(self, session_id: int | None = None) -> list[tuple[int, bytes]]:
        """Remove and return what is held of one session, or of all in the order of the log."""
        if session_id is None:
            taken = sorted(each for commands in self.held.values() for each in commands)
            self.held.clear()
        else:
            taken = self.held.pop(session_id, [])
        self.held_bytes -= sum(len(command) for _, command in taken)
        return taken

    def encode(self) -> bytes:
        """The value in the checkpoint."""
        flags = self.is_up, self.is_holding, self.is_loading, self.was_finished
        known = self.epoch, self.legacy_zxid, self.digest is not None, self.digest or 0
        fixed = _FIXED.pack(
            self.phase, self.generation, self.link, *flags, *known, self.foreign_write_ms, self.stray_writes
        )
        held = sorted(each for commands in self.held.values() for each in commands)
        texts = b"".join(map(encode_buffer, (self.reason, self.servers, self.own_config)))
        waiting = encode_vector(held, lambda each: encode_long(each[0]) + encode_buffer(each[1]))
        board = self.board.encode() if self.board.version else b""
        return (
            fixed + texts + waiting + (encode_long(self.restored_zxid) if self.restored_zxid or board else b"") + board
        )

    @classmethod
    def decode(cls, stored: bytes) -> Migration:
        """The opposite of `encode`."""
        reader = Reader(stored)
        phase, *fields, has_digest, digest, foreign_write_ms, stray_writes = reader.unpack(_FIXED)
        migration = cls(Phase(phase), *fields)
        migration.digest = digest if has_digest else None
        migration.foreign_write_ms, migration.stray_writes = foreign_write_ms, stray_writes
        migration.reason, migration.servers = reader.buffer() or b"", reader.buffer() or b""
        migration.own_config = reader.buffer()
        for _ in range(reader.int()):
            migration.hold(reader.long(), reader.buffer() or b"")
        migration.restored_zxid = reader.long() if reader.remaining else 0
        migration.board = Board.decode(reader) if reader.remaining else Board()
        return migration
