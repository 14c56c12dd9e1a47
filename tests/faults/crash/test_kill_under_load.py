"""A server killed under load, for as many rounds as a run of the tests has time for."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.faults.crash.kill_under_load import run

pytestmark = pytest.mark.tier("crash")


#: `make crash KILLS=N` kills as often as is wanted, with a new seed.
ROUNDS = 20


def test_nothing_acknowledged_is_lost_by_kills_under_load(tmp_path: Path) -> None:
    assert run(tmp_path, rounds=ROUNDS, seed=0) > 0
