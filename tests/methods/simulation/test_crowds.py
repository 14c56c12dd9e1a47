"""Runs the simulator with the batching delays for writes (group commit) and reads forced on.

A simulated cluster has too few clients to trigger these delays, so the thresholds are lowered to two.
"""

from __future__ import annotations

import pytest

from tests.methods.simulation.simulation import run
from znoded.server.requests import read_gate
from znoded.zab_raft.replica.loop import coalescing as crowd
from znoded.zab_raft.replica.loop import group_commit as gathering
from znoded.zab_raft.replica.loop import ready_loop

pytestmark = pytest.mark.tier("fixed-seeds")


SEEDS = (15, 18, 20, 21, 23, 25, 26)


@pytest.fixture
def waited(monkeypatch: pytest.MonkeyPatch) -> set[int]:
    has_come = crowd.BatchWindow.is_ready
    waited: set[int] = set()  # writers and readers, told apart by how many are waited for at most

    def noting_waits(self: crowd.BatchWindow, waiting: int) -> bool:
        if not (answer := has_come(self, waiting)):
            waited.add(self._max_count)
        return answer

    monkeypatch.setattr(crowd.BatchWindow, "is_ready", noting_waits)
    monkeypatch.setattr(crowd, "EXPECTED_SHARE", 1)
    monkeypatch.setattr(gathering, "TIMEOUT_PER_WRITE_S", 0.002)
    monkeypatch.setattr(read_gate, "WAIT_PER_READ_S", 0.002)
    monkeypatch.setattr(gathering, "BUSY_ENTRIES", 2)
    monkeypatch.setattr(gathering, "LARGE_BATCH_COMMANDS", 2)
    monkeypatch.setattr(ready_loop, "LARGE_BATCH_COMMANDS", 2)
    monkeypatch.setattr(read_gate, "BURST_CONNECTIONS", 2)
    return waited


@pytest.mark.usefixtures("waited")
@pytest.mark.parametrize("seed", SEEDS)
def test_waiting_for_crowds_breaks_no_invariant(seed: int) -> None:
    run(seed)


def test_the_seeds_wait_for_writers_and_for_readers(waited: set[int]) -> None:
    wanted = {gathering.FULL_BATCH_COMMANDS, read_gate.FULL_ROUND_CONNECTIONS}
    for seed in SEEDS:
        if waited != wanted:
            run(seed)
    assert waited == wanted
