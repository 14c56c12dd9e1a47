"""Every mutant still fits the code; `make mutants` shows that the tests kill them."""

from __future__ import annotations

import pytest

from tests.mutants.killers import read_killers
from tests.mutants.mutant import Mutant
from tests.mutants.targets import ROOT, TARGETS

MUTANTS = [pytest.param(target.folder, mutant, id=mutant.name) for target in TARGETS for mutant in target.mutants]


@pytest.mark.parametrize(("folder", "mutant"), MUTANTS)
def test_a_mutant_can_be_made(folder: str, mutant: Mutant) -> None:
    path = ROOT / folder / mutant.file
    compile(mutant.made_of(path.read_text()), str(path), "exec")


def test_each_mutant_has_a_recorded_killer() -> None:
    with_killer = {name for name, killer in read_killers().items() if "::" in killer}
    assert with_killer == {each.id for each in MUTANTS}, "`python -m tests.mutants NAME` records one"


def test_mutants_have_names_of_their_own() -> None:
    assert len({each.id for each in MUTANTS}) == len(MUTANTS)
