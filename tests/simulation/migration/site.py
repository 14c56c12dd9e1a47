"""One machine of a migration in place: its ZooKeeper server with its files, its member, and `znoded migrate run`.

The decisions are the product's `next_step`, and the member's part is the product's too. The effects on ZooKeeper are
modelled here, as generators that yield how long they wait. The command can be killed at each of those points.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Generator
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from tests.simulation.migration.machine import MigratingMachine
from tests.simulation.migration.store import Store
from tests.simulation.world import Process
from tests.zab_raft.core.history import require
from znoded.migrate.checks import Check
from znoded.migrate.control import OutcomeUnknown, StepRefused
from znoded.migrate.in_place import steps
from znoded.migrate.in_place.handover import PORTS_TAKEN, BoardAccess, Handover
from znoded.migrate.in_place.steps import Action, Listens, Step
from znoded.tree.migration.state import Phase

if TYPE_CHECKING:
    from tests.simulation.migration.in_place import InPlaceSimulation

Waits = Generator[float, None, Any]

POLL_S, ANSWER_POLL_S = 0.15, 0.01
#: What a server's directories have before an export.
OWN_DATA = Store.new()


class InPlaceMachine(MigratingMachine):
    """Its member runs only while it is enabled, and takes clients only while it has ZooKeeper's port."""

    is_enabled = False

    @property
    def has_ports(self) -> bool:
        return (self.path / PORTS_TAKEN).exists()

    @property
    def is_listening(self) -> bool:
        return super().is_listening and self.handover.has_ports

    def start(self) -> None:
        if self.is_enabled:
            super().start()

    def _run(self, process: Process) -> None:
        drop_clients = lambda: self.member.admission.abort(lambda _connection: True)  # noqa: E731
        self.handover = Handover(str(self.path), [], drop_clients, self.disk.files)
        Deferred.fromCoroutine(self.handover.start())
        super()._run(process)
        self.boards = BoardAccess(self.member.tree, self.member.availability, self.replica, self._reactor)


