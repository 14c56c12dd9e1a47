"""A simulated machine whose member takes part in a live migration from ZooKeeper."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from tests.methods.simulation.machine import Machine
from tests.methods.simulation.migration.ensemble import DESCRIBED
from tests.methods.simulation.world import Process, ProcessReactor
from znoded.migrate.live.control import Control
from znoded.migrate.live.follower import Follower

if TYPE_CHECKING:
    from tests.methods.simulation.migration.simulation import MigrationSimulation


class MigratingMachine(Machine):
    """A `Machine` that also runs the product's migration `Control` and `Follower` against the ZooKeeper model.

    It starts and stops `control` at the same points as the real service.
    """

    simulation: MigrationSimulation

    def _run(self, process: Process) -> None:
        self._is_started = False
        super()._run(process)
        self._reactor = ProcessReactor(process, partial(self._wants_to_end, process))
        connect = partial(self.simulation.ensemble.connect, self)
        parts = self.member.state, self.member.availability, self.member.backend
        follower = Follower(
            *parts,
            listener=self.parts.migration,
            reactor=self._reactor,
            ensemble=DESCRIBED,
            connect=connect,
            offload=self._offload,
        )
        self.control = Control(
            *parts,
            notes=self.parts.migration.notes,
            reactor=self._reactor,
            follower=follower,
            connect=connect,
            offload=self._offload,
        )

    def make_replica(self, config, reactor):
        replica = super().make_replica(config, reactor)
        replica.decided = self.simulation.cell_expires
        return replica

    def _offload(self, job: Callable[[], Any]) -> Deferred[Any]:
        return deferLater(self._reactor, self.world.chance.uniform(0.001, 0.1), job)

    def stop(self) -> None:
        self.process.run(self.control.stop)
        super().stop()

    def _applied(self, *_: object) -> None:
        """Skip the reference check, which assumes that zxids are log indexes. `look_at` checks the tree instead."""

    _loaded = _applied

    def _look(self) -> None:
        super()._look()
        if self.member.availability.serving and not self._is_started:
            self._is_started = True
            self.process.at(0, self.control.start, "control")
        if self.has_joined and self.member.availability.serving:
            self.simulation.look_at(self)
