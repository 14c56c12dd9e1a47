"""Simulates an in-place migration: `znoded migrate run` on the three ZooKeeper machines, and `--undo` at any point.

A fence is an invalid snapshot that keeps ZooKeeper from starting. A freeze blocks the cluster's writes while its tree
is exported back to ZooKeeper, and a thaw cancels the freeze. In addition to the invariants of `simulation.py`, this
module checks:

- orderly takeover: a ZooKeeper server is stopped only while the others are in the quorum; no command gives up unless a
  step has failed; and if the commands are repeated, every run ends with all machines migrated, or all undone
- ZooKeeper stays fenced: whichever files are restored, a fenced ZooKeeper starts again only from the export of the
  current freeze; and the cluster thaws only when every ZooKeeper is fenced, and none has accepted a write
- tried before trusted: at the cutover every ZooKeeper is fenced, and the operator's start, stop and restart commands
  work on every machine
- failure leaves service up: if nothing else goes wrong, a failed command leaves some server on the client port, and
  does not leave the cluster frozen

Two cases are left out, because no file can prevent them: a start with the original zoo.cfg after a migration by version
0.4, which wrote no fence, and an emptied `version-2` directory on more than one machine.
"""

from __future__ import annotations

import random
from dataclasses import replace
from functools import partial
from pathlib import Path

from tests.methods.simulation.migration.ensemble import NUMBERS
from tests.methods.simulation.migration.old_server import OWN_DATA, Text
from tests.methods.simulation.migration.simulation import MigrationSimulation
from tests.methods.simulation.migration.site import Flaw, InPlaceMachine, Site
from tests.methods.simulation.simulation import RECOVERY_S
from tests.methods.simulation.trouble import Trouble
from tests.methods.simulation.windows import has_narrow_window
from tests.zab_raft.core.history import require
from znoded.migrate.in_place.steps import Action, Listens
from znoded.tree.migration.state import Phase
from znoded.tree.tree import Tree

IN_PLACE_ODDS = 0.4
#: Trouble and calm take turns of about this length.
SPELL_S = 1.5
THINK_PER_WRITE = 25
FLAW_ODDS = 0.3
ONLY_STEPS_ODDS, MASKED_ODDS, STAY_ODDS, OLD_RELEASE_ODDS = 0.3, 0.4, 0.4, 0.15


def is_in_place(seed: int) -> bool:
    return random.Random(f"{seed} in place").random() < IN_PLACE_ODDS


