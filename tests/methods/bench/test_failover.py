"""The failover benchmark runs at a small size, and reports faults and void rounds."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from bench import failover
from bench.driver import EXIT_VOID, FAULTS

pytestmark = pytest.mark.tier("bench-tests")


def benchmark(directory: Path, *arguments: str) -> int:
    files = ["--directory", str(directory / "data"), "--json", str(directory / "results.json")]
    return failover.main([*arguments, "--port", "25650", *files])


@pytest.mark.skipif(shutil.which("cc") is None, reason="there is no C compiler (cc)")
def test_each_round_kills_a_leader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failover, "can_run_zookeeper", lambda: False)
    monkeypatch.setattr(failover, "SESSIONS_PER_PROCESS", 30)
    assert benchmark(tmp_path, "--sessions", "60", "--rounds", "2", "--seconds", "2") in (0, EXIT_VOID)
    first, second = json.loads((tmp_path / "results.json").read_text())["runs"]["znoded"]
    for run in first, second:
        assert run["disconnected_sessions"] >= 20
        assert run["write_gap_ms"] > 0
        assert run["all_resumed_ms"] > run["reconnect_p50_ms"] > 0


@pytest.mark.parametrize(
    ("void", "expired", "status"), [("", 0, 0), ("", 5, 1), ("it was late", 0, 3), ("it was late", 5, 3)]
)
def test_a_void_round_is_neither_a_failure_nor_a_success(void, expired, status, tmp_path, monkeypatch, capsys) -> None:
    figures = [*FAULTS, *dict(failover.ROWS).values(), "driver_cores", "driver_cpu_share"]
    clean = dict.fromkeys(figures, 0) | {"void": ""}
    rounds = [clean, clean | {"expired_sessions": expired, "void": void}, clean]
    monkeypatch.setattr(failover, "make_cells", lambda *_: [])
    monkeypatch.setattr(failover, "measure_rounds", lambda *_: {"znoded": rounds})
    assert benchmark(tmp_path) == status
    output, errors = capsys.readouterr()
    assert ("0 (0 to 5)" in output) == bool(expired)
    assert [" void" in output, "znoded, round 2: void" in errors] == [bool(void)] * 2
