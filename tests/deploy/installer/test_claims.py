"""Two roll-outs take turns at a machine, and a killed one blocks no other."""

import os
from types import SimpleNamespace

import pytest

from znoded.deploy.installer import claims
from znoded.deploy.installer.claims import Claims
from znoded.deploy.installer.facts import Claim, InstallError
from znoded.deploy.installer.system import Paths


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
    with pytest.raises(InstallError, match="Another roll-out"):
        second.take("")
    second.take("a")
    assert first.wait() == Claim("b", is_active=True)


def test_a_long_step_keeps_the_claim_active(runs, tmp_path):
    first, second = runs
    with first.step():
        os.utime(tmp_path / "stage.claim", (0, 0))
        assert second.wait().is_active
    assert second.wait().is_active


def test_a_run_that_comes_back_keeps_its_claim(runs, tmp_path):
    first, second = runs
    os.utime(tmp_path / "stage.claim", (0, 0))
    assert second.peek(0) == Claim("a", is_active=False)
    assert first.peek(0) == Claim("a", is_active=True)
    with pytest.raises(InstallError, match="Another roll-out"):
        second.take("a")
    first.take("")


@pytest.mark.parametrize(
    ("run", "age_s", "waited_s", "pause_s", "is_active"),
    [("b", 50, 0, 10, False), ("b", 0, 41, 20, True), ("b", 0, 99, 0, True), ("a", 0, 0, 0, True)],
)
def test_a_peek_waits_for_another_run_until_its_claim_expires(
    run, age_s, waited_s, pause_s, is_active, tmp_path, monkeypatch
):
    paths, pauses = Paths(*(tmp_path / name for name in Paths._fields)), []
    Claims(paths, "a").take("")
    began_s = (tmp_path / "stage.claim").stat().st_mtime + age_s
    clock = SimpleNamespace(time=lambda: began_s + sum(pauses), monotonic=lambda: sum(pauses), sleep=pauses.append)
    monkeypatch.setattr(claims, "time", clock)
    assert (Claims(paths, run).peek(waited_s), sum(pauses)) == (Claim("a", is_active), pause_s)


def test_a_machine_that_cannot_be_claimed_does_not_answer_a_peek(runs, tmp_path, monkeypatch):
    if not os.path.exists("/dev/full"):
        pytest.skip("needs /dev/full")
    monkeypatch.setattr(claims, "TemporaryFile", lambda dir: open({tmp_path: "/dev/full"}[dir], "wb"))  # noqa: SIM115
    with pytest.raises(OSError, match="No space"):
        runs[1].peek(0)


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
