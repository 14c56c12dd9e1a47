"""The simulated operator of a live migration, who issues its steps one by one.

Each step is first tried while faults are injected, and must succeed after they stop.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from tests.methods.simulation import calls
from tests.methods.simulation.migration.ensemble import EMPTIED, NUMBERS
from tests.methods.simulation.migration.machine import MigratingMachine
from tests.methods.simulation.migration.store import Store
from tests.methods.simulation.simulation import RECOVERY_S
from tests.zab_raft.core.history import require
from znoded.jute.ops import Op
from znoded.migrate.checks.named import Check
from znoded.migrate.errors import quote_path
from znoded.migrate.live.control import Control, OutcomeUnknown, StepRefused
from znoded.tree.migration.state import Phase

if TYPE_CHECKING:
    from tests.methods.simulation.migration.simulation import MigrationSimulation

Command = Callable[[Control], Coroutine[Any, Any, Any]]

LOSS_ODDS = OUTAGE_ODDS = 0.2
#: Longer than any link may be silent, with time for the cell to settle after other trouble.
OUTAGE_S = 6.0
#: Most sessions would expire in this time, if the cell did not report them.
OUTLASTS_SESSIONS_S = 5.0
#: How long a step is tried under trouble.
TIMEOUT_S = 3.0
#: With these, a cutover finds an open port.
SEE_PORTS = {Check.PORTS_CLOSED, Check.MEMBERS, Check.LINK}
#: Nobody else writes below it, so that no later write covers the loss of its child.
QUIET, LOST = b"/quiet", b"/quiet/lost"


class Operator:
    """Takes a migration along a random path. The cluster follows ZooKeeper, and then takes over at the cutover.

    After that the operator finishes the migration, returns to ZooKeeper, or starts to return and aborts. Before the
    cutover it may verify the data, cut the link to ZooKeeper for a long time, or make ZooKeeper lose a write.
    """

    def __init__(self, simulation: MigrationSimulation) -> None:
        self._simulation, self._ensemble = simulation, simulation.ensemble
        self._world, self._chance = simulation.world, simulation.chance
        self._busy: tuple[MigratingMachine, object] | None = None
        self._export: Store | None = None
        self._struck_generation = 0

    def migrate(self) -> None:
        simulation, ensemble = self._simulation, self._ensemble
        ensemble.write(Op.CREATE, calls.create(QUIET, b"").record)
        self._step("follow", self._is_following)
        self._move(0.5)
        self._dwell()
        if self._world.odds(0.5):
            self._verify()
        if self._world.odds(0.2):
            self._step("retreat", lambda: simulation.migration.own_config is not None, Control.retreat)
            self._dwell()
            self._step("end of a retreat", lambda: simulation.migration.own_config is None, Control.follow)
        if simulation.has_trouble and self._world.odds(OUTAGE_ODDS):
            self._lose_the_link_for_long()
        if self._world.odds(LOSS_ODDS) and not self._follows_after_a_loss():
            return
        self._switch()
        ending = self._chance.choice(("finish", "abort", "go back", "go back"))
        if ending == "finish":
            self._step("finish", lambda: simulation.phase is None, partial(Control.finish, waive={Check.STRAY_WRITES}))
        elif ending == "abort":
            self._freeze()
            self._step("abort", lambda: simulation.phase is Phase.OWN, Control.thaw)
        else:
            self._go_back()
        self._dwell()
        simulation.share_of_old_addresses = 0.0  # the checks at the end look at the cell
        ensemble.set_client_ports(False)

    def _switch(self) -> None:
        simulation, ensemble = self._simulation, self._ensemble
        self._move(0.0)
        if self._world.odds(0.3):
            self._ask(partial(Control.cutover, waive=set(Check) - SEE_PORTS))
            simulation.let_pass(0.5)
            simulation.let_pass(RECOVERY_S, lambda: not self._is_busy() or simulation.calm_down())
            require(
                simulation.phase is Phase.FOLLOWING,
                "checks block steps",
                "a cutover while the old client ports are open",
            )
            simulation.reached["other checks waived"] += 1
        ensemble.set_client_ports(False)
        if not simulation.has_trouble:
            simulation.let_pass(OUTLASTS_SESSIONS_S)
        waived = {Check.SESSIONS} if self._world.odds(0.3) else set()
        cutover = partial(Control.cutover, waive=waived)
        self._step("cutover", lambda: simulation.phase is Phase.OWN, cutover, self._strike_at_the_marker)
        simulation.reached["sessions waived"] += bool(waived)
        self._dwell()
        require(not simulation.migration.stray_writes, "one write order", "an alarm, and nobody wrote at ZooKeeper")
        if self._world.odds(0.3):
            self._write_at_zookeeper(b"/stray%d" % ensemble.epoch)
            self._step("alarm", lambda: simulation.migration.stray_writes > 0)
        ensemble.stop()

    def _verify(self) -> None:
        """Until it has read every old server. Only a count of creates is a reason to fail."""
        compared = []

        async def verify(control: Control) -> None:
            verdict = await control.verify()
            for check, text in verdict.problems:
                is_right = "not compared" in text or f"less creates below {quote_path(EMPTIED)}" in text
                require(is_right or check not in (Check.DIGEST, Check.OLD_SERVERS), "checks block steps", text)
            if all(f"old server {number} was compared" in verdict.notes for number in NUMBERS):
                compared.append(True)
            self._simulation.reached["harmless difference"] += any("no write is lost" in each for each in verdict.notes)

        self._step("verify", lambda: bool(compared), verify)

    def _strike_at_the_marker(self) -> None:
        migration = self._simulation.migration
        if migration.is_holding and migration.generation != self._struck_generation:
            self._struck_generation = migration.generation
            if self._world.odds(0.5):
                self._simulation.reached["trouble at the marker"] += self._simulation.has_trouble
                self._simulation.strike()

    def _freeze(self) -> None:
        async def export(control: Control) -> None:
            zxid = (await control.freeze({Check.STRAY_WRITES}))["zxid"]
            self._export = Store.exported(zxid, control.snapshot(zxid))

        self._export = None
        self._step("freeze", lambda: self._export is not None, export)
        self._dwell()

    def _go_back(self) -> None:
        simulation, ensemble = self._simulation, self._ensemble
        self._freeze()
        ensemble.start(self._export)
        self._step("go back", self._is_following)
        ensemble.set_client_ports(True)
        self._move(0.5)
        self._dwell()
        if self._world.odds(0.3):
            self._switch()
            simulation.reached["second cutover"] += 1

    def _lose_the_link_for_long(self) -> None:
        simulation = self._simulation
        simulation.calm_down()
        for number in simulation.machines:
            self._ensemble.cut(number)
        simulation.let_pass(OUTAGE_S)
        served = [client.number for client in simulation.clients if client.is_connected and not client.is_at_zookeeper]
        require(not served, "no link, no clients", f"the cell has no link, and serves the clients {served}")
        self._ensemble.cut_off.clear()
        self._step("follow after an outage", self._is_following)

    def _follows_after_a_loss(self) -> bool:
        """ZooKeeper loses a write that the cell has. False if the operator then keeps the cell's data."""
        simulation, ensemble = self._simulation, self._ensemble
        zxid = self._write_at_zookeeper(LOST)
        self._step("take the write", lambda: self._is_following() and simulation.migration.legacy_zxid >= zxid)
        simulation.has_lost_writes = True
        if ensemble.has_digests and self._world.odds(0.4):
            simulation.reached["skipped txn"] += 1
            ensemble.lose_znode(LOST)
            self._write_at_zookeeper(b"/later")
        else:
            ensemble.lose_writes(zxid)
            ensemble.set_client_ports(self._world.odds(0.5))  # if nobody writes, the next leader answers TRUNC
        self._step("diverge", lambda: simulation.phase is Phase.DIVERGED)
        ensemble.set_client_ports(True)
        self._dwell()
        require(simulation.phase is Phase.DIVERGED, "divergence is detected", "the cell goes on by itself")
        keeps_ours = self._world.odds(0.5)
        if keeps_ours:
            ensemble.stop()
            self._move(0.0)
            self._step("force", lambda: simulation.phase is Phase.OWN, partial(Control.cutover, force=True))
        else:
            self._step("discard", lambda: simulation.phase is Phase.FOLLOWING, partial(Control.follow, discard=True))
            self._step("follow again", self._is_following)
        newest = max((each.tree for each in simulation.machines.values()), key=lambda tree: tree.zxid - tree.base)
        require(
            (LOST in newest.nodes) == keeps_ours,
            "divergence is detected",
            "the cell does not have the data that was chosen",
        )
        return not keeps_ours

    def _write_at_zookeeper(self, path: bytes) -> int:
        """Returns the zxid, once it is committed."""
        ensemble = self._ensemble
        while path not in ensemble.log[-1].nodes:
            self._step("find a quorum", lambda: ensemble.has_quorum)
            ensemble.write(Op.CREATE, calls.create(path, b"").record)
            self._step("commit", lambda: not ensemble.proposed)
            if QUIET not in ensemble.log[-1].nodes and ensemble.has_quorum:
                ensemble.write(Op.CREATE, calls.create(QUIET, b"").record)
        return ensemble.log[-1].nodes[path].czxid

    # ---- how steps are taken

    def _is_following(self) -> bool:
        return self._simulation.phase is Phase.FOLLOWING and self._simulation.migration.is_up

    def _move(self, share_of_old_addresses: float) -> None:
        self._simulation.share_of_old_addresses = share_of_old_addresses
        for client in self._simulation.clients:
            if self._world.odds(0.5):
                client.leave()

    def _dwell(self) -> None:
        self._simulation.begin_trouble()
        self._simulation.let_pass(self._chance.uniform(0.3, 2.0))

    def _step(
        self,
        name: str,
        is_done: Callable[[], bool],
        command: Command | None = None,
        look: Callable[[], None] | None = None,
    ) -> None:
        simulation, world = self._simulation, self._world
        world.note(f"step: {name}")
        simulation.begin_trouble()
        began_s = world.now_s
        while not is_done() or self._is_busy():
            require(world.now_s - began_s < RECOVERY_S, "liveness", f"the step '{name}' does not succeed")
            if world.now_s - began_s > TIMEOUT_S:
                simulation.calm_down()
                simulation._tidy()
            if command is not None and not is_done() and not self._is_busy():
                self._ask(command)
            simulation.let_pass(0.2, lambda: (look and look()) or (is_done() and not self._is_busy()))
        simulation.reached[name] += 1

    def _is_busy(self) -> bool:
        return self._busy is not None and self._busy[0].process is self._busy[1]

    def _ask(self, command: Command) -> None:
        """At any member. A refusal, or the end of that member, leaves the operator to try again."""
        machines = [machine for machine in self._simulation.machines.values() if machine.serves]
        if machines:
            machine = self._chance.choice(machines)
            self._busy = machine, machine.process
            machine.process.run(lambda: Deferred.fromCoroutine(command(machine.control)).addBoth(self._answered))

    def _answered(self, result: object) -> None:
        self._busy = None
        if isinstance(result, Failure):
            if not result.check(StepRefused, OutcomeUnknown):
                self._world.fault = result.getTraceback()
            self._simulation.reached["switch called off"] += "the switch is off" in str(result.value)
            self._world.note(f"the operator is told: {result.value} {getattr(result.value, 'blockers', '')}")
