"""Measures which branches of the core the searches ran. A start's script and the liveness check do not count."""

from __future__ import annotations

import json
import linecache
from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryDirectory

from coverage import Coverage

from tests.zab_raft.core.explore.transitions import Transitions
from znoded.zab_raft import core

CORE = Path(core.__file__).parent
#: By file, the pairs of lines between which execution went.
Arcs = dict[str, list[tuple[int, int]]]


def arcs_of(transitions: Transitions) -> Arcs:
    """Run each step of a finished search again, and return its arcs. Tracing the search itself would be too slow."""
    coverage = _coverage()
    with coverage.collect():
        for member, commands, packet in transitions.steps:
            member.run(commands, packet)
    data = coverage.get_data()
    return {file: data.arcs(file) for file in data.measured_files()}


def unrun_branches(measured: Iterable[Arcs]) -> tuple[int, int, list[str]]:
    """Return how many branches the core has, how many ran, and a line for each function or branch that never did."""
    coverage = _coverage()
    for arcs in measured:
        coverage.get_data().add_arcs(arcs)
    with TemporaryDirectory() as directory:
        path = Path(directory, "report.json")
        coverage.json_report([str(file) for file in sorted(CORE.glob("*.py"))], outfile=str(path))
        report = json.loads(path.read_text())
    lines = []
    for file, details in report["files"].items():
        for name, function in details["functions"].items():
            if name and function["missing_lines"] and not function["executed_lines"]:
                lines.append(f"{Path(file).name}: {name} is never called")
            elif name:
                lines += [_describe(file, name, *branch) for branch in function["missing_branches"]]
    return report["totals"]["num_branches"], report["totals"]["covered_branches"], lines


def _describe(file: str, function: str, line: int, target: int) -> str:
    code = "its end" if target < 0 else f"`{linecache.getline(file, target).strip()[:60]}`"
    return f"{Path(file).name}:{line}: {function} never goes on to {code}"


def _coverage() -> Coverage:
    return Coverage(data_file=None, branch=True, include=[str(CORE / "*")], config_file=False)
