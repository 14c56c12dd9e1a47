"""Models one machine of an in-place migration: its ZooKeeper server, its znoded member, and `znoded migrate run`.

The product's `next_step` makes the decisions, and the member runs the product's code too. The effects on ZooKeeper are
modelled here, as generators that yield the time to wait. At each yield the command can be killed, the machine can
reboot, and configuration management can restore ZooKeeper's files.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Generator
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from tests.methods.simulation.migration.machine import MigratingMachine
from tests.methods.simulation.migration.old_server import OWN_DATA, OldServer, Text
from tests.methods.simulation.migration.store import Store
from tests.methods.simulation.world import Process
from tests.zab_raft.core.history import require
from znoded.migrate.checks.named import Check
from znoded.migrate.in_place import steps
from znoded.migrate.in_place.handover import PORTS_TAKEN, BoardAccess, Handover
from znoded.migrate.in_place.steps import Action, Freeze, Listens, Step
from znoded.migrate.live.control import OutcomeUnknown, StepRefused

if TYPE_CHECKING:
    from tests.methods.simulation.migration.in_place import InPlaceSimulation

Waits = Generator[float, None, Any]

POLL_S, ANSWER_POLL_S = 0.15, 0.01
#: The --command-timeout.
TIMEOUT_S = 3.0


class StepFailed(Exception):
    """Raised when a step of the simulated `znoded migrate run` fails or times out."""


class Flaw(Enum):
    """A defect in the start, stop or restart command that the operator supplies. It is fixed after it fails a run."""

    STOP_DOES_NOTHING = auto()
    STOP_HANGS = auto()
    SUPERVISOR_STARTS_IT_AGAIN = auto()
    RESTART_DOES_NOTHING = auto()
    RESTART_NEEDS_A_RUNNING_SERVER = auto()
    START_DOES_NOTHING = auto()


class InPlaceMachine(MigratingMachine):
    """A machine whose member runs only while enabled, and accepts clients only while it owns the client port."""

    is_enabled = False
    site: Site

    @property
    def has_ports(self) -> bool:
        return (self.path / PORTS_TAKEN).exists()

    @property
    def is_listening(self) -> bool:
        return super().is_listening and self.handover.has_ports

    def start(self) -> None:
        cannot_bind = self.has_ports and self.site.zookeeper.listens is Listens.PUBLIC
        if self.is_enabled and not (cannot_bind or self.site.is_off):
            super().start()

    def _run(self, process: Process) -> None:
        send_back = lambda: self.parts.migration.send_clients_back()  # noqa: E731
        self.handover = Handover(str(self.path), [], send_back, self.disk.files)
        Deferred.fromCoroutine(self.handover.start())
        super()._run(process)
        self.boards = BoardAccess(self.member.tree, self.member.availability, self.replica, self._reactor)


class Site:
    """One host of the migration. It runs the loop of `znoded migrate run`: observe, call `next_step`, take the step.

    The simulated operator repeats the command after it is killed or fails, and after a reboot.
    """

    def __init__(self, simulation: InPlaceSimulation, server: int, machine: InPlaceMachine) -> None:
        self._simulation, self._world, self._ensemble = simulation, simulation.world, simulation.ensemble
        self.server, self.machine, self.zookeeper = server, machine, OldServer(simulation, server)
        machine.site = self
        self.is_undo = self.is_off = False
        self.flaw: Flaw | None = None
        self._has_met_flaw = False
        #: The marks in the work directory.
        self._has_agreed = self._may_leave = self._is_proven = self.is_editing = False
        #: The step that ended the last command, unless it is to be repeated, and the one that it is at.
        self.ending: Action | None = None
        self.step = Step(Action.WAIT, "")
        self._command: Waits | None = None
        self._is_confirmed = self._has_seen_freeze = False
        #: The steps of this command that have failed.
        self._failed: list[Action] = []
        #: When the command last looked, and when ZooKeeper last went down outside a turn.
        self._looked_s = self.went_down_s = -1.0
        self.rebooted_s = -1.0

    @property
    def command_runs(self) -> bool:
        return self._command is not None

    # ---- the machine

    def put_files_back(self) -> None:
        """Restore some or all of ZooKeeper's original files, as configuration management would."""
        self._world.note(f"files are put back at {self.server}")
        self._simulation.reached[f"files put back in phase {self._simulation.phase_name}"] += 1
        self.zookeeper.has_myid |= self._world.odds(0.8)
        if self._world.odds(0.9):
            self.zookeeper.text = Text.ORIGINAL if self._world.odds(0.9) or not self.is_editing else Text.HALF

    def reboot(self) -> None:
        """ZooKeeper's unit is still enabled, and mostly the first to start."""
        if self.is_off:
            return
        self._world.note(f"{self.server} reboots")
        self._simulation.reached[f"reboot in phase {self._simulation.phase_name}"] += 1
        self._command, self.is_off = None, True
        self.went_down_s = self.rebooted_s = self._world.now_s
        self.machine.end(is_heard=self._world.odds(0.5))
        self.zookeeper.stop()
        self._world.at(self._world.chance.uniform(0.05, 0.5), "boots", self._boot)

    def _boot(self) -> None:
        self.is_off = False
        if self._world.odds(0.2):
            self.machine.start()
        self._start_zookeeper()
        self.machine.start()
        self._repeat_soon()

    def _start_zookeeper(self) -> None:
        self.zookeeper.start(is_port_taken=self.machine.runs and self.machine.has_ports)

    # ---- the command's process

    def run_command(self, is_undo: bool) -> None:
        """Start the command, replacing one that is running. A machine that has completed its undo is left alone."""
        if self.ending is not Action.LEAVE:
            self.is_undo, self.ending, self._is_confirmed, self._failed = is_undo, None, False, []
            if not self.is_off:
                self._command = self._steps()
                self._go_on(self._command)

    def _repeat_soon(self) -> None:
        again = lambda: self.command_runs or self.ending or self.run_command(self.is_undo)  # noqa: E731
        self._world.at(self._world.chance.uniform(0.05, 0.6), "the command again", again)

    def _kill_command(self) -> None:
        self._world.note(f"the command at {self.server} is killed")
        self._simulation.reached[f"killed at {self.step.action.name}"] += 1
        self._command = None
        if self._simulation.is_foreground:
            self.machine.end()
        self._repeat_soon()

    def _go_on(self, command: Waits) -> None:
        if command is not self._command:
            return
        if (wait_s := next(command, None)) is None:
            self._command = None
        elif self._simulation.strikes("kill", self.step.action):
            self._kill_command()
        else:
            self._world.at(wait_s, "the command", partial(self._go_on, command))
            self._simulation.meddle(self)

    def _steps(self) -> Waits:
        urgent_since_s = stalled_since_s = self._world.now_s
        self._has_seen_freeze = False
        while True:
            member_runs = self.machine.runs
            cluster = yield from self._ask(lambda: self.machine.boards.read_state())
            self._looked_s = self._world.now_s
            self._has_seen_freeze |= steps.is_freeze_active(cluster)
            seen = self._seen(member_runs)
            if cluster and not steps.may_have_left(seen.modes, seen.unattended):
                stalled_since_s = self._looked_s
            seen = replace(seen, is_stalled=self._looked_s > stalled_since_s + TIMEOUT_S)
            step = steps.next_step(seen, cluster, self.is_undo)
            if step.text != self.step.text:
                self._world.note(f"{self.server}: {step.text}")
            if step.text != self.step.text or not steps.is_urgent(seen, cluster):
                urgent_since_s = self._world.now_s
            self.step = step
            self._simulation.reached[step.action.name] += 1
            if cluster and cluster.board.is_undoing and not cluster.is_undoing:
                self._simulation.reached["a fence is lifted"] += 1
            yield self._world.chance.choice((0.001, 0.001, 0.001, 0.2))  # what it saw grows old
            if step.action in (Action.DONE, Action.LEAVE, Action.GIVE_UP):
                self._end(step, cluster)
                return
            try:
                if self._world.now_s > urgent_since_s + TIMEOUT_S:
                    raise StepFailed
                yield from self._take(step, cluster)
            except StepFailed:
                self._world.note(f"{self.server}: that has failed")
                self._simulation.reached[f"{step.action.name} fails"] += 1
                self._failed.append(step.action)
                urgent_since_s = self._world.now_s

    def _seen(self, member_runs: bool) -> steps.Machine:
        sites, zookeeper, mode_of = self._simulation.sites, self.zookeeper, self._ensemble.mode_of
        public = [each for each in sites if self.is_undo and each.zookeeper.listens is Listens.PUBLIC]
        return steps.Machine(
            self.server,
            {each.server: mode_of(each.server) * (each.command_runs or each in public) for each in sites},
            zookeeper.listens,
            member_runs,
            self.machine.has_ports,
            self._is_confirmed,
            self._has_agreed,
            self._may_leave,
            is_proven=self._is_proven,
            is_fenced=zookeeper.is_fenced,
            is_edited=zookeeper.text is Text.EDITED,
            is_original=not self.is_editing,
            is_disabled=zookeeper.is_fenced and not zookeeper.has_myid,
            is_enabled=zookeeper.has_myid and not (zookeeper.is_fenced or zookeeper.has_myid_aside),
            has_data=zookeeper.data is not None,
            first_zxid=None if zookeeper.data in (None, OWN_DATA) else zookeeper.data.zxid,
            last_zxid=zookeeper.last_zxid,
            is_all_public=all(each.zookeeper.listens is Listens.PUBLIC and mode_of(each.server) for each in sites),
            unattended=[each.server for each in sites if not each.command_runs],
            has_seen_freeze=self._has_seen_freeze,
            failures=len(self._failed),
        )

    def _end(self, step: Step, cluster: steps.Cluster | None) -> None:
        is_called_off = self.is_undo and self._has_seen_freeze and cluster and cluster.phase == "own"
        if self._failed or is_called_off:
            self._check_service(cluster)
            self._simulation.command_failed(self)
            self.flaw = None if self._has_met_flaw else self.flaw
            self._repeat_soon()
            return
        is_overruled = self._simulation.is_undone and not self.is_undo
        require(
            step.action is not Action.GIVE_UP or is_overruled,
            "orderly takeover",
            f"{self.server} gives up: {step.text}",
        )
        self.ending = step.action
        if step.action is Action.LEAVE:
            require(
                not self.machine.has_ports,
                "orderly takeover",
                f"the member at {self.server} leaves with the client port",
            )
            self.machine.is_enabled = False
            self.machine.end()

    def _check_service(self, cluster: steps.Cluster | None) -> None:
        """When a command that has failed ends."""
        simulation = self._simulation
        if not simulation.only_steps_fail or Action.START_MEMBER in self._failed:
            return
        has_owner = self.machine.has_ports or self.zookeeper.listens is Listens.PUBLIC
        is_excused = Action.TAKE_PORTS in self._failed or Action.RELEASE_PORTS in self._failed
        require(has_owner or is_excused, "failure leaves service up", f"nobody has the client port of {self.server}")
        if cluster and cluster.phase == "frozen" and not simulation.reached["STOP_ZOOKEEPER fails"]:
            require(
                steps.freeze_of(cluster.board) is Freeze.SERVED,
                "failure leaves service up",
                f"{self.server} leaves the cluster frozen",
            )

    # ---- effects

    def _take(self, step: Step, cluster: steps.Cluster | None) -> Waits:
        machine, zookeeper = self.machine, self.zookeeper
        match step.action:
            case Action.WAIT:
                yield POLL_S
            case Action.START_MEMBER:
                self._may_fail(self._meets(Flaw.START_DOES_NOTHING))
                machine.is_enabled = True
                machine.start()
                yield POLL_S
            case Action.CONFIRM:
                self._is_confirmed = bool((yield from self._ask(self._verify)))
            case Action.RECORD_AGREED:
                self._has_agreed = True
            case Action.RECORD_MAY_LEAVE:
                self._may_leave = True
            case Action.SET_BOARD:
                yield from self._ask(partial(self._propose, step))
                yield 0.02
            case Action.EDIT_FILES | Action.RESTORE_FILES:
                self.is_editing, zookeeper.text = True, Text.HALF
                yield 0.01
                self.is_editing = step.action is Action.EDIT_FILES
                zookeeper.text = Text.EDITED if self.is_editing else Text.ORIGINAL
            case Action.ENABLE_ZOOKEEPER:
                zookeeper.has_myid, zookeeper.has_myid_aside = True, False
                yield 0.01
                zookeeper.is_fenced = False
            case Action.RESTART_ZOOKEEPER:
                yield from self._restart_zookeeper(cluster)
            case Action.TRY_COMMANDS:
                yield from self._run_stop_command(cluster)
                yield from self._restart_zookeeper(cluster)
                self._is_proven = True
            case Action.FENCE:
                self._may_fail()
                zookeeper.fence()
            case Action.STOP_ZOOKEEPER:
                zookeeper.fence()
                yield 0.01
                yield from self._run_stop_command(cluster)
                zookeeper.has_myid, zookeeper.has_myid_aside = False, True
            case Action.TAKE_PORTS:
                self._may_fail(zookeeper.listens is Listens.PUBLIC)
                yield from self._ask(lambda: machine.handover.take_ports())
            case Action.RELEASE_PORTS:
                self._may_fail()
                yield from self._ask(lambda: machine.handover.release_ports())
            case Action.FORGET_PORTS:
                (machine.path / PORTS_TAKEN).unlink()
            case Action.CUT_OVER:
                yield from self._ask(lambda: machine.control.cutover())
                yield POLL_S
            case Action.SET_DATA_ASIDE:
                zookeeper.replace_data(None)
            case Action.FREEZE:
                yield from self._ask(lambda: machine.control.freeze())
            case Action.EXPORT:
                if export := (yield from self._ask(partial(self._export, cluster.zxid))):
                    zookeeper.fence()
                    zookeeper.replace_data(None)
                    yield 0.01
                    self._may_fail()
                    zookeeper.replace_data(export)
            case Action.THAW:
                yield from self._ask(lambda: machine.control.thaw())
            case _:
                raise NotImplementedError(step.action)

    def _may_fail(self, must: bool = False) -> None:
        if must or self._simulation.strikes("failure", self.step.action):
            raise StepFailed

    def _meets(self, flaw: Flaw) -> bool:
        self._has_met_flaw |= self.flaw is flaw
        self._simulation.reached[flaw.name] += self.flaw is flaw
        return self.flaw is flaw

    def _run_stop_command(self, cluster: steps.Cluster) -> Waits:
        self._may_fail()
        if not self._meets(Flaw.STOP_DOES_NOTHING):
            self._stop_zookeeper(cluster)
        if self._meets(Flaw.STOP_HANGS):
            yield TIMEOUT_S
            raise StepFailed
        yield 0.05
        if is_started := self._meets(Flaw.SUPERVISOR_STARTS_IT_AGAIN):
            self._start_zookeeper()
        if is_started or self.zookeeper.listens is not Listens.NOWHERE:
            raise StepFailed

    def _stop_zookeeper(self, cluster: steps.Cluster) -> None:
        """Stop the server, and check that the others are in the quorum, unless they failed since the command looked."""
        if cluster.phase != "following" or self.server != cluster.board.turn:
            self.went_down_s = self._world.now_s
        others = [each for each in self._simulation.sites if each is not self]
        absent = [each.server for each in others if not each.zookeeper.takes_part and each.went_down_s < self._looked_s]
        is_needed = self.zookeeper.takes_part and cluster.phase == "following"
        require(
            not (is_needed and absent), "orderly takeover", f"{self.server} is stopped, and {absent} do not take part"
        )
        self.zookeeper.stop()

    def _restart_zookeeper(self, cluster: steps.Cluster) -> Waits:
        """It can fail before it stops the server, before it starts it, or with all its effect."""
        wanted = Listens.PRIVATE if self.is_editing else Listens.PUBLIC
        is_down = self.zookeeper.listens is Listens.NOWHERE
        is_idle = self._meets(Flaw.RESTART_DOES_NOTHING) or (
            is_down and self._meets(Flaw.RESTART_NEEDS_A_RUNNING_SERVER)
        )
        self._may_fail(is_idle or self._simulation.is_masked(self))
        self._stop_zookeeper(cluster)
        yield self._world.chance.uniform(0.02, 0.3)
        self._may_fail()
        self._start_zookeeper()
        yield 0.01
        self._may_fail(self.zookeeper.listens is not wanted)

    # ---- at the member

    async def _verify(self) -> bool:
        """Counts of creates differ in some runs, and the operator waives that."""
        return all(check is Check.OLD_SERVERS for check, _ in (await self.machine.control.verify()).problems)

    async def _propose(self, step: Step) -> None:
        self.machine.boards.propose(step.board)

    async def _export(self, zxid: int) -> Store:
        return Store.exported(zxid, self.machine.control.snapshot(zxid))

    def _ask(self, request: Callable[[], Coroutine[Any, Any, Any]]) -> Waits:
        """The member's answer. None if it refuses, or ends first."""
        process, answers = self.machine.process, []
        if process is not None:
            process.run(lambda: Deferred.fromCoroutine(request()).addBoth(self._answered).addCallback(answers.append))
        while not answers and process is not None and process.is_alive:
            yield ANSWER_POLL_S
        return answers[0] if answers else None

    def _answered(self, result: object) -> object:
        if not isinstance(result, Failure):
            return result
        if not result.check(StepRefused, OutcomeUnknown):
            self._world.fault = result.getTraceback()
        self._world.note(f"{self.server} is told: {result.value} {getattr(result.value, 'blockers', '')}")
        return None
