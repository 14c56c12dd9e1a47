"""Builds a table of planted bugs. The file of each mutant is a path from `znoded/`."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant
from tests.methods.mutants.targets import TARGETS


def by_name(*mutants: Mutant) -> dict[str, list[Mutant]]:
    """Group mutants into bugs. A bug that changes several places has several mutants with the same name."""
    return {name: [each for each in mutants if each.name == name] for name, *_ in mutants}


def reused(name: str, existing: str) -> Mutant:
    """Return the mutant `existing` of `make mutants` as the bug `name`."""
    [(folder, mutant)] = [(each.folder, row) for each in TARGETS for row in each.mutants if row.name == existing]
    return mutant._replace(name=name, file=f"{folder}/{mutant.file}".removeprefix("znoded/"))
