"""How a member begins: blank, or from what is on its disk."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from znoded.feature_level import Level
from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.errors import LogDamaged
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.peers.bootstrap import Found, Join
from znoded.zab_raft.peers.identity import new_cell_id
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.replica.members.cluster_state import CellState
from znoded.zab_raft.replica.options import CellOptions
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.log import Log
from znoded.zab_raft.storage.recovery import MEMORY_BYTES, Recovery


class Recovered(NamedTuple):
    """What a member runs on. Everything of the log that counts is durable in `log`."""

    options: CellOptions
    directory: DataDirectory
    store: Checkpoint
    peers: Peers
    cell: CellState
    node: Node
    log: Log
    #: The parts of the log: the last index of each, and its size in bytes.
    writes: list[tuple[int, int]]
    is_being_repaired: bool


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


def open_log(log: Log, recovery: Recovery, log_tail_bytes: int) -> list[tuple[int, int]]:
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
