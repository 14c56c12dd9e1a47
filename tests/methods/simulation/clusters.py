"""Tracks the successive clusters of one run, and checks each bootstrap.

Three procedures abandon ("give up") the current cluster and bootstrap a new one: growing a standalone server, restoring
a backup, and recovering from quorum loss with one surviving member. The checks:

- one writable cluster: no cluster is bootstrapped unless the operator asks for it, and no abandoned one has a leader
- bootstrap keeps the data: a new cluster has all data of the standalone server, backup or survivor that the operator
  chose
- zxids grow across clusters: a new cluster's zxids, and so its fencing tokens, are above all earlier ones
"""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from tests.methods.simulation.reference import ObservedTree, State
from tests.zab_raft.core.history import History, require
from tests.zab_raft.core.simulated_member import Disk as Durable
from znoded.member.offline_tree import OfflineTree
from znoded.tree.tree import Applied, Tree
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.messages import EntryKind, Snapshot
from znoded.zab_raft.core.node import Node

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.simulation import Simulation


def end_of(disk: Durable) -> tuple[int, int]:
    """The term and the index of the last entry."""
    return disk.term(disk.last_index) or disk.snapshot.term, disk.last_index


class Voter:
    """One raft id, voter or learner, as the Raft invariant checker `History` sees it.

    `disk` models what the member has stored durably. `node` is its Raft core, or None while it is down.
    """

    def __init__(self, raft_id: int) -> None:
        self.id = raft_id
        self.disk = Durable(Snapshot(0, 0, Configuration()))
        self.process = 0
        self.node: Node | None = None
        #: The highest index that any of its processes applied.
        self.applied_index = 0
        self.was_rolled_back = False
        self._before_rollback = self.disk

    def roll_back(self, disk: Durable) -> None:
        self._before_rollback, self.disk, self.was_rolled_back = self.promised, disk, True

    @property
    def promised(self) -> Durable:
        """The durable state that others may rely on: after a rollback, the earlier disk until it has caught up."""
        before, disk = self._before_rollback, self.disk
        is_behind = end_of(disk) < end_of(before) or disk.hard_state.term < before.hard_state.term
        return before if self.was_rolled_back and is_behind else disk

    @property
    def alive(self) -> Node:
        assert self.node is not None
        return self.node


class Voters(dict[int, Voter]):
    """Every raft id that a cluster ever had. Looking up a new id creates its `Voter`."""

    def __missing__(self, raft_id: int) -> Voter:
        self[raft_id] = voter = Voter(raft_id)
        return voter


class Promises:
    """A view of `Voters` for `History`, in which a rolled-back member keeps its earlier disk until it has caught up.

    A leader was right to count an acknowledgement, even if a rollback has since erased the entry.
    """

    def __init__(self, voters: Voters) -> None:
        self._voters = voters

    def __getitem__(self, raft_id: int) -> Voter | SimpleNamespace:
        voter = self._voters[raft_id]
        return SimpleNamespace(id=raft_id, disk=voter.promised) if voter.was_rolled_back else voter

    def values(self) -> list[Voter | SimpleNamespace]:
        return [self[raft_id] for raft_id in self._voters]


class Cluster:
    """One cluster id, with its raft ids and the `History` that checks Raft's invariants for them."""

    def __init__(self, id: str) -> None:
        self.id = id
        self.voters = Voters()
        self.history = History(cast(Any, SimpleNamespace(members=Promises(self.voters))))
        self.is_given_up = False
        #: The disk of a member was wiped.
        self.has_lost_disk = False

    def configurations_since(self, index: int) -> list[Configuration]:
        """Return the Raft configurations that were in force at this log index or later, oldest first."""
        known = sorted(self.history.configurations.items())
        return [each for _, each in known[max(0, sum(at <= index for at, _ in known) - 1) :]]


class Source(NamedTuple):
    """The data that the operator chose for the next cluster: all that `machine` has, or else the backup at `zxid`.

    `kind` is "growth", "restore" or "recovery".
    """

    kind: str
    machine: Machine | None = None
    zxid: int = 0
    #: The last index that `znoded recover` showed, if the operator has accepted the loss of what follows.
    kept_index: int = 1 << 62


