"""The benchmark of shards runs at a small size, counts what moved and what was interrupted, and reports faults."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from bench.shards import __main__ as shards
from bench.shards.fleet import Change, Tasks
from bench.shards.libraries import can_run_java

pytestmark = pytest.mark.tier("bench-tests")


needs_java = pytest.mark.skipif(not can_run_java(), reason="there is no JDK or no Maven")
SMALL = "--shards", "12", "--workers", "3", "--rounds", "1", "--session-timeout", "6", "--jvm-warm-up", "0"


def benchmark(directory: Path, *arguments: str) -> int:
    return shards.main([*arguments, "--directory", str(directory), "--json", str(directory / "results.json")])


def moved(directory: Path, library: str) -> dict[str, int]:
    """Run one round, and return how many shards moved in each step."""
    assert benchmark(directory, *SMALL, "--only", library) == 0
    steps = json.loads((directory / "results.json").read_text())["runs"][library]
    assert all((change["seconds"] > 0) == (change["moved"] > 0) for [change] in steps.values())
    return {name: change["moved"] for name, [change] in steps.items()}


@pytest.mark.parametrize("library", ["kazoo", "asyncio", pytest.param("java", marks=[pytest.mark.interop, needs_java])])
def test_a_library_goes_through_every_step(library: str, tmp_path: Path) -> None:
    counts = moved(tmp_path, library)
    assert [counts[step] for step in (shards.FIRST_START, shards.START, shards.FAILOVER)] == [12, 12, 0]
    assert min(counts[step] for step in (shards.LEAVE, shards.JOIN, shards.KILL)) >= 4


@pytest.mark.interop
@needs_java
def test_helix_only_starts(tmp_path: Path) -> None:
    assert moved(tmp_path, "helix") == {shards.FIRST_START: 12, shards.START: 12}


def test_a_shard_that_returns_to_its_worker_was_interrupted_and_has_not_moved() -> None:
    tasks = Tasks({(0, "a"), (1, "a"), (2, "a")})
    tasks.begin(10**9)
    for shard, worker, at_s in (1, "b", 4), (2, "a", 3):
        tasks.stop(shard, "a")
        tasks.start(shard, worker, at_s * 10**9)
    assert tasks.change() == Change(seconds=3, moved=1, interrupted=1)


@pytest.mark.parametrize(
    ("running", "is_final"),
    [
        ("0a 1a 2b 3b", True),
        ("0a 1a 2b", False),
        ("0a 1a 2b 2a 3b", False),
        ("0a 1a 2a 3b", False),
        ("0a 1a 2a 3a", False),
        ("0a 1a 2b 3c", False),
    ],
)
def test_an_assignment_is_final_only_if_it_is_complete_and_even(running: str, is_final: bool) -> None:
    tasks = Tasks({(int(shard), worker) for shard, worker in running.split()})
    assert tasks.are_served(4, {"a", "b"}, max_spread=1) == is_final


@pytest.mark.parametrize(
    ("step", "change", "fault"),
    [
        (shards.JOIN, Change(1, 50, 0), None),
        (shards.JOIN, Change(1, 50, 2), "Kazoo: a worker joins: 2 interrupted"),
        (shards.FAILOVER, Change(1, 3, 0), "Kazoo: the leader is killed: 3 moved"),
    ],
)
def test_an_interruption_or_a_move_in_the_failover_fails_the_run(step, change, fault, tmp_path, monkeypatch, capsys):
    results = {
        "kazoo": {shards.START: [Change(1, 1000, 0)], shards.FAILOVER: [Change(0, 0, 0)], step: [change]},
        "helix": {shards.START: [Change(4, 1000, 0)]},
    }
    monkeypatch.setattr(shards, "can_run_java", lambda: True)
    monkeypatch.setattr(shards, "measure", lambda library, _: results[library])
    assert benchmark(tmp_path, "--only", "kazoo", "--only", "helix") == bool(fault)
    output, errors = capsys.readouterr()
    assert "| ratio to Helix | 0.25 | 1.00 |" in " ".join(output.split())
    assert errors.splitlines()[:-1] == ([fault] if fault else [])
