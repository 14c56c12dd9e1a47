"""Scripted scenarios that cut the power right after a write or a membership change is acknowledged.

The cluster must recover without an operator, and all checks of the simulation apply. `SCRIPTS` has the names.

To see one run:   python -m tests.methods.simulation.durability NAME [SEED]
"""

from __future__ import annotations

import sys
import tempfile
from collections.abc import Collection
from functools import partial
from pathlib import Path
from unittest.mock import patch

from twisted.internet.defer import Deferred

from tests.methods.simulation import scenarios
from tests.methods.simulation.config import server_line
from tests.methods.simulation.disk_faults import NOTED_S
from tests.methods.simulation.machine import Machine, quick_directory
from tests.methods.simulation.scenarios import WHILE_S, Scenario, Script
from tests.zab_raft.core.history import require

#: Longer than a command waits for its answer.
ANSWER_S = 15.0


def _write(run: Scenario, leader: Machine) -> None:
    index = leader.replica.last_index
    leader.run(partial(leader.replica.propose, [leader.application.leader.new_term()]))
    run._await("commit", lambda: leader.replica.applied_index > index)


def _go_on_with(run: Scenario, numbers: Collection[int]) -> None:
    """Only these machines get power again."""
    for number in numbers:
        run.machines[number].start()
    run._await(f"leader among {numbers}", run.leader)
    _write(run, run.leader())


def _ask(run: Scenario, at: int, add: Collection[str] = (), remove: Collection[int] = ()) -> list[object]:
    """`znoded members` at this member. The list gets the answer."""
    machine, answers = run.machines[at], []
    change = machine.changes.by_token(add=list(add), remove=list(remove), replace=[])
    machine.run(lambda: Deferred.fromCoroutine(change).addBoth(answers.append))
    return answers


def _voters_shown(machine: Machine) -> set[int]:
    return {each.number for each in machine.replica.members() if each.role == "voter"}


def _last_record_is_damaged(run: Scenario) -> None:
    """Only members 1 and 2 have the last write, and member 1 comes back last."""
    leader = run.elect(1)
    run.machines[3].end()
    run.is_quiet = True
    _write(run, leader)
    follower = run.machines[2]
    run._await("quiet log", lambda: run.world.now_s - follower.log_thread.busy_s > NOTED_S)
    run.disk_faults.cut_all_power()
    run.disk_faults.damage_last_record(follower)
    for _ in range(2):
        follower.start()
        run.machines[3].start()
        run.let_pass(WHILE_S)
    require(run.leader() is None, "acknowledged entries are durable", "a member without the last write is elected")
    run.is_quiet = False
    _go_on_with(run, [1])


def _blackouts(run: Scenario) -> None:
    """Each tears a write at every member."""
    for _ in range(3):
        for machine in run.machines.values():
            machine.disk.write_s = 0.03
        run._await("write at all members", lambda: len(run.disk_faults.writers()) == len(run.machines))
        run.disk_faults.cut_all_power()
        _go_on_with(run, run.machines)


def _shrink(staying: set[int], at: int, back: set[int], run: Scenario, demotes: bool = False) -> None:
    """Member 1 leads. The power fails as soon as the change is answered or, in even seeds, shown at any member."""
    run.elect(1)
    leaving = sorted(run.machines.keys() - staying)
    if demotes:
        answers = _ask(run, at, add=[server_line(number, "learner") for number in leaving])
    else:
        answers = _ask(run, at, remove=leaving)

    def is_shown() -> bool:
        return any(_voters_shown(each) == staying for each in run.machines.values())

    run.let_pass(ANSWER_S, until=(lambda: answers) if run.seed % 2 else is_shown)
    require(is_shown() and all(isinstance(each, list) for each in answers), "liveness", f"the change fails: {answers}")
    run.disk_faults.cut_all_power()
    if not demotes:
        for number in leaving:
            run.machines[number].start = lambda: None  # switched off for good
    _go_on_with(run, back)


def _request_is_lost(run: Scenario) -> None:
    """The member that asked is killed when its own demotion is applied, and the new leader never hears the request."""
    leader = run.elect(1)
    _ask(run, 1, remove=[1])
    run.let_pass(ANSWER_S, until=lambda: len(leader.replica.configuration.voters) == 2)
    leader.end()
    leader.start()
    run._await("leader", run.leader)
    run.await_voters(1, 2, 3)


def _promotion(run: Scenario) -> None:
    """Two voters become three, and the leader never gets power again."""
    run.elect(1)
    run.is_quiet = True
    run.add(3)
    run.let_pass(ANSWER_S, until=lambda: len(run.machines[2].replica.configuration.voters) == 3)
    run.disk_faults.cut_all_power()
    run.is_quiet = False
    _go_on_with(run, [2, 3])


SCRIPTS = {
    "last-record-is-damaged": Script(_last_record_is_damaged),
    "blackouts": Script(_blackouts),
    "blackouts-of-two": Script(_blackouts, voters=2),
    "two-to-one": Script(partial(_shrink, {1}, 1, {1}), voters=2),
    "two-to-one-asked-at-the-removed": Script(partial(_shrink, {1}, 2, {1}), voters=2),
    "leader-removes-itself": Script(partial(_shrink, {2}, 1, {2}), voters=2),
    "leader-becomes-an-observer": Script(partial(_shrink, {2}, 1, {2}, demotes=True), voters=2),
    "three-to-one": Script(partial(_shrink, {1}, 1, {1})),
    "three-to-one-without-the-leader": Script(partial(_shrink, {3}, 2, {3})),
    "four-to-three-and-the-leader-stays-down": Script(partial(_shrink, {1, 2, 3}, 1, {2, 3}), voters=4),
    "five-to-two": Script(partial(_shrink, {1, 2}, 2, {1, 2}), voters=5),
    "five-to-two-without-the-leader": Script(partial(_shrink, {4, 5}, 1, {4, 5}), voters=5),
    "request-is-lost": Script(_request_is_lost),
    "promotion": Script(_promotion, voters=2),
}


def run_script(name: str, seed: int, show: bool = False) -> Scenario:
    with tempfile.TemporaryDirectory(dir=quick_directory()) as directory:
        with patch.dict(scenarios.SCRIPTS, SCRIPTS):
            scenario = Scenario(name, seed, Path(directory), show)
        scenario.module = f"tests.methods.simulation.durability {name}"
        scenario.run()
        return scenario


if __name__ == "__main__":
    print(dict(run_script(sys.argv[1], int(sys.argv[2]) if sys.argv[2:] else 0, show=True).reached))
