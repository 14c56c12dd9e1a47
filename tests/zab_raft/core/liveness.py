"""The liveness check of scenarios and of the model checker: a cluster without faults must get back to work."""

from __future__ import annotations

from contextlib import suppress

from tests.zab_raft.core.cell import Cell, Member
from tests.zab_raft.core.history import Violation
from znoded.zab_raft.core.errors import Refused

MAX_TICKS = 200
COMMAND = b"healed"


def heal(cell: Cell) -> None:
    """End every delay, and tick until all members of the leader's configuration have applied a new command.

    By then their reads must have ended too, and so must a joint configuration that the leader leaves by itself.
    Members tick in turn, and each tick's messages are delivered before the next. Raises Violation.
    """
    for member in cell.members.values():
        member.syncs = member.applies = member.takes_readies = True
        member.sync()
        member.apply()
        member.pump()
    proposed = None
    for _ in range(MAX_TICKS):
        for member in cell.members.values():
            cell.settle()
            if member.node.checkpoint_wanted:
                member.compact()
            member.fetch()
            cell.tick(member.id)
        cell.settle()
        if (leader := cell.leader) is None:
            continue
        if proposed is None or proposed.term != leader.node.term:
            with suppress(Refused):
                cell.propose(leader.id, COMMAND)
                proposed = leader.entries[-1]
        elif _is_at_work(cell, leader, proposed.index):
            return
    raise Violation(f"liveness: the cluster is not back at work after {MAX_TICKS} ticks without a fault")


def _is_at_work(cell: Cell, leader: Member, index: int) -> bool:
    configuration = leader.node.configuration
    members = [cell.members[member] for member in configuration.members]
    return not configuration.auto_leave and all(
        member.applied_index >= index and not member.pending_reads for member in members
    )