class Site:
    """`files` has what the machine's disk tells the command."""

    def __init__(self, simulation: InPlaceSimulation, server: int, machine: InPlaceMachine) -> None:
        self._simulation, self._world, self._ensemble = simulation, simulation.world, simulation.ensemble
        self.server, self.machine = server, machine
        self.files = steps.Machine(server, {}, Listens.NOWHERE)
        self.data: Store | None = OWN_DATA
        self.is_undo = False
        #: The step that ended the last command, and the one that it is at.
        self.ending: Action | None = None
        self.step = Step(Action.WAIT, "")
        self._command: Waits | None = None
        self._is_confirmed = False

    @property
    def command_runs(self) -> bool:
        return self._command is not None

    @property
    def listens(self) -> Listens:
        if self.server not in self._ensemble.joined_s:
            return Listens.NOWHERE
        return Listens.PUBLIC if self.server in self._ensemble.with_client_ports else Listens.PRIVATE

    # ---- the command's process

    def run_command(self, is_undo: bool) -> None:
        """In place of one that runs. A machine that has left has nothing to undo."""
        if self.ending is not Action.LEAVE:
            self.is_undo, self.ending, self._is_confirmed = is_undo, None, False
            self._command = self._steps()
            self._go_on(self._command)

    def _kill_command(self) -> None:
        self._world.note(f"the command at {self.server} is killed")
        self._simulation.reached[f"killed at {self.step.action.name}"] += 1
        self._command = None
        if self._simulation.is_foreground:
            self.machine.end()
        again = lambda: self.command_runs or self.ending or self.run_command(self.is_undo)  # noqa: E731
        self._world.at(self._world.chance.uniform(0.05, 0.6), "the command again", again)

    def _go_on(self, command: Waits) -> None:
        if command is not self._command:
            return
        if (wait_s := next(command, None)) is None:
            self._command = None
        elif self._simulation.kills_command(self.step.action):
            self._kill_command()
        else:
            self._world.at(wait_s, "the command", partial(self._go_on, command))

    def _steps(self) -> Waits:
        while True:
            member_runs = self.machine.runs
            cluster = yield from self._ask(lambda: self.machine.boards.look())
            step = steps.next_step(self._seen(member_runs, cluster), cluster, self.is_undo)
            if step.text != self.step.text:
                self._world.note(f"{self.server}: {step.text}")
            self.step = step
            self._simulation.reached[step.action.name] += 1
            yield self._world.chance.choice((0.001, 0.001, 0.001, 0.2))  # what it saw grows old
            if step.action in (Action.DONE, Action.LEAVE, Action.GIVE_UP):
                self._end(step)
                return
            yield from self._take(step)

    def _seen(self, member_runs: bool, cluster: steps.Cluster | None) -> steps.Machine:
        sites, data = self._simulation.sites, self.data
        return replace(
            self.files,
            modes={each.server: self._ensemble.mode_of(each.server) * each.command_runs for each in sites},
            zookeeper=self.listens,
            member_runs=member_runs,
            has_ports=self.machine.has_ports,
            is_confirmed=self._is_confirmed,
            has_data=data is not None,
            exported_zxid=data.zxid if data and data is not OWN_DATA and data is not self._simulation.data else None,
            is_all_public=all(each.listens is Listens.PUBLIC and self._ensemble.mode_of(each.server) for each in sites),
        )

    def _end(self, step: Step) -> None:
        is_overruled = self._simulation.is_undone and not self.is_undo
        require(step.action is not Action.GIVE_UP or is_overruled, "M8", f"{self.server} gives up: {step.text}")
        self.ending = step.action
        if step.action is Action.LEAVE:
            require(not self.machine.has_ports, "M8", f"the member at {self.server} leaves with the client port")
            self.machine.is_enabled = False
            self.machine.end()

    # ---- effects

    def _take(self, step: Step) -> Waits:
        machine = self.machine
        match step.action:
            case Action.WAIT:
                yield POLL_S
            case Action.START_MEMBER:
                machine.is_enabled = True
                machine.start()
                yield POLL_S
            case Action.CONFIRM:
                self._is_confirmed = bool((yield from self._ask(self._verify)))
            case Action.RECORD_AGREED:
                self._record(has_agreed=True)
            case Action.RECORD_MAY_LEAVE:
                self._record(may_leave=True)
            case Action.SET_BOARD:
                yield from self._ask(partial(self._propose, step))
                yield 0.02
            case Action.EDIT_FILES | Action.RESTORE_FILES:
                self._record(is_edited=False, is_original=False)
                yield 0.01
                self._record(
                    is_edited=step.action is Action.EDIT_FILES, is_original=step.action is Action.RESTORE_FILES
                )
            case Action.RESTART_ZOOKEEPER:
                yield from self._restart_zookeeper()
            case Action.STOP_ZOOKEEPER:
                self._stop_zookeeper()
                yield 0.05
                self._record(is_disabled=True)
            case Action.TAKE_PORTS:
                require(self.listens is not Listens.PUBLIC, "M8", f"ZooKeeper still has the port of {self.server}")
                yield from self._ask(lambda: machine.handover.take_ports())
            case Action.RELEASE_PORTS:
                yield from self._ask(lambda: machine.handover.release_ports())
            case Action.CUT_OVER:
                yield from self._ask(lambda: machine.control.cutover())
                yield POLL_S
            case Action.SET_DATA_ASIDE:
                self._replace_data(None)
            case Action.EXPORT:
                if export := (yield from self._ask(self._export)):
                    self._replace_data(None)
                    yield 0.01
                    self._replace_data(export)
            case _:
                raise NotImplementedError(step.action)

    def _record(self, **facts: bool) -> None:
        self.files = replace(self.files, **facts)

    def _replace_data(self, data: Store | None) -> None:
        require(self.listens is Listens.NOWHERE, "M8", f"the data of {self.server} is replaced while it runs")
        self.data = data

    def _stop_zookeeper(self) -> None:
        ensemble, simulation = self._ensemble, self._simulation
        is_needed = self.listens is not Listens.NOWHERE and simulation.phase not in (Phase.OWN, Phase.FROZEN)
        others = [each.number for each in ensemble.joined if each.number != self.server]
        require(not is_needed or len(others) == 2, "M8", f"{self.server} is stopped, and only {others} take part")
        ensemble.stop_server(self.server)

    def _restart_zookeeper(self) -> Waits:
        ensemble, simulation, files = self._ensemble, self._simulation, self.files
        self._record(is_disabled=False)
        self._stop_zookeeper()
        yield self._world.chance.uniform(0.02, 0.3)
        require(files.is_edited or files.is_original, "M8", f"{self.server} starts from half a file")
        if files.is_original:
            require(not self.machine.has_ports, "M8", f"{self.server} cannot bind its client port")
            require(simulation.phase is not Phase.OWN, "M8", f"{self.server} takes clients after the cutover")
            ensemble.with_client_ports.add(self.server)
        else:
            ensemble.with_client_ports.discard(self.server)
        require(self.data is not None, "M8", f"{self.server} starts without data")
        if self.data.zxid != simulation.data.zxid:
            is_current = not ensemble.joined_s and self.data.zxid == simulation.migration.legacy_zxid
            require(is_current and simulation.phase is Phase.FROZEN, "M8", f"{self.server} starts from other data")
            simulation.data = self.data
            ensemble.load(self.data)
        self.data = simulation.data
        ensemble.start_server(self.server)

    # ---- at the member

    async def _verify(self) -> bool:
        """Counts of creates differ in some runs, and the operator waives that."""
        return all(check is Check.OLD_SERVERS for check, _ in (await self.machine.control.verify()).problems)

    async def _propose(self, step: Step) -> None:
        self.machine.boards.propose(step.board)

    async def _export(self) -> Store:
        control = self.machine.control
        zxid = (await control.freeze())["zxid"]
        return Store.exported(zxid, control.snapshot(zxid))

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
