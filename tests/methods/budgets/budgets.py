"""Reads and writes budgets.toml, and compares counts with it."""

from __future__ import annotations

import tomllib
from pathlib import Path

from tests.methods.budgets.counting import Counts

PATH = Path(__file__).with_name("budgets.toml")
COMMAND = ".venv/bin/python -m tests.methods.budgets"
#: How far a count may be from its budget. One that is lower fails too, or the gain could be lost unnoticed.
MARGINS = {"calls": 0.03, "system_calls": 0.0}
#: For the other kinds: the phases of the members' timers differ from run to run.
QUIET_MARGIN = 0.15
NAMES_SHOWN = 25
HEADER = f"""\
# What requests cost in all threads of all servers: calls of Python and C functions, and system calls.
# A table is the server that the client uses; leader and follower are in a cluster of three.
# A table `five_*` is one member of five voters: its messages to the others, socket sends, reactor iterations, timers,
# runs of periodic jobs, and switches to a thread other than the reactor's.
# `{COMMAND}` rewrites this file. A commit that raises a count says why.
"""


def violations(mode: str, workload: str, counts: Counts) -> dict[str, str]:
    """A report for each kind of count that is outside its margin."""
    budgets = tomllib.loads(PATH.read_text())[mode][workload]
    reports = {}
    for kind in budgets:
        total, budget = counts[kind].total(), budgets[kind]
        if abs(total - budget) > MARGINS.get(kind, QUIET_MARGIN) * budget:
            top_calls = "".join(f"{number:7} {name}\n" for name, number in counts[kind].most_common(NAMES_SHOWN))
            reports[kind] = (
                f"{mode}, {workload}: {total} {kind}, but the budget is {budget} ({total / budget - 1:+.1%}). "
                f"If that is intended, run `{COMMAND}`.\n{top_calls}"
            )
    return reports


def write(measured: dict[str, dict[str, Counts]]) -> None:
    text = HEADER
    for mode, workloads in measured.items():
        text += f"\n[{mode}]\n"
        for workload, counts in workloads.items():
            totals = ", ".join(f"{kind} = {counts[kind].total()}" for kind in counts)
            text += f"{workload} = {{ {totals} }}\n"
    PATH.write_text(text)
