"""The scale benchmark and the table of costs run, at a small size."""

from __future__ import annotations

import json
import os
import shutil
import time
from pathlib import Path

import pytest

from bench import costs, scale, starts
from bench.driver import FAULTS
from bench.server import cpu_seconds

pytestmark = pytest.mark.tier("bench-tests")


FIRST_PORT = 25_700
needs_compiler = pytest.mark.skipif(shutil.which("cc") is None, reason="there is no C compiler (cc)")


def files(directory: Path) -> list[str]:
    return ["--directory", str(directory / "data"), "--json", str(directory / "results.json")]


def test_the_cpu_clock_is_that_of_the_process() -> None:
    assert time.process_time() <= cpu_seconds(os.getpid()) <= time.process_time()


def test_the_standard_runs_fit_the_open_file_limit() -> None:
    assert all(run.sessions / (run.proxies or 3) < 19_000 for run in scale.STANDARD)


def test_only_the_runs_with_a_chosen_phase_are_made() -> None:
    assert scale.chosen_runs(scale.parse(["--only", "kill"])) == [scale.Run(80_000, 6, ["kill"])]


def test_a_fault_is_reported_with_its_run_and_phase() -> None:
    run = {"title": "small", "phases": ["kill"], "kill": dict.fromkeys(FAULTS, 0) | {"missed_events": 2, "void": ""}}
    assert scale.faults([run]) == ["small, kill: missed_events: 2"]


@pytest.mark.parametrize(
    ("void", "expired", "status"), [("", 0, 0), ("", 5, 1), ("it was late", 0, 3), ("it was late", 5, 3)]
)
def test_a_void_run_is_neither_a_failure_nor_a_success(void, expired, status, tmp_path, monkeypatch, capsys) -> None:
    kill = dict.fromkeys(FAULTS, 0) | {"expired_sessions": expired, "void": void}
    monkeypatch.setattr(scale, "measure", lambda *_: {"title": "small", "phases": ["kill"], "kill": kill})
    assert scale.main(["--only", "kill", *files(tmp_path)]) == status
    assert [" void" in text for text in capsys.readouterr()] == [bool(void)] * 2


@needs_compiler
def test_sessions_at_proxies_go_through_all_phases(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    size = ["--sessions", "100", "--proxies", "2", "--reads", "200", "--writes", "100", "--seconds", "0.7"]
    assert scale.main([*size, "--rewatch-delay", "0.1", "--port", str(FIRST_PORT), *files(tmp_path)]) == 0
    (run,) = json.loads((tmp_path / "results.json").read_text())["runs"]
    assert run["idle"]["voters_cpu"] > 0
    assert run["load"]["writes"] > 0
    assert run["events"]["events"] == 100
    assert run["kill"]["lost_connections"] >= 50
    assert "| kill: sessions expired " in capsys.readouterr().out


@needs_compiler
def test_costs_are_measured_for_each_process(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(costs, "ATTACHED_PROXIES", 2)
    monkeypatch.setattr(costs, "BUSY_SESSIONS", 20)
    monkeypatch.setattr(costs, "WARM_UP_S", 0.1)
    size = ["--sessions", "50", "--reads", "500", "--writes", "200", "--seconds", "0.3"]
    places = ["--at", "proxy", "--at", "worker"]
    assert costs.main([*size, *places, "--port", str(FIRST_PORT + 30), *files(tmp_path)]) == 0
    rows = json.loads((tmp_path / "results.json").read_text())["costs"]
    assert [list(row["microseconds"]) for row in rows] == [list(costs.ROLES)] * 5 + [["worker"]] * 3 + [["upstream"]]


@needs_compiler
def test_starts_are_measured_for_one_znode(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    size = ["--znodes", "2000", "--size", "10000"]
    assert starts.main([*size, "--port", str(FIRST_PORT + 60), "--directory", str(tmp_path)]) == 0
    rows = [[cell.strip() for cell in line.split("|")[1:-1]] for line in capsys.readouterr().out.splitlines()[2:]]
    assert [row[:2] for row in rows] == [["kill -9", "2,000"], ["stop", "2,000"]]
    assert all(int(row[-1].replace(",", "")) > 5000 for row in rows)
