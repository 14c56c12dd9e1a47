"""How a member begins: blank, or from what is on its disk."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

from znoded.feature_level import Level
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.messages import NOBODY, LogEnd
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.options import Options
from znoded.zab_raft.errors import LogDamaged
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.standing import read_standing
from znoded.zab_raft.peers.bootstrap import Found, Join
from znoded.zab_raft.peers.identity import new_cell_id
from znoded.zab_raft.replica.machine import MembershipPlanner, StateMachine
from znoded.zab_raft.replica.members.cluster_state import CellState, read_cell
from znoded.zab_raft.replica.recovery.records import look_for_renewal
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.log import Log
from znoded.zab_raft.storage.log_reader import trim_log
from znoded.zab_raft.storage.recovery import MEMORY_BYTES, Recovery


class Recovered(NamedTuple):
    """What was on the disk. Everything of the log that counts is durable in `log`.

    `writes` are its parts: the last index of each, and its size in bytes.
    """

    cell: CellState
    node: Node
    log: Log
    writes: list[tuple[int, int]]


def enter(directory: DataDirectory, store: Checkpoint, decision: Found | Join, roster: Membership) -> None:
    """Make a blank member one of a cell, durably; a crash in between leaves it blank. `roster` founds a new cell."""
    if isinstance(decision, Found):
        cell_id, raft_id = new_cell_id(), roster.raft_id(directory.meta.member) or NOBODY
        cell = CellState.founding(roster)
        if directory.meta.level >= Level.SAFETY:
            cell = cell.bound(founding_bindings(roster, decision))
    else:
        welcome = decision.welcome
        cell_id, raft_id = welcome.cell, welcome.raft_id
        if welcome.founding:
            cell = CellState.founding(Membership.decode(welcome.roster))
        else:
            cell = CellState.joining(welcome.members)
        cell = cell.bound(welcome.bindings.items())
    store.write(cell.changes(), 0, 0)
    directory.enter_cell(cell_id, raft_id)


def founding_bindings(roster: Membership, found: Found) -> Iterator[tuple[int, bytes]]:
    """The raft id and the incarnation of each member that took part in the founding."""
    for raft_id, member in roster.members.items():
        if member.number in found.incarnations:
            yield raft_id, found.incarnations[member.number]


def recover(
    directory: DataDirectory,
    store: Checkpoint,
    machine: StateMachine,
    membership: MembershipPlanner,
    segment_bytes: int,
    log_tail_bytes: int,
    options: Options,
    random_below: Callable[[int], int],
    floor: LogEnd,
) -> Recovered:
    """Bring the machine to the checkpoint, and the core to the log. Raises StorageError or OSError."""
    look_for_renewal(directory)
    trim_log(directory.log_path, store.index, log_tail_bytes, directory.files)
    # First: a member without its log rejoins, and needs an empty machine.
    recovery = read_log(directory, store, options.applied_bytes)
    with store.reading() as read_table:
        if directory.meta.standalone:
            # Not what the checkpoint says: one of format 1 names no voters, and a cluster's backup names its own.
            cell = CellState(Configuration.of([directory.identity.raft_id]), Membership(), {})
        else:
            cell = read_cell(read_table)
            membership.bootstrap(cell.founding_roster)
        if store.index:
            machine.load(read_table)
    standing = read_standing(directory.path, directory.meta.cell)
    if standing:
        recovery.learn_commit(standing.at)  # a change of the voters that was applied stays in force
    log = Log(directory.log_path, segment_bytes, directory.files)
    writes = _open_log(log, recovery, log_tail_bytes)
    directory.set_initialised()
    stored = recovery.stored(cell.configuration)
    partner = standing.partner(floor) if standing else None
    node = Node(directory.identity.raft_id, stored, recovery.hard_state, random_below, options, floor, partner)
    return Recovered(cell, node, log, writes)


def _open_log(log: Log, recovery: Recovery, log_tail_bytes: int) -> list[tuple[int, int]]:
    """Write a short log again, or go on with a long one. Returns `Recovered.writes`."""
    if recovery.unread:
        log.resume(recovery.segments, recovery.hard_state, recovery.last_index, recovery.last_term)
        return [(segment.last_index, segment.size_bytes) for segment in recovery.segments]
    recovery.cut_tail(log_tail_bytes)
    indexes = recovery.first_index, recovery.last_index
    tail = list(recovery.tail())
    payloads = [payload for _, payload in tail]
    log.begin(recovery.sequence + 1, recovery.hard_state, *indexes, payloads, recovery.segments, recovery.last_term)
    return [(last_index, len(payload)) for last_index, payload in tail]


def read_log(directory: DataDirectory, store: Checkpoint, memory_bytes: int = MEMORY_BYTES) -> Recovery:
    """What the log has beside the checkpoint. Raises LogDamaged, also if there is none and there was."""
    recovery = Recovery(directory.log_path, store.index, store.term, memory_bytes)
    if recovery.empty and directory.meta.initialised:
        raise LogDamaged(f"{directory.log_path} has no segment")
    recovery.read()
    return recovery
