"""Two roll-outs take turns at a machine, and a killed one blocks no other."""

import os

import pytest

from znoded.installer import claims
from znoded.installer.claims import Claims
from znoded.installer.facts import Claim, InstallError
from znoded.installer.system import Paths


@pytest.fixture
def runs(tmp_path, monkeypatch):
    """Return two roll-outs, of which the first has the claim. A wait ends at once."""
    monkeypatch.setattr(claims, "WAIT_S", 0)
    paths = Paths(*(tmp_path / name for name in Paths._fields))
    first, second = Claims(paths, "a"), Claims(paths, "b")
    first.take("")
    return first, second


def test_of_two_runs_that_saw_no_claim_one_gets_it(runs):
    first, second = runs
    with pytest.raises(InstallError, match="Another roll-out"):
        second.take("")
    second.release()
    assert second.wait() == Claim("a", is_active=True)
    first.release()
    assert second.wait() == Claim("a", is_active=False)
    second.take("a")
    assert first.wait() == Claim("b", is_active=True)


def test_a_long_step_keeps_the_claim_active(runs, tmp_path):
    first, second = runs
    with first.step():
        os.utime(tmp_path / "stage.claim", (0, 0))
        assert second.wait().is_active
    assert second.wait().is_active


def test_a_silent_run_loses_its_claim_and_its_files(runs, tmp_path):
    first, second = runs
    for run in "abc":
        (tmp_path / f"stage.{run}.member-1").mkdir()
    os.utime(tmp_path / "stage.claim", (0, 0))
    assert second.wait() == Claim("a", is_active=False)
    second.take("a")
    with pytest.raises(InstallError, match="taken this machine over"), first.step():
        pass
    assert {path.name for path in tmp_path.glob("*.member-1")} == {"stage.b.member-1", "stage.c.member-1"}
