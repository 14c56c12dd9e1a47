"""Reads and writes budgets.toml, and compares counts with it."""

from __future__ import annotations

import tomllib
from pathlib import Path

from tests.budgets.counting import Counts

PATH = Path(__file__).with_name("budgets.toml")
COMMAND = ".venv/bin/python -m tests.budgets"
#: How far a count may be from its budget. One that is lower fails too, or the gain could be lost unnoticed.
MARGINS = {"calls": 0.03, "system_calls": 0.0}
NAMES_SHOWN = 25
HEADER = f"""\
# What requests cost in all threads of all servers: calls of Python and C functions, and system calls.
# A table is the server that the client uses; leader and follower are in a cluster of three.
# `{COMMAND}` rewrites this file. A commit that raises a count says why.
"""


def violations(mode: str, workload: str, counts: Counts) -> dict[str, str]:
    """A report for each kind of count that is outside its margin."""
    budgets = tomllib.loads(PATH.read_text())[mode][workload]
    reports = {}
    for kind, margin in MARGINS.items():
        total, budget = counts[kind].total(), budgets[kind]
        if abs(total - budget) > margin * budget:
            most_called = "".join(f"{number:7} {name}\n" for name, number in counts[kind].most_common(NAMES_SHOWN))
            reports[kind] = (
                f"{mode}, {workload}: {total} {kind}, but the budget is {budget} ({total / budget - 1:+.1%}). "
                f"If that is intended, run `{COMMAND}`.\n{most_called}"
            )
    return reports


def write(measured: dict[str, dict[str, Counts]]) -> None:
    text = HEADER
    for mode, workloads in measured.items():
        text += f"\n[{mode}]\n"
        for workload, counts in workloads.items():
            totals = ", ".join(f"{kind} = {counts[kind].total()}" for kind in MARGINS)
            text += f"{workload} = {{ {totals} }}\n"
    PATH.write_text(text)