class InPlaceSimulation(MigrationSimulation):
    """A migration driven by `znoded migrate run` on each machine, and often undone again.

    Besides the usual faults, commands are killed, steps fail, machines reboot, and configuration management restores
    ZooKeeper's files.
    """

    def __init__(self, seed: int, directory: Path, show: bool = False) -> None:
        super().__init__(seed, directory, show)
        self.sites = [Site(self, server, self.machines[place]) for place, server in enumerate(NUMBERS, 1)]
        #: What the servers that run were started from.
        self.data = OWN_DATA
        #: Steps fail and files are put back, and that is all.
        self.only_steps_fail = self.has_trouble and self.world.odds(ONLY_STEPS_ODDS)
        #: A member ends with its command.
        self.is_foreground = self.has_trouble and not self.only_steps_fail and self.world.odds(0.3)
        self.is_undone = self._goes_back = self._wants_to_stay = False
        #: How often each kind of fault may still strike, and its odds at a step.
        self._left = {
            "kill": 12 * (not self.only_steps_fail),
            "reboot": 4 * (self.has_trouble and not self.only_steps_fail),
        }
        self._left |= {"failure": 5 * self.has_trouble, "files": 8 * self.has_trouble}
        self._odds = {kind: self.chance.choice((0.0, 0.05, 0.15)) for kind in self._left}
        self._budget = dict(self._left)
        #: The machines at which ZooKeeper's unit cannot start until a command has failed there.
        self._masked: list[Site] = []
        self._may_wipe = self.has_trouble and not self.only_steps_fail
        #: The steps at which machines reboot once more, with their files put back.
        self._reboots_at = [Action.FENCE, Action.CUT_OVER, Action.EXPORT] if self._left["reboot"] else []

    def _drawn_trouble(self) -> Trouble:
        """A member that logs one txn at a time on a slow disk would fall behind ZooKeeper's clients for good."""
        drawn = super()._drawn_trouble()
        think_s = max(drawn.think_s, THINK_PER_WRITE * drawn.write_s * has_narrow_window(self.seed))
        return replace(drawn, members=len(NUMBERS), learners=0, think_s=think_s)

    def _machine(self, number: int) -> InPlaceMachine:
        return super()._machine(number, InPlaceMachine)

    @property
    def odds_of_an_old_server(self) -> float:
        """The clients' addresses never change."""
        return len(self.ensemble.open_ports) / len(NUMBERS)

    @property
    def phase_name(self) -> str:
        return self.phase.name if self.phase else "None"

    # ---- faults

    def begin_trouble(self) -> None:
        if not self.only_steps_fail:
            super().begin_trouble()

    def strikes(self, kind: str, action: Action) -> bool:
        """Decide whether a fault of this kind happens now. Faults are ten times rarer at steps that mostly wait."""
        odds = self._odds[kind] / (10 if action in (Action.WAIT, Action.CONFIRM, Action.SET_BOARD) else 1)
        has_struck = self._left[kind] > 0 and self.world.odds(odds)
        self._left[kind] -= has_struck
        return has_struck

    def meddle(self, site: Site) -> None:
        """While the command at `site` waits, maybe restore files or reboot, on that machine or on others too."""
        if site.step.action in self._reboots_at and self.world.odds(0.4):
            self._reboots_at.remove(site.step.action)
            for each in self.chance.sample(self.sites, self.chance.randint(1, len(self.sites))):
                each.put_files_back()
                each.reboot()
        for kind in ("files", "reboot"):
            if self.strikes(kind, site.step.action):
                for each in self.sites if self.world.odds(0.3) else [site]:
                    if kind == "files" or self.world.odds(0.5):
                        each.put_files_back()
                    if kind == "reboot":
                        self._wipe(each)
                        each.reboot()

    def _wipe(self, site: Site) -> None:
        """`version-2` is made anew, without the fence."""
        if self._may_wipe and self.phase is Phase.OWN and site.zookeeper.data is None and self.world.odds(0.3):
            self.reached["version-2 is emptied"] += 1
            self._may_wipe, site.zookeeper.is_fenced, site.zookeeper.is_wiped = False, False, True

    def is_masked(self, site: Site) -> bool:
        return site in self._masked

    def command_failed(self, site: Site) -> None:
        self.reached[f"a command fails in phase {self.phase_name}"] += 1
        self._masked = [each for each in self._masked if each is not site]
        if site.is_undo and self.phase in (Phase.OWN, Phase.FROZEN):
            self._wants_to_stay |= self.world.odds(STAY_ODDS)

    def _moved_on(self, tree: Tree) -> None:
        was_frozen, zxid = self.phase is Phase.FROZEN, self.migration and self.migration.legacy_zxid
        was_following = self.phase is Phase.FOLLOWING
        super()._moved_on(tree)
        for site in self.sites if was_following and self.phase is Phase.OWN else ():
            require(site.zookeeper.is_fenced, "tried before trusted", f"a cutover without a fence at {site.server}")
            require(site.flaw is None, "tried before trusted", f"a cutover with {site.flaw} at {site.server}")
        if was_frozen and self.phase is Phase.OWN:
            self.reached["thaw"] += 1
            require(
                self.ensemble.log[-1].zxid <= zxid,
                "ZooKeeper stays fenced",
                "the cluster thaws, and ZooKeeper has taken a write",
            )
            for each in (site.zookeeper for site in self.sites):
                is_safe = each.listens is Listens.NOWHERE and (each.is_fenced or each.is_wiped)
                require(is_safe, "ZooKeeper stays fenced", f"the cluster thaws, and {each.number} can serve")

    # ---- the operator

    def _migrate(self) -> None:
        for site in self.sites:
            site.flaw = self.chance.choice(list(Flaw)) if self.world.odds(FLAW_ODDS) else None
        self._run_commands(is_undo=False)
        undo_at = self.chance.choice((None, Action.DONE, Action.DONE, *self.chance.sample(_UNDO_POINTS, 3)))
        if undo_at in (None, Action.DONE):
            self._await_migrated()
            self._let_days_pass(may_be_old=undo_at is not None)
        else:
            site = self.chance.choice(self.sites)
            self._wait(undo_at.name, lambda: site.step.action is undo_at or site.ending is not None)
        if undo_at is not None:
            self.is_undone = True
            self.reached[f"undo in phase {self.phase_name}"] += 1
            self._undo()

    def _await_migrated(self) -> None:
        self._wait("the migration", lambda: all(site.ending is Action.DONE for site in self.sites) and self._is_up())
        self._check_migrated()

    def _is_up(self) -> bool:
        return not any(site.is_off for site in self.sites)

    def _let_days_pass(self, may_be_old: bool) -> None:
        if self.world.odds(OLD_RELEASE_ODDS):
            self.reached["migrated by 0.4"] += 1
            for each in (site.zookeeper for site in self.sites):
                each.is_fenced, each.is_left_by_0_4, each.is_wiped, each.data = False, True, False, OWN_DATA
            if may_be_old and self.world.odds(0.5):
                return
            for site in self.sites:
                site.run_command(is_undo=False)
            self._await_migrated()
        for site in self.sites if self.has_trouble else ():
            if self.world.odds(0.7):
                site.put_files_back()
            if not self.only_steps_fail and self.world.odds(0.5):
                self._wipe(site)
                site.reboot()
        self.let_pass(self.chance.uniform(0.5, 1.0))

    def _undo(self) -> None:
        """After a failure the operator may stay with znoded for a while."""
        self._left = dict(self._budget)
        if self.has_trouble and self.world.odds(MASKED_ODDS):
            self._masked = self.chance.sample(self.sites, self.chance.randint(1, len(self.sites)))
        has_left = lambda: all(site.ending is Action.LEAVE for site in self.sites) and self._is_up()  # noqa: E731
        self._run_commands(is_undo=True)
        self._wait("the undo", lambda: has_left() or self._wants_to_stay)
        if not has_left():
            self._goes_back = False
            for site in self.sites:
                site.run_command(is_undo=False)
            self._wait("the end of the undo", lambda: all(site.ending for site in self.sites) and self._is_up())
            if all(site.ending is Action.DONE for site in self.sites):
                self.reached["the operator stays"] += 1
                self._check_migrated()
                self._let_days_pass(may_be_old=True)
            self._run_commands(is_undo=True)
            self._wait("the second undo", has_left)
        self._check_undone()

    def _run_commands(self, is_undo: bool) -> None:
        self._goes_back = is_undo
        for site in self.sites:
            self.world.at(self.chance.choice((0, 0.1, 1.0)), "the operator", partial(self._run_command, site, is_undo))

    def _run_command(self, site: Site, is_undo: bool) -> None:
        if is_undo == self._goes_back or not (is_undo or site.is_undo):
            site.run_command(is_undo)

    def _wait(self, what: str, is_done) -> None:
        for _ in range(4):
            self.begin_trouble()
            self.let_pass(self.chance.uniform(0, SPELL_S), is_done)
            self.calm_down()
            self.let_pass(self.chance.uniform(0, SPELL_S), is_done)
        calm_s = self.world.now_s
        while not is_done():
            # Machines go on rebooting, a limited number of times, after the other trouble has ended.
            deadline_s = max(calm_s, *(site.rebooted_s for site in self.sites)) + RECOVERY_S
            texts = [site.step.text for site in self.sites]
            require(self.world.now_s < deadline_s, "liveness", f"{what} does not come: {texts}")
            self._tidy()
            self.let_pass(0.2, is_done)

    def _check_migrated(self) -> None:
        for site in self.sites:
            old = site.zookeeper
            is_fenced = old.listens is Listens.NOWHERE and (old.is_fenced or old.is_wiped) and old.data is None
            is_fenced = is_fenced and site.machine.has_ports
            require(
                is_fenced and self.phase is Phase.OWN, "orderly takeover", f"{site.server} is done, and is not migrated"
            )
        require(not self.migration.stray_writes, "orderly takeover", "ZooKeeper took a write after the cutover")

    def _check_undone(self) -> None:
        for site in self.sites:
            old = site.zookeeper
            is_back = old.listens is Listens.PUBLIC and old.text is Text.ORIGINAL and old.has_myid and not old.is_fenced
            require(is_back, "orderly takeover", f"{site.server} has left, and ZooKeeper is not as it was")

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
    Action.TRY_COMMANDS,
    Action.FENCE,
    Action.CUT_OVER,
    Action.STOP_ZOOKEEPER,
)
