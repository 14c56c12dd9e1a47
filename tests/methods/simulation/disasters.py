"""The simulated operator's backups, lost disks, and procedures that bootstrap a new cluster.

The procedures grow a standalone server, restore a backup, or recover from quorum loss. They run the real commands and
follow the manual, except for mistakes that it promises to survive: a backup or a rehearsal (a trial restore that was
started) is left on a machine, or members of an abandoned cluster come back.
"""

from __future__ import annotations

import io
import itertools
import re
from contextlib import redirect_stderr, redirect_stdout
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple
from unittest.mock import patch

from twisted.internet.defer import Deferred

from tests.methods.simulation.clusters import Cluster, ObservedOfflineTree, Source
from tests.methods.simulation.machine import Machine, Rehearsal
from tests.methods.simulation.world import EPOCH_S, Process
from znoded.cli.backup import recover, restore
from znoded.common.feature_level import CURRENT
from znoded.zab_raft.errors import StorageError

if TYPE_CHECKING:
    from tests.methods.simulation.operator import Operator, Procedure, Roles
    from tests.methods.simulation.simulation import Simulation


class Backup(NamedTuple):
    """A backup archive that was taken during the run, and the last zxid in it."""

    path: Path
    zxid: int
    #: The cluster and its secret, which it lacks before its first term.
    history: tuple[Cluster | None, bytes]


