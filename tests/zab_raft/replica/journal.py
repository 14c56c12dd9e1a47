"""A state machine of a cell's member for tests: per client, it takes the commands in order and refuses all others."""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from dataclasses import replace

from znoded.common.feature_level import Level
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.membership.changes import change
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import Member, Role
from znoded.zab_raft.replica.machine import Plan, Refusal
from znoded.zab_raft.storage.checkpoint import ReadTable
from znoded.zab_raft.storage.directory import Origin
from znoded.zab_raft.storage.increment import Changes

MADE, REFUSED = b"made ", b"refused "
_LENGTH = struct.Struct(">I")


def member(number: int, role: Role = Role.VOTER) -> Member:
    return Member(number, f"127.0.0.1:{3000 + number}", f"127.0.0.1:{2000 + number}", role)


def _member_named(name: bytes) -> Member:
    named = member(int(name.rstrip(b"LM")), Role.LEARNER if name.endswith(b"L") else Role.VOTER)
    return replace(named, peer=named.peer.replace("127.0.0.1", "127.0.0.2")) if name.endswith(b"M") else named


def command(client: int, sequence: int, size_bytes: int = 0) -> bytes:
    """The client's command of this number, counted from 1; it may be made long."""
    return b"%d %d " % (client, sequence) + b"x" * size_bytes


def change_command(client: int, sequence: int, *numbers: str) -> bytes:
    """Let these be the members; "4L" is a learner, "4M" a voter that has moved."""
    return b"%d %d members %s" % (client, sequence, " ".join(numbers).encode())


class CellJournal:
    """`effects` are the commands that were taken, `applied` is (index, command) of all that came."""

    def __init__(self, configuration: Callable[[], Configuration]) -> None:
        self.effects: list[bytes] = []
        self.applied: list[tuple[int, bytes]] = []
        self.leaders: list[tuple[int, int]] = []
        self.led: list[int] = []
        self.received: list[bytes] = []
        self.loads = 0
        self.reached = 0
        self.worked_ahead = 0
        self._configuration = configuration
        self._founding_membership = Membership()
        self._membership: Membership | None = None
        self._last: dict[bytes, int] = {}
        self._last_index = 0
        self._changed: dict[bytes, bytes | None] = {}
        self._all: dict[bytes, bytes] = {}

    # ---- as any state machine

    loose_tables = ()

    @property
    def dirty_bytes(self) -> int:
        return sum(len(value or b"") for value in self._changed.values())

    def load(self, read_table: ReadTable) -> None:
        stored = dict(read_table(b"effects"))
        membership = dict(read_table(b"roster")).get(b"roster")
        self._membership = Membership.decode(membership) if membership else None
        self.effects = [stored[key] for key in sorted(stored)]
        self._last_index = max((int.from_bytes(key) for key in stored), default=0)
        self._last = {}
        for effect in self.effects:
            client, sequence = original(effect).split(b" ")[:2]
            self._last[client] = int(sequence)
        self._changed = {}
        self._all = dict(stored)
        self.loads += 1

    def read_ahead(self, read_table: ReadTable) -> ReadTable:
        return read_table

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None:
        for index, each in enumerate(commands, first_index):
            assert index > self._last_index, (index, self._last_index)
            self._last_index = index
            self.applied.append((index, each))
            self._apply(index, each)

    def take_changes(self) -> Changes:
        tables: dict[bytes, dict[bytes, bytes | None]] = {b"effects": self._changed}
        self._changed = {}
        if self._membership:
            tables[b"roster"] = {b"roster": self._membership.encode()}
        return tables

    def take_everything(self) -> Changes:
        self._changed = dict(self._all)
        return self.take_changes()

    def check_loose(self, read_table: ReadTable, read_part: object) -> str:
        return ""

    unstored_bytes = 0

    def changes_stored(self) -> None:
        """It keeps nothing for the checkpoint."""

    def restore_changes(self, changes: Changes) -> None:
        self._changed = {**changes[b"effects"], **self._changed}

    # ---- as that of a cell

    @property
    def membership(self) -> Membership:
        return self._membership or self._founding_membership

    level = Level.BASE
    stamp_bytes = 0
    has_proxies = False
    diverged_proxies = 0

    def stamped(self, commands: Sequence[bytes]) -> Sequence[bytes]:
        return commands

    def probe(self) -> bytes:
        return b"probe 0 is refused"

    def new_term(self) -> bytes:
        return b"level 1 rises"

    def digest_input(self) -> tuple[Changes, bytes]:
        return {b"effects": dict(self._changed)}, self.membership.encode()

    def bootstrap(self, membership: Membership) -> None:
        self._founding_membership = membership

    def lead(self, term: int) -> list[bytes]:
        self.led.append(term)
        return [b"term%d 1 begins" % term]

    def leader_changed(self, leader: int, term: int) -> None:
        self.leaders.append((leader, term))

    def leader_reached(self) -> None:
        self.reached += 1

    def count_clients(self, commands: list[bytes]) -> int:
        return len({each.partition(b" ")[0] for each in commands})

    def work_ahead(self) -> None:
        self.worked_ahead += 1

    def on_tell(self, payload: bytes) -> None:
        self.received.append(payload)

    def plan_change(self, command: bytes) -> Plan | bytes:
        client, sequence, _, *numbers = command.split(b" ")
        if int(sequence) != self._last.get(client, 0) + 1:
            return REFUSED + b"REPEATED " + command
        configuration = self._configuration()
        membership = self.membership.after(map(_member_named, numbers), configuration.highest_id)
        encoded = membership.encode()
        return Plan(
            change(membership, configuration, MADE + _LENGTH.pack(len(encoded)) + encoded + command), membership
        )

    def refused_change(self, command: bytes, refusal: Refusal) -> bytes:
        return REFUSED + refusal.name.encode() + b" " + command

    def original(self, command: bytes) -> bytes:
        return original(command)

    # ---- as one that serves nobody

    def offline(self) -> CellJournal:
        return CellJournal(Configuration)

    @property
    def zxid(self) -> int:
        return self._last_index

    @property
    def is_unused(self) -> bool:
        return all(each.startswith((b"term", b"level")) or each.endswith(b" 1 standalone") for each in self.effects)

    @property
    def has_writes(self) -> bool:
        return not self.is_unused

    history = b"one long history"

    def begin_cluster(self, index: int, membership: Membership, origin: Origin) -> None:
        encoded = membership.encode()
        begins = b"cell%d 1 %s" % (index, origin.value.encode())
        self.apply_batch(index, [MADE + _LENGTH.pack(len(encoded)) + encoded + begins])

    def _apply(self, index: int, command: bytes) -> None:
        client, sequence = original(command).split(b" ")[:2]
        if int(sequence) != self._last.get(client, 0) + 1:
            return
        self._last[client] = int(sequence)
        self.effects.append(command)
        self._changed[index.to_bytes(8)] = self._all[index.to_bytes(8)] = command
        if command.startswith(MADE):
            (length,) = _LENGTH.unpack_from(command, len(MADE))
            start = len(MADE) + _LENGTH.size
            self._membership = Membership.decode(command[start : start + length])


def membership_command(membership: Membership, _term: int) -> bytes:
    encoded = membership.encode()
    return MADE + _LENGTH.pack(len(encoded)) + encoded + b"id%d 1 replaces" % max(membership.members)


def original(command: bytes) -> bytes:
    if command.startswith(MADE):
        (length,) = _LENGTH.unpack_from(command, len(MADE))
        return command[len(MADE) + _LENGTH.size + length :]
    if command.startswith(REFUSED):
        return command.split(b" ", 2)[2]
    return command
