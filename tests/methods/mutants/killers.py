"""The test that kills each mutant. `make mutants` tries it first, and CI runs it."""

from __future__ import annotations

import tomllib
from pathlib import Path

import tomlkit

PATH = Path(__file__).with_name("killers.toml")
HEADER = "# The test that kills each mutant. `make mutants` rewrites a row whose test no longer does.\n"


def read_killers() -> dict[str, str]:
    """Return pytest's id of a test for each mutant's name."""
    return tomllib.loads(PATH.read_text())


def write_killers(killers: dict[str, str]) -> None:
    PATH.write_text(HEADER + tomlkit.dumps(dict(sorted(killers.items()))))
