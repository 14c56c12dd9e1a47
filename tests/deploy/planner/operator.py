"""An operator who rolls out a directory, and follows each refusal's advice. Every step is checked."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from random import Random

from tests.deploy.planner import advice
from tests.deploy.planner.directory import Directory, Keys, Line
from tests.deploy.planner.fleet import Cluster, Fleet, Host, StepFailed
from tests.deploy.planner.invariants import Application, StepCheck, footprint, verify_finished, verify_trees
from tests.deploy.planner.playbook import WAITS, Flags, Run
from znoded.deploy.installer.facts import InstallError
from znoded.deploy.planner.steps import Action, Step

MAX_ATTEMPTS = 12
#: These change no server and no cluster.
PREPARATIONS = (Action.CLAIM, Action.BUILD, Action.GENERATE)


class Operator:
    def __init__(self, fleet: Fleet, directory: Directory, random: Random) -> None:
        self.fleet, self.directory, self.random = fleet, directory, random
        self.flags = Flags()
        #: The directory after the last finished roll-out.
        self.committed = directory.copy()
        self.empty_trees_requested = 1
        #: The keys of `advice.ADVICE` that were followed.
        self.refusals: list[str] = []
        self._application: Application | None = None

    @classmethod
    def init(cls, fleet: Fleet, random: Random, members: int, proxies: int = 0) -> Operator:
        """Return the operator of a new directory with its own CA."""
        names = [f"member-{each + 1}" for each in range(members)] + [f"proxy-{each + 1}" for each in range(proxies)]
        lines, ca = {name: Line((fleet.new_host(),)) for name in names}, fleet.unique("ca")
        directory = Directory(fleet.unique("team"), Keys(ca, (ca,)), lines)
        directory.bundles = directory.generated()
        return cls(fleet, directory, random)

    @property
    def cluster(self) -> Cluster | None:
        return self.fleet.cluster_of(self.directory.owner)

    def host(self, name: str) -> Host:
        return self.fleet.at(self.directory.lines[name].hosts[0])

    def steps(self, directory: Directory | None = None, flags: Flags | None = None) -> Iterator[Step]:
        """Run the playbook, and yield each step when it is done. A run that is abandoned keeps its claims."""
        run = Run(self.fleet, directory or self.directory, flags or self.flags, self.random)
        self.fleet.log.append((dict(run.directory.lines), run.directory.settings, vars(run.flags).copy()))
        self.fleet.elect()
        self.fleet.elapse()
        try:
            for step in run.steps():
                self._execute(run, step)
                yield step
        except (InstallError, StepFailed) as error:
            self.fleet.log.append(error)
            run.release()
            raise
        run.release()

    def _execute(self, run: Run, step: Step) -> None:
        if step.action in PREPARATIONS:
            run.execute(step)
            return
        check = StepCheck(run, step, self._application)
        try:
            run.execute(step)
        finally:
            check.verify()
            verify_trees(self.fleet, self.directory.owner, self.empty_trees_requested)

    def roll_out(self) -> list[Step]:
        """Run the playbook once, to its end. Raises InstallError or StepFailed."""
        return list(self.steps())

    def attempt(self, max_steps: int | None = None) -> None:
        """Run the playbook with any result, and kill it after so many steps other than claims."""
        with suppress(InstallError, StepFailed):
            list(islice((each for each in self.steps() if each.action is not Action.CLAIM), max_steps))

    def finish(self) -> None:
        """Roll out until that succeeds, check the result, and give the applications their addresses and keys."""
        for _ in range(MAX_ATTEMPTS):
            try:
                self.roll_out()
            except InstallError as refusal:
                self.refusals.append(advice.follow(self, str(refusal)))
            except StepFailed as failure:
                advice.mend(self, str(failure))
            else:
                if not self.flags.without:
                    break
                self.flags.without = ()
        else:
            raise AssertionError("the advice leads to no finished roll-out")
        directory = self.directory
        verify_finished(self.fleet, directory)
        before = footprint(self.fleet)
        assert {each.action for each in self.roll_out()} <= {Action.CLAIM, *WAITS}, "a repeat has work to do"
        assert footprint(self.fleet) == before, "a repeat changes something"
        hosts = tuple(directory.lines[name].hosts[0] for name in directory.members)
        self._application = Application(hosts, directory.settings.ports[-1], directory.keys)
        self.committed, self.flags = directory.copy(), Flags()
