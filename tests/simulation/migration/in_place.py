"""`znoded migrate run` on three simulated machines, and its `--undo` from any moment. Beside M0 to M7:

M8  a ZooKeeper server is stopped only while the others take part, and never starts from outdated data or half a file;
    a client port has one owner; no command gives up; and every run ends with all machines migrated, or all undone
"""

from __future__ import annotations

import random
from dataclasses import replace
from functools import partial
from pathlib import Path

from tests.simulation.migration.ensemble import NUMBERS
from tests.simulation.migration.simulation import MigrationSimulation
from tests.simulation.migration.site import OWN_DATA, InPlaceMachine, Site
from tests.simulation.simulation import RECOVERY_S
from tests.simulation.trouble import Trouble
from tests.zab_raft.core.history import require
from znoded.migrate.in_place.steps import Action, Listens
from znoded.tree.migration.state import Phase

IN_PLACE_ODDS = 0.4
#: Trouble and calm take turns of about this length.
SPELL_S = 1.5


def is_in_place(seed: int) -> bool:
    return random.Random(f"{seed} in place").random() < IN_PLACE_ODDS


class InPlaceSimulation(MigrationSimulation):
    def __init__(self, seed: int, directory: Path, show: bool = False) -> None:
        super().__init__(seed, directory, show)
        self.sites = [Site(self, server, self.machines[place]) for place, server in enumerate(NUMBERS, 1)]
        #: What the servers that run were started from.
        self.data = OWN_DATA
        #: A member ends with its command.
        self.is_foreground = self.has_trouble and self.world.odds(0.3)
        self.is_undone = False
        self._kill_odds = self.chance.choice((0.0, 0.05, 0.15))
        self._kills_left = 12

    def _drawn_trouble(self) -> Trouble:
        return replace(super()._drawn_trouble(), members=len(NUMBERS), learners=0)

    def _machine(self, number: int) -> InPlaceMachine:
        return super()._machine(number, InPlaceMachine)

    @property
    def odds_of_an_old_server(self) -> float:
        """The clients' addresses never change."""
        return len(self.ensemble.open_ports) / len(NUMBERS)

    def kills_command(self, action: Action) -> bool:
        """Mostly where it does something."""
        odds = self._kill_odds / (10 if action in (Action.WAIT, Action.CONFIRM, Action.SET_BOARD) else 1)
        is_killed = self._kills_left > 0 and self.world.odds(odds)
        self._kills_left -= is_killed
        return is_killed

    def _migrate(self) -> None:
        self._run_commands(is_undo=False)
        undo_at = self.chance.choice((None, Action.DONE, Action.DONE, *self.chance.sample(_UNDO_POINTS, 3)))
        if undo_at in (None, Action.DONE):
            self._wait("the migration", lambda: all(site.ending is Action.DONE for site in self.sites))
            self._check_migrated()
            self.let_pass(self.chance.uniform(0.1, 1.0))
        else:
            site = self.chance.choice(self.sites)
            self._wait(undo_at.name, lambda: site.step.action is undo_at or site.ending is not None)
        if undo_at is not None:
            self.is_undone = True
            self.reached[f"undo in phase {self.phase and self.phase.name}"] += 1
            self._run_commands(is_undo=True)
            self._wait("the undo", lambda: all(site.ending is Action.LEAVE for site in self.sites))
            self._check_undone()

    def _run_commands(self, is_undo: bool) -> None:
        for site in self.sites:
            self.world.at(self.chance.choice((0, 0.1, 1.0)), "the operator", partial(self._run_command, site, is_undo))

    def _run_command(self, site: Site, is_undo: bool) -> None:
        if is_undo or not site.is_undo:
            site.run_command(is_undo)

    def _wait(self, what: str, is_done) -> None:
        for _ in range(4):
            self.begin_trouble()
            self.let_pass(self.chance.uniform(0, SPELL_S), is_done)
            self.calm_down()
            self.let_pass(self.chance.uniform(0, SPELL_S), is_done)
        deadline_s = self.world.now_s + RECOVERY_S
        while not is_done():
            texts = [site.step.text for site in self.sites]
            require(self.world.now_s < deadline_s, "L1", f"{what} does not come: {texts}")
            self._tidy()
            self.let_pass(0.2, is_done)

    def _check_migrated(self) -> None:
        for site in self.sites:
            is_fenced = site.listens is Listens.NOWHERE and site.files.is_disabled and site.machine.has_ports
            require(is_fenced and self.phase is Phase.OWN, "M8", f"{site.server} is done, and is not migrated")
        require(not self.migration.stray_writes, "M8", "ZooKeeper took a write after the cutover")

    def _check_undone(self) -> None:
        for site in self.sites:
            is_back = site.listens is Listens.PUBLIC and site.files.is_original and not site.files.is_disabled
            require(is_back, "M8", f"{site.server} has left, and ZooKeeper is not as it was")

    def _finish(self) -> None:
        if not self.is_undone:
            super()._finish()
            return
        goals = {client: client.answered + 3 for client in self.clients}
        self._await("service at ZooKeeper", lambda: all(client.answered >= goal for client, goal in goals.items()))
        self._check_history({path: node.czxid for path, node in self.ensemble.log[-1].nodes.items()})


_UNDO_POINTS = (
    Action.CONFIRM,
    Action.RECORD_AGREED,
    Action.EDIT_FILES,
    Action.RESTART_ZOOKEEPER,
    Action.TAKE_PORTS,
    Action.CUT_OVER,
    Action.STOP_ZOOKEEPER,
)
