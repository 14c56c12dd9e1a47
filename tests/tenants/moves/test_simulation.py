"""Operators move one tenant among three cells, resume and abort at once, crash at any step and wake up late.

The real mover, admin routes and members run in memory. Each command has a thread, but only one runs at a time, so a
seed replays a run. ZNODED_MOVE_SEEDS sets the number of seeds.
"""

from __future__ import annotations

import os
import random
import threading
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from itertools import count, permutations
from queue import SimpleQueue
from typing import Any

import pytest

from tests.api.harness import b64
from tests.tenants.moves.cells import Crash, MemoryCell, Report, Until, abort, move
from znoded.admin.responses.endpoint import Endpoint
from znoded.cli.tenants.mover import Aborter, MoveFailed, Mover, StepRefused
from znoded.tree import keyspace
from znoded.tree.moves import copy
from znoded.tree.moves.state import Phase, TenantState
from znoded.tree.znode import data_of

pytestmark = pytest.mark.tier("fixed-seeds")


SEEDS = int(os.environ.get("ZNODED_MOVE_SEEDS", "10"))
STEPS = 500
TIMEOUT_MS = 4000
HOMES = (TenantState.ACTIVE, TenantState.FROZEN)


@pytest.fixture(autouse=True)
def small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(copy, "PIECE_ZNODES", 5)


class Command:
    """Stops before each request. `request` is that one, or None when the command has ended."""

    def __init__(self, make: Callable[[Callable[[MemoryCell], Any]], Any]) -> None:
        self._requests: SimpleQueue[Any] = SimpleQueue()
        self._answers: SimpleQueue[Any] = SimpleQueue()
        self.is_asleep = False
        threading.Thread(target=self._run, args=(make(lambda cell: Line(cell, self)),), daemon=True).start()
        self._wait()

    def _run(self, command: Any) -> None:
        try:
            with suppress(Crash, MoveFailed):
                command.run()
        except BaseException as error:
            self._requests.put(error)
        else:
            self._requests.put(None)

    def _wait(self) -> None:
        self.request = self._requests.get(timeout=120)
        if isinstance(self.request, BaseException):
            raise self.request

    def ask(self, request: Any) -> Any:
        self._requests.put(request)
        answer = self._answers.get()
        if isinstance(answer, Exception):
            raise answer
        return answer

    def answer(self, answer: Any) -> None:
        self._answers.put(answer)
        self._wait()


class Line:
    def __init__(self, cell: MemoryCell, command: Command) -> None:
        self.url, self._cell, self._command = cell.url, cell, command

    def call(self, endpoint: Endpoint[Any], **fields: object) -> Any:
        return self._command.ask((self._cell, endpoint, fields))


