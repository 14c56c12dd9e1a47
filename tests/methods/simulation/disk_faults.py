"""Injects disk faults: slow, full, failing and hung disks, corrupt logs and checkpoints, and power cuts."""

from __future__ import annotations

import random
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING

from tests.methods.simulation.disk import SECTOR_BYTES
from tests.methods.simulation.trouble import ELECTION_MS
from tests.zab_raft.core.history import require
from tests.zab_raft.damage import flip_byte, flip_stored_value, zero_bytes
from znoded.zab_raft.storage.segment import SegmentReader
from znoded.zab_raft.storage.sync_note import NOTE_FILE, read_note

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.simulation import Simulation

#: Time for a hung leader to hand over, and for any hung member to notice that it has stalled.
NOTICE_S = 16 * ELECTION_MS / 1000
#: A member that has run undisturbed for so long after a write must know that the write was synced.
NOTED_S = 1.5
#: The share of runs in which all machines lose power at once.
BLACKOUT_ODDS = 0.25


class DiskFaults:
    """Injects the disk faults of one run, and checks that the cluster bypasses a member whose disk hangs for long.

    Only one machine at a time, the `victim`, gets corrupt data, and only if a majority can repair it or a backup
    exists.
    """

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = simulation.chance
        self._own_chance = random.Random(f"{simulation.seed} disks")
        self.victim: Machine | None = None

    def start(self) -> None:
        if self._own_chance.random() < BLACKOUT_ODDS:
            self._plan_blackout()

    def _plan_blackout(self) -> None:
        self._simulation.world.at(self._own_chance.uniform(0.5, 5.0), "blackout", self._black_out)

    def _black_out(self) -> None:
        """Cut the power of all machines, as soon as one of them has a log write in progress that can be torn."""
        simulation = self._simulation
        if simulation.is_calm:
            return
        if not self.writers():
            simulation.world.at(0.005, "blackout", self._black_out)
            return
        for machine in self.cut_all_power():
            simulation.world.at(self._own_chance.uniform(0.0, 0.5), "the power is back", partial(self._boot, machine))
        self._plan_blackout()

    def _boot(self, machine: Machine) -> None:
        if not self._simulation.is_calm:
            machine.start()

    def writers(self) -> list[Machine]:
        """The machines that are writing a record."""
        machines = self._simulation.machines.values()
        return [each for each in machines if each.runs and each.log_thread and each.log_thread._waiting]

    def cut_all_power(self) -> list[Machine]:
        """Every write under way is torn. Returns the machines that ran."""
        chance = self._own_chance
        self._simulation.reached["blackout"] += 1
        self._simulation.reached["torn write in a blackout"] += len(self.writers())
        running = [machine for machine in self._simulation.machines.values() if machine.runs]
        for machine in running:
            machine.disk.files.scatter = chance.choice((None, chance))
            machine.end(is_heard=False, torn_share=chance.random())
            machine.disk.files.scatter = None
        return running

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
            if machine.process and machine.log_thread and machine.has_joined:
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
        self._simulation.reached["flipped checkpoint"] += flip_stored_value(
            machine.replica._startup.store, self._chance
        )
        # Or it is found later. Until then the member's digest may be wrong, and only a majority can outvote that.
        if operator.is_wanted or self._chance.random() < 0.5:
            machine.end()
            machine.start()

    def damage_log(self, machine: Machine) -> None:
        """Anywhere, except in a last record that was synced a moment ago: that is taken for a torn write."""
        self.victim = machine
        self._simulation.world.note(f"a bit flips in the log of {machine.number}")
        is_noted = self._must_know_its_end(machine)
        machine.end()
        *_, newest = segments = sorted((machine.path / "log").glob("*.log"))
        path = self._chance.choice(segments)
        with closing(SegmentReader(str(path), lenient=True)) as reader:
            records = list(reader.valid_records())
        if records and not machine.is_under_repair:
            offset = self._chance.randrange(records[-1].offset if path == newest else records[-1].end)
            if is_noted and self._own_chance.random() < 0.7:
                self.damage_last_record(machine)
            else:
                flip_byte(path, offset)
                self._simulation.reached["flipped log"] += 1
                if self._own_chance.random() < 0.2 and (note := machine.path / "log" / NOTE_FILE).exists():
                    zero_bytes(note, 0, SECTOR_BYTES)
        machine.start()

    def _must_know_its_end(self, machine: Machine) -> bool:
        """Return whether the member's sync note covers its last log record, or the member has had time to write it."""
        thread = machine.log_thread
        if thread is None or not machine.serves:
            return False
        note, durable = read_note(str(machine.path / "log")), thread.log.durable
        if note and (note.salt, note.end) == (durable.salt, durable.end):
            return True
        return self._simulation.world.now_s - max(thread.busy_s, machine.trouble_s) > NOTED_S + machine.disk.write_s

    def damage_last_record(self, machine: Machine) -> None:
        """Of a machine that is off: a bit flips, or a sector or page reads as zeros."""
        self.victim, chance = machine, self._own_chance
        path = max((machine.path / "log").glob("*.log"))
        with closing(SegmentReader(str(path), lenient=True)) as reader:
            records = list(reader.valid_records())
        if not records:
            return
        self._simulation.world.note(f"the last record of {machine.number} is damaged")
        self._simulation.reached["damaged last record"] += 1
        if size_bytes := chance.choice((0, 0, 512, 4096)):
            zero_bytes(path, records[-1].offset // size_bytes * size_bytes, size_bytes)
            machine.has_lost_log = records[-1].offset < size_bytes
        else:
            flip_byte(path, chance.randrange(records[-1].offset, records[-1].end))

    def hang_for_long(self, machine: Machine) -> None:
        """Hang this member's disk under load, and check what follows once the member has fallen behind.

        It must lose its clients and any leadership, and the leader must no longer count it as in sync.
        """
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
        node = machine.replica._running.node
        deadline_s = simulation.world.now_s + 40
        while not (self._is_behind(machine) and (node._ahead.full or machine.replica.stall)) and not are_two_out():
            require(simulation.world.now_s < deadline_s, "liveness", "no write past the hung disk")
            simulation.features.backpressure._write(1000)  # it goes on without its disk for so many bytes
            simulation.let_pass(0.1)
        simulation.let_pass(NOTICE_S, until=are_two_out)
        if are_two_out():
            return
        held = [each for each in machine.member.admission if each.live is not None and not each.has_ended]
        require(
            not held,
            "hung member is bypassed",
            f"member {machine.number} applies nothing and keeps {len(held)} clients",
        )
        leader = simulation.leader()
        assert machine.voter is not None
        require(
            leader is not None and leader is not machine,
            "hung member is bypassed",
            "a member whose disk hangs still leads",
        )
        assert leader is not None
        require(
            machine.voter.id not in leader.replica._running.members.synced(),
            "hung member is bypassed",
            "the leader counts on a hung member",
        )
        simulation.reached["stall"] += 1

    def _is_behind(self, machine: Machine) -> bool:
        others = [each for each in self._simulation.machines.values() if each.runs]
        return any(each.replica.applied_index > machine.replica.applied_index for each in others)
