"""What goes wrong with the disks of a simulated cell: they are slow, full, fail, hang, and flip bits."""

from __future__ import annotations

from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING

from tests.simulation.trouble import ELECTION_MS
from tests.zab_raft.core.history import require
from tests.zab_raft.damage import flip_byte, flip_stored_value
from znoded.zab_raft.replica.health import BAD_DISK_ELECTIONS, STALL_ELECTIONS
from znoded.zab_raft.storage.segment import SegmentReader

if TYPE_CHECKING:
    from tests.simulation.machine import Machine
    from tests.simulation.simulation import Simulation

#: Time for a hung leader to hand over, and for any hung member to notice that it has stalled.
NOTICE_S = 2 * (BAD_DISK_ELECTIONS + STALL_ELECTIONS) * ELECTION_MS / 1000


class DiskFaults:
    """Bits flip at one machine of a run, the `victim`, where a majority can repair it or there is a backup."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = simulation.chance
        self.victim: Machine | None = None

    def slow_down(self, machine: Machine | None) -> None:
        if machine:
            machine.disk.write_s = self._chance.choice((0.1, 0.5))

    def fill(self, machine: Machine | None) -> None:
        if machine and machine.serves and machine.log_thread:
            self._simulation.reached["full disk"] += 1
            self._simulation.world.note(f"{machine.number} has no room")
            machine.disk.is_full = True
            assert machine.process is not None
            machine.process.run(partial(machine.log_thread.on_writable, False))

    def fail(self, machine: Machine | None) -> None:
        if machine:
            self._simulation.reached["failing disk"] += 1
            self._simulation.world.note(f"{machine.number}'s disk fails")
            machine.disk.fails = True

    def mend(self) -> None:
        """No disk is slow, full or hung any more."""
        for machine in self._simulation.machines.values():
            disk = machine.disk
            was_full = disk.is_full
            disk.write_s, disk.is_full, disk.hangs = self._simulation.trouble.write_s, False, False
            if machine.process and machine.log_thread and machine.has_entered:
                if was_full:
                    machine.process.run(partial(machine.log_thread.on_writable, True))
                machine.log_thread.go_on()

    def hang(self, machine: Machine | None) -> None:
        if machine:
            self._simulation.reached["hung disk"] += 1
            self._simulation.world.note(f"{machine.number}'s disk hangs")
            machine.disk.hangs = True

    def flip(self, machine: Machine | None) -> None:
        trouble = self._simulation.trouble
        machine = self.victim or machine
        operator = self._simulation.operator
        has_way_out = operator.disasters.backups if operator.is_wanted else trouble.members >= 3 and not trouble.change
        if not has_way_out or machine is None or not machine.serves or operator.is_busy:
            return
        if self._chance.random() < 0.5:
            self.damage_log(machine)
            return
        self.victim = machine
        self._simulation.world.note(f"a bit flips in the checkpoint of {machine.number}")
        self._simulation.reached["flipped checkpoint"] += flip_stored_value(machine.replica._store, self._chance)
        # Or it is found later. Until then the member's digest may be wrong, and only a majority can outvote that.
        if operator.is_wanted or self._chance.random() < 0.5:
            machine.end()
            machine.start()

    def damage_log(self, machine: Machine) -> None:
        self.victim = machine
        self._simulation.world.note(f"a bit flips in the log of {machine.number}")
        machine.end()
        self._flip_in_log(machine)
        machine.start()

    def _flip_in_log(self, machine: Machine) -> None:
        """Not in the last record: that is taken for a torn write."""
        *_, newest = segments = sorted((machine.path / "log").glob("*.log"))
        path = self._chance.choice(segments)
        with closing(SegmentReader(str(path), lenient=True)) as reader:
            records = list(reader.valid_records())
        if records and not (machine.path / "repair").exists():
            flip_byte(path, self._chance.randrange(records[-1].offset if path == newest else records[-1].end))
            self._simulation.reached["flipped log"] += 1

    def hang_for_long(self, machine: Machine) -> None:
        """In a calm cell with busy clients: the member must lose its clients, its leadership and the leader's trust."""
        simulation = self._simulation
        voters = machine.replica.configuration.voters
        if len(voters) < 3:
            return
        victim = self.victim
        process = victim.process if victim else None

        def are_two_out() -> bool:
            """The victim has found its flipped bit only now, and stopped for a repair: there may be no quorum."""
            return victim is not None and victim is not machine and victim.process is not process

        self.hang(machine)
        simulation.is_quiet = False
        simulation._await("write past the hung disk", lambda: self._is_behind(machine) or are_two_out())
        simulation.let_pass(NOTICE_S, until=are_two_out)
        if are_two_out():
            return
        held = [each for each in machine.member.admission if each.live is not None and not each.has_ended]
        require(not held, "L2", f"member {machine.number} applies nothing and keeps {len(held)} clients")
        leader = simulation.leader()
        assert machine.voter is not None
        require(leader is not None and leader is not machine, "L2", "a member whose disk hangs still leads")
        assert leader is not None
        require(machine.voter.id not in leader.replica._members.synced(), "L2", "the leader counts on a hung member")
        simulation.reached["stall"] += 1

    def _is_behind(self, machine: Machine) -> bool:
        others = [each for each in self._simulation.machines.values() if each.runs]
        return any(each.replica.applied_index > machine.replica.applied_index for each in others)
