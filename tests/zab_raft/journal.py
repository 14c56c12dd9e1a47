"""A state machine whose state is the list of all commands, so that a test sees exactly what was applied."""

from __future__ import annotations

from collections.abc import Callable

from znoded.common.feature_level import Level
from znoded.zab_raft.replica.machine import Application
from znoded.zab_raft.storage.checkpoint import ReadTable
from znoded.zab_raft.storage.increment import Changes

NEW_TERM = b"new term"


def application_of(machine, on_fatal):
    """For a replica whose calls all go to this one object."""
    return Application(machine, machine, machine, machine, lambda *alarm: machine.member_diverged(*alarm), on_fatal)


class StandaloneMachine:
    """What a standalone replica asks of its machine beside the state."""

    level = Level.BASE
    stamp_bytes = 0

    def lead(self, term: int) -> list[bytes]:
        return []

    def probe(self) -> bytes:
        raise AssertionError("a standalone server hands nothing over")

    def new_term(self) -> bytes:
        """Proposed when the feature level could not be stored at the start, and is later."""
        return NEW_TERM

    def leader_changed(self, leader: int, term: int) -> None:
        """It is always this member."""

    def count_clients(self, commands: list[bytes]) -> int:
        return 1

    def work_ahead(self) -> None:
        """There is nothing to do."""

    def check_loose(self, read_table: ReadTable, read_part: object) -> str:
        return ""

    def original(self, command: bytes) -> bytes:
        return command


class Journal(StandaloneMachine):
    """Fails when an index is applied twice, or a checkpoint left a command out. `on_applied` follows each batch."""

    def __init__(self, on_applied: Callable[[list[bytes]], None] = lambda commands: None) -> None:
        self.commands: list[bytes] = []
        self.batches: list[list[bytes]] = []
        self.on_applied = on_applied
        self._last_index = 0
        self._changed: dict[bytes, bytes | None] = {}

    loose_tables = ()

    @property
    def dirty_bytes(self) -> int:
        return sum(len(value or b"") for value in self._changed.values())

    def load(self, read_table: ReadTable) -> None:
        items = sorted(read_table(b"commands"))
        assert [int.from_bytes(key[:8]) for key, _command in items] == list(range(len(items)))
        self._last_index = int.from_bytes(items[-1][0][8:]) if items else 0
        self.commands = [command for _key, command in items]

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None:
        assert first_index > self._last_index
        self._last_index = first_index + len(commands) - 1
        if commands[0] == NEW_TERM:
            first_index, commands = first_index + 1, commands[1:]
        for place, command in enumerate(commands):
            self._changed[(len(self.commands) + place).to_bytes(8) + (first_index + place).to_bytes(8)] = command
        self.commands += commands
        self.batches.append(commands)
        self.on_applied(commands)

    def take_changes(self) -> Changes:
        taken, self._changed = self._changed, {}
        return {b"commands": taken}

    def offline(self) -> Journal:
        return Journal()

    @property
    def zxid(self) -> int:
        return self._last_index

    @property
    def is_unused(self) -> bool:
        return all(each.endswith(b" 1 begins") for each in self.commands)  # what a leader of `CellJournal` writes

    @property
    def has_writes(self) -> bool:
        return not self.is_unused

    history = b"one long history"

    def bootstrap(self, membership: object) -> None:
        """It knows no members."""

    def begin_cluster(self, index: int, membership: object, origin: object) -> None:
        self._last_index = index

    unstored_bytes = 0

    def changes_stored(self) -> None:
        """It keeps nothing for the checkpoint."""

    def restore_changes(self, changes: Changes) -> None:
        self._changed = {**changes[b"commands"], **self._changed}
