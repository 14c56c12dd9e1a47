"""Reads `tiers.toml`, and finds a test's tier."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Collection, Mapping
from pathlib import Path

from tests.methods.mutants.killers import read_killers

TEST, CI = "test", "ci"
#: The budget of a part of `make full`: 30 minutes on two cores.
PART_CPU_SECONDS = 3600


def scopes(test: str) -> list[str]:
    """Return the rows that fit a test's id, narrowest first: case, variant, function, class, file and folders."""
    function, _, case = test.partition("[")
    variant = f"{function}[{case.partition('-')[0]}-*]"
    return [test, variant, function, *reversed([function[: each.start()] for each in re.finditer("/|::", function)])]


class Tiers:
    """`tables` is the content of tiers.toml. `killers` are the ids of the tests that kill mutants."""

    def __init__(self, tables: Mapping[str, dict], killers: Collection[str] = ()) -> None:
        self.budgets_s = {tier: table.get("cpu_seconds", PART_CPU_SECONDS) for tier, table in tables.items()}
        self.first = {tier: table.get("first", []) for tier, table in tables.items()}
        self.pages = tables[TEST].get("pages", {})
        self.killers = set(killers)
        self.rows: dict[str, str] = {}
        for tier, table in tables.items():
            for row in {*table["tests"], *table.get("pages", {}).values()}:
                if row in self.rows:
                    raise ValueError(f"tiers.toml has {row} in both {self.rows[row]} and {tier}")
                self.rows[row] = tier

    @classmethod
    def read(cls) -> Tiers:
        return cls(tomllib.loads(Path(__file__).with_name("tiers.toml").read_text()), read_killers().values())

    def of(self, test: str, is_interop: bool = False) -> str:
        """Return the tier of a test's id. `is_interop` says that the test needs more than Python."""
        tier = next((self.rows[scope] for scope in scopes(test) if scope in self.rows), TEST)
        if tier == TEST:
            return CI if is_interop else TEST
        return CI if test in self.killers else tier

    def possible_in(self, file: str) -> set[str]:
        """Return the tiers that a file may have tests of, without importing it."""
        found = {self.of(each) for each in (*self.rows, *self.killers) if each.startswith(f"{file}::")}
        found.add(self.of(file))
        return found | {CI} if TEST in found else found