class Disasters:
    """Takes backups, wipes disks, and runs the growth, restore and recovery procedures for the `Operator`.

    No disk is lost before there is a backup, so the cluster can always be restored.
    """

    def __init__(self, simulation: Simulation, operator: Operator) -> None:
        self._simulation = simulation
        self._world = simulation.world
        self._operator = operator
        self._chance = operator.chance
        self.backups: list[Backup] = []
        self._names = itertools.count(1)
        #: The operator keeps all machines off.
        self._are_held = False
        #: While a cluster is to be bootstrapped, no clock is set further back than this.
        self.least_offset_s = -float("inf")

    def lets_start(self, machine: Machine) -> bool:
        """Return whether the machine may start. None may while a procedure keeps all machines off.

        Members of an abandoned cluster that have not learned of that come back one at a time, and never as a quorum.
        """
        cluster = machine.cluster
        if self._are_held or cluster is None or not cluster.is_given_up or machine.knows_it_is_given_up:
            return not self._are_held
        others = [each for each in self._simulation.machines.values() if each.runs and each.cluster is cluster]
        configurations = cluster.configurations_since(machine.last_voter.disk.snapshot.index)
        is_no_quorum = bool(configurations) and all(
            each.all_voters - {machine.last_voter.id} for each in configurations
        )
        return is_no_quorum and all(each.knows_it_is_given_up for each in others)

    # ---- backups

    def back_up(self) -> None:
        serving = [each for each in self._simulation.machines.values() if each.serves and each.is_in_cluster]
        if serving:
            machine = self._chance.choice(serving)
            self._world.note(f"a backup of {machine.number} is asked for")
            backing_up = self._back_up(machine, self._simulation.visible)
            machine.run(lambda: Deferred.fromCoroutine(backing_up))

    async def _back_up(self, machine: Machine, acknowledged: int) -> None:
        cluster = machine.cluster
        try:
            archive = await machine.backups.to_archive(allows_stale=True)
            try:
                content = b"".join(iter(archive.next, b""))
            finally:
                archive.close()
        except StorageError as error:
            self._world.note(f"the backup fails: {error}")
            return
        except Exception as error:
            self._world.fault = f"the backup fails: {error!r}"
            return
        zxid = archive.header.zxid
        if archive.header.current and zxid < acknowledged:
            self._world.fault = (
                f"bootstrap keeps the data: a backup ends with zxid {zxid}, and {acknowledged} was acknowledged before"
            )
        path = self._simulation.directory / f"backup-{next(self._names)}"
        path.write_bytes(content)
        secret = self._simulation.reference.state(zxid).secret if zxid else b""
        self.backups.append(Backup(path, zxid, (cluster, secret)))
        self._simulation.reached["backup"] += 1

    def restore_on(self, machine: Machine, backup: Backup) -> None:
        self._world.note(f"zxid {backup.zxid} is restored on {machine.number}")
        with redirect_stdout(io.StringIO()):
            restore.restore.main([str(backup.path), "--data-dir", str(machine.path)], standalone_mode=False)

    def maybe_leave_backup_on(self, machine: Machine) -> None:
        """Somebody has tried a restore on this empty machine, and perhaps started a standalone server on it."""
        would_win = len(self._operator.members()) < 2 and not self._simulation.reference.has_client_write
        if self.backups and self._chance.random() < 0.3 and not would_win:
            self.leave_backup_on(machine, is_started=self._chance.random() < 0.6)

    def leave_backup_on(self, machine: Machine, is_started: bool) -> None:
        self.restore_on(machine, self._chance.choice(self.backups))
        machine.has_rehearsed = True
        self._simulation.reached["rehearsal" if is_started else "backup left on a machine"] += 1
        if is_started:
            Rehearsal(self._simulation, machine.number).serve_briefly()

    # ---- lost disks

    def lose_disk(self, machine: Machine | None = None) -> None:
        """A member's disk is lost, though not the last one. The machine starts again, whether it is replaced or not."""
        members = self._operator.members()
        if not members or not self.backups or self._operator.is_busy:
            return
        machines = [self._simulation.machine(number) for number in members]
        if self._simulation.versions.are_mixed and not all(
            each.runs and each.tree.level == CURRENT for each in machines
        ):
            return  # below level 4 a wiped member is refused only by those that have met it
        machine = machine or self._simulation.machine(self._chance.choice(sorted(members)))
        if self._operator.voters_with_data() - {machine.number}:
            self._simulation.reached["wipe"] += 1
            self._operator.empty(machine, members)
            if self._chance.random() < 0.8:
                machine.start()

    # ---- new clusters

    def _stop_all(self) -> Procedure:
        self._are_held = True
        machines = self._simulation.machines.values()
        for machine in machines:
            if machine.serves and self._chance.random() < 0.3:
                machine.stop()
        yield 0.1
        for machine in machines:
            machine.end(is_heard=self._chance.random() < 0.7, torn_share=self._chance.choice((None, 0.5)))
        yield 0.05

    def _start(self, numbers: list[int]) -> Procedure:
        self._are_held = False
        for number in self._chance.sample(numbers, len(numbers)):
            self._simulation.machine(number).start()
            yield self._chance.uniform(0.0, 0.3)

    def _drawn_roles(self, voters: int) -> Roles:
        roles = dict.fromkeys(range(1, voters + 1), "voter")
        return roles | {voters + 1: "learner"} if voters and self._chance.random() < 0.2 else roles

    def grow(self, voters: int | None = None, rehearsal_on: int | None = None) -> Procedure:
        """From a standalone server to a cluster."""
        server = self._simulation.machines[1]
        if self._operator.files[1] or self._simulation.clusters.current is None or server.is_broken:
            return
        yield from self._stop_all()
        roles = self._drawn_roles(voters or self._chance.choice((1, 2, 3, 3, 3)))
        self._world.note(f"the standalone server grows to {roles}")
        self._simulation.clusters.replace_by(Source("growth", server))
        server.cluster = None
        self._operator.edit(1, roles)
        for number in list(roles)[1:]:
            self._operator.empty(self._simulation.machine(number), roles)
            if number == rehearsal_on:
                self.leave_backup_on(self._simulation.machine(number), is_started=True)
            else:
                self.maybe_leave_backup_on(self._simulation.machine(number))
        yield from self._start(list(roles))

    def restore(self, voters: int | None = None, backup: Backup | None = None) -> Procedure:
        """Any backup, as a standalone server or a cluster of any size. Other voters may get it too, or an older one."""
        if not self.backups:
            return
        yield from self._stop_all()
        simulation, chance = self._simulation, self._chance
        roles = self._drawn_roles(chance.choice((0, 1, 2, 3, 3, 3)) if voters is None else voters)
        backup = backup or chance.choice(self.backups)
        simulation.clusters.replace_by(Source("restore", zxid=backup.zxid))
        for number in sorted({*simulation.machines, *roles}):
            self._operator.empty(simulation.machine(number), roles or {1: "voter"})
            simulation.machine(number).has_lost_disk = False
        self._operator.edit(1, roles)
        self._correct_clocks(backup.zxid)
        seeded = [number for number, role in roles.items() if role == "voter"] or [1]
        chance.shuffle(seeded)
        self.restore_on(simulation.machine(seeded[0]), backup)
        older = [each for each in self.backups if each.history == backup.history and each.zxid <= backup.zxid]
        for number in seeded[1 : chance.randint(1, len(seeded))]:
            self.restore_on(simulation.machine(number), chance.choice(older))
        yield from self._start(list(roles) or [1])

    def _correct_clocks(self, zxid: int) -> None:
        """Advance the clocks that are behind the last restore or recovery, if the backup predates that.

        Such a backup does not know the later zxids, so only the wall clock keeps the new ones above them.
        """
        losses = self._simulation.reference.losses
        self.least_offset_s = -float("inf")
        if losses and zxid < losses[-1]:
            self.least_offset_s = self._simulation.reference.last / 1e6 - EPOCH_S - self._world.now_s + 0.1
        for machine in self._simulation.machines.values():
            machine.wall_offset_s = max(machine.wall_offset_s, self.least_offset_s)

    def recover(self, survivor: Machine | None = None) -> Procedure:
        """Go on with one member, any that the command takes. The others keep their directories until they are added."""
        simulation, cluster = self._simulation, self._simulation.clusters.current
        if cluster is None or len(self._operator.members()) < 2:
            return
        yield from self._stop_all()
        candidates = [each for each in simulation.machines.values() if each.cluster is cluster and not each.is_broken]
        self._chance.shuffle(candidates)
        survivor = next(filter(self._recovers, [survivor] if survivor else candidates), None)
        if survivor is not None:
            for machine in simulation.machines.values():
                if machine.cluster is None and machine is not survivor:  # or it would join the old cluster
                    self._operator.empty(machine, {survivor.number: "voter"})
                machine.has_lost_disk = False
        yield from self._start([each.number for each in candidates if each is survivor or self._chance.random() < 0.7])

    def _recovers(self, machine: Machine) -> bool:
        """`znoded recover`, first to look and then as that advises. False if it refuses."""
        clusters = self._simulation.clusters
        shown = self._run_recover(machine)
        advice = re.search(r"znoded recover \S+ (--give-up .+)", shown)
        if advice is None or "needs no recovery" in shown:
            return False
        clusters.wanted = Source("recovery", machine)
        if "--accept-loss" in advice[1]:
            self._simulation.reached["accepted loss"] += 1
            clusters.wanted = clusters.wanted._replace(kept_index=int(re.findall(r"last entry +index (\d+)", shown)[0]))
        said = self._run_recover(machine, *advice[1].split())
        if clusters.wanted is not None:
            self._world.note(f"znoded recover refuses {machine.number}: {said[:200]}")
            clusters.wanted = None
            return False
        clusters.replace_by(None)
        machine.cluster, machine.has_lost_log = None, False
        return True

    def _run_recover(self, machine: Machine, *options: str) -> str:
        said = io.StringIO()
        tree: Any = partial(ObservedOfflineTree, self._simulation.clusters, machine)
        process = Process(self._world, "recover", 1.0, machine.wall_offset_s, lambda: None)
        with (
            patch.multiple(recover, OfflineTree=tree, probe_members=lambda _members: []),
            redirect_stdout(said),
            redirect_stderr(said),
        ):
            process.run(partial(recover.recover.main, [str(machine.path), *options], standalone_mode=False))
        return said.getvalue()

    # ---- when the trouble has ended

    def get_over_lost_quorum(self) -> Procedure:
        """After a long time without a leader, wipe a rehearsal that blocks the bootstrap, or recover a lost quorum.

        If the recovery is refused, restore a backup. In all other cases, do nothing.
        """
        simulation, cluster = self._simulation, self._simulation.clusters.current
        if cluster is None:
            for machine in simulation.machines.values():
                if machine.has_rehearsed:
                    self._operator.empty(machine, self._operator.files[machine.number])
                    machine.has_lost_disk = False
                    return
        if self._is_quorum_lost():
            simulation.reached["lost quorum"] += 1
            yield from self.recover()
            if simulation.clusters.current is cluster:
                yield from self.restore()

    def _repair_keeps_voter_out(self, members: list[Machine]) -> bool:
        """Without bindings, a member under repair may be the only one that knew an empty voter's former directory."""
        voters = [number for number, role in self._operator.members().items() if role == "voter"]
        return (
            self._simulation.versions.are_mixed
            and all(each.has_joined and not any(one.incarnation for one in each.replica.members()) for each in members)
            and any(each.is_under_repair for each in members)
            and any(self._simulation.machine(number).cluster is None for number in voters)
        )

    def _is_quorum_lost(self) -> bool:
        cluster, machines = self._simulation.clusters.current, self._simulation.machines.values()
        if cluster is None:
            return any(each.is_broken for each in machines)
        members = [each for each in machines if each.cluster is cluster]
        whole = {each.last_voter.id for each in members if each.is_whole}
        if len(whole) < len(members) and not any(cluster.voters[each].applied_index for each in whole):
            return True  # the member that bootstrapped it was damaged before any other had the data
        has_no_witness = any(each.is_rolled_back and not each.runs for each in members)
        is_blocked = has_no_witness or self._repair_keeps_voter_out(members)
        if not (cluster.has_lost_disk or is_blocked or any(each.is_broken or each.has_lost_log for each in members)):
            return False
        (latest,) = cluster.configurations_since(1 << 62)
        behind = min((cluster.voters[each].applied_index for each in whole & latest.all_voters), default=1 << 62)
        halves = [half for each in cluster.configurations_since(behind) for half in (each.voters, each.outgoing)]
        return any(half and 2 * len(half & whole) <= len(half) for half in halves)
