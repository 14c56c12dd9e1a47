"""The replicated state of a live migration from or to ZooKeeper. Its phases are:

- FOLLOWING: ZooKeeper is in charge, and the cluster replicates it. A cutover leads to OWN.
- OWN: this cluster is in charge. Finishing ends the migration.
- FROZEN: writes are paused for `export --live`. Connecting to ZooKeeper leads to FOLLOWING, and `--abort` back to OWN.
- DIVERGED: ZooKeeper's data conflicts with the tree. `cutover --force` leads to OWN, `follow --discard` to FOLLOWING.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum

from znoded.jute.primitives import Reader, encode_buffer, encode_long, encode_vector
from znoded.tree.commands import HEAD

#: The `Session.sequence` of a client that may be connected elsewhere. It cannot write until it reconnects here.
ELSEWHERE = -1
#: The maximum total size of commands held during a cutover or freeze. A command beyond it closes its connection.
HELD_BYTES_LIMIT = 16 << 20

_FIXED = struct.Struct(">Bqq????qq?qqq")
_BOARD = struct.Struct(">q??q")
_STAGE = struct.Struct(">qB")


class Phase(IntEnum):
    """A migration's phase. ZooKeeper orders writes in FOLLOWING, this cluster in OWN, and neither otherwise."""

    FOLLOWING = 1
    OWN = 2
    FROZEN = 3
    DIVERGED = 4


@dataclass(frozen=True, slots=True)
class Board:
    """The shared progress record of `znoded migrate run`: each machine's stage, and which one may restart.

    Machines are identified by ZooKeeper server id. An update takes effect only if it raises `version` by exactly one.
    """

    version: int = 0
    #: Whether an undo is running. A cutover then needs `--force`: ZooKeeper may be regaining its ports, or be unfenced.
    is_undoing: bool = False
    #: The machine that may restart its ZooKeeper server.
    turn: int | None = None
    #: Server id -> the stage that its machine has reached. The tree does not interpret stages.
    stages: Mapping[int, int] = field(default_factory=dict)

    def encode(self) -> bytes:
        """Encode every machine's migration progress for the log or checkpoint. Raises struct.error on overflow."""
        fixed = _BOARD.pack(self.version, self.is_undoing, self.turn is not None, self.turn or 0)
        return fixed + encode_vector(sorted(self.stages.items()), lambda each: _STAGE.pack(*each))

    @classmethod
    def decode(cls, reader: Reader) -> Board:
        """Decode every machine's migration progress from the output of `encode`. Raises JuteError if malformed."""
        version, is_undoing, has_turn, turn = reader.unpack(_BOARD)
        stages = [reader.unpack(_STAGE) for _ in range(reader.int())]
        return cls(version, is_undoing, turn if has_turn else None, {each[0]: each[1] for each in stages})


@dataclass(slots=True)
class Migration:
    """The replicated state of a live migration. While it exists, session passwords follow ZooKeeper's formula."""

    phase: Phase
    #: Incremented on each change of phase or link. A command that carries an older generation has no effect.
    generation: int = 0
    #: The id of the Raft leader's connection to ZooKeeper's leader (the term, then a 32-bit counter), or 0 for none.
    link: int = 0
    #: Whether the link has finished its initial sync with ZooKeeper.
    is_up: bool = False
    #: Whether client commands are being queued in `held`.
    is_holding: bool = False
    #: Whether a ZooKeeper snapshot is only partly loaded.
    is_loading: bool = False
    #: Whether there was no migration before the freeze, so that a thaw ends this one.
    was_finished: bool = False
    #: The lowest epoch that a ZooKeeper leader must have to be followed.
    epoch: int = 0
    #: The last zxid that the tree has in common with ZooKeeper; 0 before the first snapshot.
    legacy_zxid: int = 0
    #: ZooKeeper's digest of the tree as it is now, if it sent one.
    digest: int | None = None
    #: The time of the last write by a direct client of ZooKeeper, and the number of such writes since the cutover.
    foreign_write_ms: int = 0
    stray_writes: int = 0
    #: After a restore or recovery, a zxid above any that the lost cluster could have issued after a cutover. Else 0.
    restored_zxid: int = 0
    #: The reason for the phase DIVERGED.
    reason: bytes = b""
    #: The addresses of ZooKeeper's servers; opaque here.
    servers: bytes = b""
    #: The cluster's own /zookeeper/config text, saved while that znode lists ZooKeeper's servers.
    own_config: bytes | None = None
    #: Queued client commands: session id -> (log index, command) pairs in log order.
    held: dict[int, list[tuple[int, bytes]]] = field(default_factory=dict)
    held_bytes: int = 0
    board: Board = field(default_factory=Board)

    @property
    def serves_clients(self) -> bool:
        """Whether clients may be served: this cluster is in charge, is connected to ZooKeeper, or queues writes.

        Otherwise ZooKeeper may be expiring the clients' sessions, so even pings get no reply.
        """
        return self.phase is Phase.OWN or self.is_up or self.is_holding

    @property
    def has_whole_tree(self) -> bool:
        """Whether the tree is a complete copy of ZooKeeper's at some zxid."""
        return bool(self.legacy_zxid) and not self.is_loading

    def hold(self, index: int, command: bytes) -> None:
        """Queue a client's command while writes are paused, for a switch from ZooKeeper or an export to it."""
        self.held.setdefault(HEAD.unpack_from(command)[1], []).append((index, command))
        self.held_bytes += len(command)

    def take_held(self, session_id: int | None = None) -> list[tuple[int, bytes]]:
        """Dequeue the (index, command) pairs that wait while writes are paused: one session's or all, in log order."""
        if session_id is None:
            taken = sorted(each for commands in self.held.values() for each in commands)
            self.held.clear()
        else:
            taken = self.held.pop(session_id, [])
        self.held_bytes -= sum(len(command) for _, command in taken)
        return taken

    def encode(self) -> bytes:
        """Encode the state for the checkpoint."""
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
        """Decode the state from the checkpoint."""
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
