"""Limits the tree's size to what the voters can hold. Each reports its memory capacity, which the leader replicates."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from znoded.common.feature_level import Level
from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.net.reactor.periodic import Periodic
from znoded.tree import memory
from znoded.tree.tree import Tree
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.replica import Replica

REPORT_INTERVAL_S = 1.0
_REPORT_BYTES = 7
#: A voter that does not limit the tree yet starts to do so once the tree fits in this fraction of its capacity.
ENTRY_SHARE = 0.9


def binding_limits(capacities: Mapping[int, int | None], logged: Collection[int], tree_bytes: int) -> dict[int, int]:
    """Return the memory capacities that the tree must stay within, by voter.

    `capacities` is in bytes by member number: 0 is unlimited, and None is not reported. A voter is left out if the tree
    has outgrown it and a majority has more memory. `logged` has the voters in the previous result. Unreported
    capacities are assumed to be whatever leaves that result unchanged.
    """

    def limits(size: int, is_logged: bool) -> bool:
        larger = sum(not is_logged if each is None else each == 0 or each > size for each in capacities.values())
        return 2 * larger <= len(capacities) or tree_bytes <= size * (1 if is_logged else ENTRY_SHARE)

    return {number: size for number, size in capacities.items() if size and limits(size, number in logged)}


class VoterMemory:
    """Reports this member's memory capacity and, at the leader, proposes changes to `Tree.voter_memory`.

    That replicated table has the voters' capacities that limit the tree's size, as chosen by `binding_limits`. Its
    entries survive leader changes. `capacity_bytes()` is this member's capacity; 0 if unlimited.
    """

    def __init__(self, tree: Tree, replica: Replica, reactor: Reactor, capacity_bytes: Callable[[], int]) -> None:
        self._tree = tree
        self._replica = replica
        self._capacity_bytes = capacity_bytes
        #: Member number -> the capacity that it reported in `_term`.
        self._reports: dict[int, int] = {}
        self._term = 0
        self._proposed: dict[int, int] | None = None
        self._timer = Periodic(reactor, self._report)
        replica.bus.on(FrameKind.MEMORY, self._report_received)

    def start(self) -> None:
        self._timer.start(REPORT_INTERVAL_S)

    def stop(self) -> None:
        self._timer.stop()

    def _report(self) -> None:
        if self._replica.has_leader:
            capacity_bytes = self._capacity_bytes()
            self._replica.note_memory(is_lacking=0 < capacity_bytes < memory.estimate(self._tree))
            self._replica.bus.send(FrameKind.MEMORY, capacity_bytes.to_bytes(_REPORT_BYTES))

    def _report_received(self, raft_id: int, report: bytes) -> None:
        replica, tree = self._replica, self._tree
        if not replica.leads or tree.level < Level.HEALING or len(report) != _REPORT_BYTES:
            return
        if self._term != replica.term:
            self._term, self._reports, self._proposed = replica.term, {}, None
        if replica.standalone:
            numbers, voters = {raft_id: replica.directory.meta.member}, {raft_id}
        else:
            numbers = {each: member.number for each, member in replica.membership.members.items()}
            voters = set(replica.membership.voters)
        if raft_id in numbers:
            self._reports[numbers[raft_id]] = int.from_bytes(report)
        known = tree.voter_memory | self._reports
        capacities = {numbers[each]: known.get(numbers[each]) for each in voters}
        wanted = binding_limits(capacities, tree.voter_memory, memory.estimate(tree))
        if self._proposed == tree.voter_memory:
            self._proposed = None
        is_due = self._proposed is None and wanted != tree.voter_memory
        if is_due and replica.propose([memory.command(wall_ms(), replica.term, wanted)]):
            self._proposed = wanted
