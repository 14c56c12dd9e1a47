"""Every mutant still fits the code; `make mutants` shows that the tests kill them."""

from __future__ import annotations

import pytest

from tests.layout import ROOT
from tests.methods.mutants.__main__ import failure_in
from tests.methods.mutants.killers import read_killers
from tests.methods.mutants.mutant import Mutant
from tests.methods.mutants.targets import TARGETS

MUTANTS = [pytest.param(target.folder, mutant, id=mutant.name) for target in TARGETS for mutant in target.mutants]


@pytest.mark.tier("ci")
@pytest.mark.parametrize(("folder", "mutant"), MUTANTS)
def test_a_mutant_can_be_made(folder: str, mutant: Mutant) -> None:
    path = ROOT / folder / mutant.file
    compile(mutant.made_of(path.read_text()), str(path), "exec")


def test_each_mutant_has_a_recorded_killer() -> None:
    with_killer = {name for name, killer in read_killers().items() if "::" in killer}
    assert with_killer == {each.id for each in MUTANTS}, "`python -m tests.methods.mutants NAME` records one"


def test_mutants_have_names_of_their_own() -> None:
    assert len({each.id for each in MUTANTS}) == len(MUTANTS)


@pytest.mark.parametrize("output", ["FAILED a.py::test[b c] - assert 0", "ERROR a.py::test[b c]", "+++ Timeout +++"])
def test_a_test_that_fails_or_loops_is_a_killer(output):
    assert failure_in(["pytest", "a.py::test[b c]"], 1, output) == "a.py::test[b c]"


@pytest.mark.parametrize(("status", "output"), [(2, "ERROR a.py - NameError"), (2, "Interrupted"), (1, "Traceback")])
def test_a_run_that_breaks_outside_a_test_kills_nothing(status, output):
    with pytest.raises(RuntimeError, match=output):
        failure_in(["pytest", "a.py::test"], status, output)