class Simulation:
    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.cells = [MemoryCell(name) for name in "ABC"]
        for cell in self.cells:
            cell.tree.move_zxid(cell.tree.zxid + self.chance.choice((0, 500, 1 << 40)))
        self.cells[0].onboard()
        self.commands: list[Command] = []
        self.late: list[Any] = []
        self.move_ids = count(1)
        self.reached: Counter[str] = Counter()
        self.written: dict[bytes, bytes] = {}
        self.last_revision = 0
        #: Until then somebody counts on the lock, and never hears from its cell again.
        self.held_until_s = 0.0

    def run(self) -> None:
        acts = {self.go_on: 80, self.start: 6, self.write: 6, self.lock: 1, self.pass_time: 4, self.restart: 1}
        acts |= {self.crash: 1, self.send_late: 2, self.sleep_or_wake: 2}
        for _ in range(STEPS):
            self.chance.choices(list(acts), list(acts.values()))[0]()
            self.commands = [command for command in self.commands if command.request is not None]
            self.check()
        self.finish()

    def start(self) -> None:
        if sum(not command.is_asleep for command in self.commands) >= 2:
            return
        source, target = self.chance.sample(self.cells, 2)
        if self.chance.random() < 0.85:
            source = self.chance.choice(
                [cell for cell in self.cells if b"/t" in cell.tree.nodes or cell.placement.phase is Phase.PURGING]
            )
            peers = [cell for cell in self.cells if cell.url == source.placement.peer_url]
            target = peers[0] if source.placement.is_unfinished else target
        if self.chance.random() < 0.15:
            knows_target = self.chance.random() < 0.7
            command = Command(lambda line: Aborter("t", line(source), line(target) if knows_target else None, Report()))
        else:
            command = Command(lambda line: Mover("t", line(source), line(target), Report(), self.move_ids.__next__))
        self.commands.append(command)

    def send(self, request: Any) -> Any:
        cell, endpoint, fields = request
        try:
            answer = cell.call(endpoint, **fields)
        except StepRefused as refused:
            self.reached["refused"] += 1
            return refused
        self.reached[endpoint.name] += 1
        return answer

    def go_on(self) -> None:
        if awake := [command for command in self.commands if not command.is_asleep]:
            command = self.chance.choice(awake)
            if command.request[1] != "status" and self.chance.random() < 0.1:  # the answer is lost, so it is repeated
                self.late.append(command.request)
                self.send(command.request)
            else:
                command.answer(self.send(command.request))

    def crash(self) -> None:
        if self.commands:
            command = self.chance.choice(self.commands)
            self.late.append(command.request)
            command.answer(Crash())

    def send_late(self) -> None:
        if self.late:
            self.send(self.chance.choice(self.late))

    def sleep_or_wake(self) -> None:
        if self.commands:
            command = self.chance.choice(self.commands)
            command.is_asleep = not command.is_asleep

    def restart(self) -> None:
        self.chance.choice(self.cells).restart()

    def pass_time(self) -> None:
        for cell in self.cells:
            cell.pass_time(1.5)

    def write(self) -> None:
        taken = 0
        for cell in self.cells:
            key, value = f"/t/{self.chance.randrange(8)}", self.chance.randbytes(4)
            status, answer = cell.ask("txn", {"then": [{"op": "put", "key": key, "value": b64(value)}]})
            if status == 200:
                assert answer["revision"] > self.last_revision, "fencing tokens must grow"
                self.written[key.encode()], self.last_revision = value, answer["revision"]
                taken += 1
        assert taken <= 1, "two writable copies"

    def lock(self) -> None:
        for cell in self.cells:
            op = {"op": "create", "key": "/t/lock", "value": "", "ephemeral": True}
            if cell.ask("txn", {"session": cell.session(TIMEOUT_MS), "then": [op]})[0] == 200:
                assert cell.clock.seconds() >= self.held_until_s, "two holders"
                self.held_until_s = cell.clock.seconds() + TIMEOUT_MS / 1000

    def check(self) -> None:
        views = {cell: cell.tree.moves.tenant_status(b"t") for cell in self.cells}
        homes = [cell for cell, view in views.items() if view.state in HOMES]
        assert len(homes) <= 1
        for home in homes:
            assert views[home].generation == max(view.generation for view in views.values()) or (
                views[home].state is TenantState.FROZEN or home.placement.generation == 0
            )
            if home.clock.seconds() < self.held_until_s:
                assert b"/t/lock" in home.tree.nodes, "the lock is free while its holder counts on it"
        whole = homes or [cell for cell in self.cells if cell.placement.phase is Phase.RELEASED]
        assert any(self.has_all_writes(cell) for cell in whole), "acknowledged writes are lost"

    def has_all_writes(self, cell: MemoryCell) -> bool:
        return all(
            key in cell.tree.nodes and data_of(cell.tree.nodes[key]) == self.written[key] for key in self.written
        )

    def finish(self) -> None:
        """Resuming and aborting end whatever is left."""
        for command in self.commands:
            command.answer(Crash())
        while leaving := [cell for cell in self.cells if cell.placement.phase in ("frozen", "released", "purging")]:
            [target] = [cell for cell in self.cells if cell.url == leaving[0].placement.peer_url]
            with suppress(MoveFailed):  # as when a late request of an aborted move has taken the target
                Mover("t", leaving[0], target, Report(*self.cells), self.move_ids.__next__).run()
            assert not leaving[0].placement.is_unfinished
        for source, target in permutations(self.cells, 2):
            if target.placement.is_unfinished and target.placement.peer_url == source.url:
                with suppress(MoveFailed):
                    abort(source, target)
        self.check()
        assert not any(cell.placement.is_unfinished for cell in self.cells)
        assert sum(bool(cell.znodes) for cell in self.cells) == 1
        assert all(cell.tree.keyspace_bytes == keyspace.measure(cell.tree) for cell in self.cells)


@cache
def reached_by(seed):
    simulation = Simulation(seed)
    simulation.run()
    return +simulation.reached


@pytest.mark.parametrize("seed", range(SEEDS))
def test_one_writable_copy_with_all_writes_whatever_operators_do(seed: int) -> None:
    assert reached_by(seed)


def test_the_seeds_reach_every_step() -> None:
    reached = sum(map(reached_by, range(SEEDS)), Counter())
    assert {"freeze", "load", "release", "activate", "purge", "thaw", "refused"} <= set(reached), reached


class Dying(Until):
    """The command crashes after so many requests, counted over both cells; the last answer is lost."""

    def __init__(self, cell: MemoryCell, left: list[int]) -> None:
        super().__init__(cell, "")
        self._left = left

    def call(self, endpoint: Endpoint[Any], **fields: object) -> Any:
        answer = super().call(endpoint, **fields)
        self._left[0] -= endpoint.name != "status"
        if not self._left[0]:
            raise Crash
        return answer


@pytest.mark.parametrize("then", ["resume", "abort"])
def test_a_crash_of_everything_after_each_step(then: str) -> None:
    for steps in count(1):
        source, target, left = MemoryCell("A"), MemoryCell("B"), [steps]
        source.onboard()
        source.put("/t/a/b/c/d/e/f", b"deep")
        before = source.znodes
        with suppress(Crash):
            Mover("t", Dying(source, left), Dying(target, left), Report(), lambda: 1 << 40).run()
            break
        source.restart()
        target.restart()
        if then == "abort" and not source.placement.has_left:
            abort(source, target)
            assert (source.znodes, target.znodes) == (before, {})
            assert not source.placement.is_unfinished
            assert not target.placement.is_unfinished
        elif then == "abort":
            with pytest.raises(MoveFailed, match=r"point of no return|is finished"):
                abort(source, target)
        move(source, target)
        assert (source.znodes, target.znodes, source.placement.phase) == ({}, before, Phase.AWAY), steps
        target.put("/t/a")
    assert steps > 12
