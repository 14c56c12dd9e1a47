"""Changes and reads the membership of a test cluster."""

from __future__ import annotations

from tests.zab_raft.replica.harness import Cell
from tests.zab_raft.replica.journal import change_command, member, original
from znoded.common.feature_level import Level
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import Role


def change(cell: Cell, at: int, *numbers: str) -> bytes:
    """Ask for these members at the member `at`; returns what was applied for it."""
    command = change_command(at, cell.next_sequence(at), *numbers)
    journal = cell[at].journal
    assert cell[at].replica.propose_change(command)
    cell.run_until(lambda: any(original(each) == command for each in journal.effects))
    return next(each for each in journal.effects if original(each) == command)


def voters(cell: Cell, at: int = 1) -> set[int]:
    return set(cell[at].replica.configuration.voters)


def with_learner(cell: Cell, number: int) -> Cell:
    cell.membership = Membership.initial(
        member(each, Role.LEARNER if each == number else Role.VOTER) for each in cell.members
    )
    cell.table = cell.table._replace(voters=cell.table.voters - {number})
    cell.level = Level.SAFETY
    return cell