class ObservedOfflineTree(OfflineTree):
    """An `OfflineTree` that reports the commands it applies, and any bootstrap from it, to `Clusters` for checking."""

    def __init__(self, clusters: Clusters, machine: Machine) -> None:
        super().__init__()
        self._clusters, self._machine = clusters, machine
        self.tree.__class__ = ObservedTree
        cast(ObservedTree, self.tree).observe = clusters.observer_for(machine)

    def begin_cluster(self, *arguments: Any) -> None:
        source = self._clusters.check_source(self._machine, self.tree)
        self.tree.events.clear()
        super().begin_cluster(*arguments)
        self._clusters.bootstrapped(source, self.tree)


class Clusters:
    """Knows the current cluster and the `Source` of the next one, and makes the checks that this module lists."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._by_id: dict[str, Cluster] = {}
        self._may_begin = True
        #: None while the next one has yet to start.
        self.current: Cluster | None = None
        self.wanted: Source | None = None

    def replace_by(self, source: Source | None) -> None:
        """The operator has stopped all members, and gives their cluster up."""
        if self.current is not None:
            self.current.is_given_up = True
        self.current, self.wanted = None, source

    def of(self, machine: Machine) -> Cluster:
        """The cluster that this machine's member starts in."""
        id = machine.replica.cluster_id
        if id not in self._by_id:
            require(self._may_begin, "one writable cluster", f"member {machine.number} begins a second cluster")
            self._may_begin = False
            self.current = self._by_id[id] = Cluster(id)
        return self._by_id[id]

    def observer_for(self, machine: Machine) -> Callable[[Tree, int, bytes, Applied], None]:
        """Return the callback that checks each command replayed from a stopped member's log.

        A standalone server's whole log is committed. A survivor's log may end with entries that never were.
        """
        reference = self._simulation.reference
        if self.wanted == Source("growth", machine):
            return reference.applied
        is_known = self.wanted is not None and self.wanted[:2] == ("recovery", machine)
        accepts_loss = is_known and self.wanted != Source("recovery", machine)

        def compare(tree: Tree, zxid: int, command: bytes, result: Applied) -> None:
            nonlocal is_known
            is_known = is_known and zxid in reference.steps and reference.steps[zxid].command == command
            # Without its checkpoint, a log names the founding members only in the first leader's second command.
            if is_known and (tree.membership or not accepts_loss):
                reference.applied(tree, zxid, command, result)

        return compare

    def check_source(self, machine: Machine, tree: Tree) -> Source:
        """Check that the tree from which a cluster is about to be bootstrapped has the data that the operator chose."""
        source, reference = self.wanted, self._simulation.reference
        text = f"member {machine.number} bootstraps a cluster from zxid {tree.zxid}"
        require(source is not None, "one writable cluster", f"{text}, unasked")
        assert source is not None
        if source.machine is None:
            require(
                tree.zxid == source.zxid, "bootstrap keeps the data", f"{text}, and the newest backup has {source.zxid}"
            )
        else:
            require(
                machine is source.machine,
                "bootstrap keeps the data",
                f"{text}, and the data is at member {source.machine.number}",
            )
            entries = [each for each in machine.last_voter.disk.entries if each.index <= source.kept_index]
            last = max((each.index for each in entries if each.kind is EntryKind.COMMAND and each.data), default=0)
            require(
                not last or tree.zxid >= tree.base + last,
                "bootstrap keeps the data",
                f"{text}, and its log went on to index {last}",
            )
        if source.kind == "growth":
            require(
                tree.zxid == reference.last,
                "bootstrap keeps the data",
                f"{text}, and zxid {reference.last} was committed",
            )
        if source.kind != "recovery" and tree.zxid:
            reference.same_state(tree, tree.zxid)
        return source

    def bootstrapped(self, source: Source, tree: Tree) -> None:
        simulation = self._simulation
        last = simulation.reference.last
        simulation.world.note(f"{source.kind}: a cluster begins at zxid {tree.zxid}")
        require(
            tree.zxid > last,
            "zxids grow across clusters",
            f"a cluster begins at zxid {tree.zxid}, and {last} was given out",
        )
        self.wanted, self._may_begin = None, True
        simulation.reached[source.kind] += 1
        before = simulation.reference.steps[last].state if last else State.of(tree)
        simulation.reference.bootstrapped(tree, is_after_loss=source.kind != "growth")
        if source.kind != "growth":
            simulation.history_lost(before, State.of(tree))
        elif not simulation.reference.has_client_write:  # it begins at the lowest feature level, as empty members do
            simulation.features.memory.forget()
