"""What a written mutant is, and where it is made."""

from __future__ import annotations

from typing import NamedTuple


class Mutant(NamedTuple):
    """In `file`, of the folder of its target, `guard` becomes `without`. The guard is there exactly once."""

    name: str
    file: str
    guard: str
    without: str

    def made_of(self, source: str) -> str:
        """The source without the guard. Raises ValueError if the guard is not there once."""
        if source.count(self.guard) != 1:
            raise ValueError(f"{self.name}: the guard is {source.count(self.guard)} times in {self.file}")
        return source.replace(self.guard, self.without)


class Target(NamedTuple):
    """A source folder, its mutants, and the tests that must kill them. Paths start at the repository's root."""

    folder: str
    mutants: list[Mutant]
    tests: list[str]
