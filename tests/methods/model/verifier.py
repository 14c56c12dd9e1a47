"""One search of a model by spin: generate the verifier, compile it, run it within limits, and read its report."""

from __future__ import annotations

import re
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

MODELS = sorted(Path(__file__).parent.glob("*.pml"))
MEMORY_MB = 1000
DEPTH = 10_000
TIMEOUT_S = 600
#: The verifier exits with 0 and reports no errors after any of these.
TRUNCATED = ("max search depth too small", "Search not completed", "out of memory", "-DMEMLIM bound")


class SearchFailed(Exception):
    """The search has no result: a tool failed, or a limit cut it short."""


class Result(NamedTuple):
    """`violated` is the invariant that failed, and `trace` the steps to it; both are empty after a complete search."""

    violated: str
    states: int
    reached: frozenset[str]
    trace: str = ""


def landmarks() -> set[str]:
    """The actions and states that the models mark with REACHED."""
    return set(re.findall(r"(?<!#define )REACHED\((\w+)\)", "".join(map(Path.read_text, MODELS))))


def search(model: str, defines: str, *, optimise: bool = False) -> Result:
    """Search a model, such as "voters", with these macros, such as "N=5 NO_FLOOR". Raises SearchFailed."""
    with tempfile.TemporaryDirectory() as directory:
        for path in MODELS:
            shutil.copy(path, directory)
        _run(directory, "spin", *(f"-D{define}" for define in defines.split()), "-a", f"{model}.pml")
        options = "-O1" if optimise else "-O0", "-DSAFETY", "-DNOREDUCE", f"-DMEMLIM={MEMORY_MB}"
        _run(directory, "gcc", "-w", *options, "-o", "pan", "pan.c")
        result = read_report(_run(directory, "./pan", f"-m{DEPTH}", "-w22", "-n"))
        if not result.violated:
            return result
        replay = _run(directory, "./pan", "-r", "-S")
        return result._replace(trace="\n".join(re.findall(r"^\w+ m=.*", replay, re.MULTILINE)))


def read_report(report: str) -> Result:
    """Raises SearchFailed unless an invariant was violated or every state was visited."""
    states = re.search(r"(\d+) states, stored", report)
    violation = re.search(r"assertion violated (\w+) \(at depth", report)
    is_complete = "errors: 0\n" in report and not any(sign in report for sign in TRUNCATED)
    if states is None or not (violation or is_complete):
        raise SearchFailed(f"the search is incomplete:\n{report}")
    reached = frozenset(re.findall(r"^reached (\w+)$", report, re.MULTILINE))
    return Result(violation[1] if violation else "", int(states[1]), reached)


def _run(directory: str, *command: str) -> str:
    try:
        done = subprocess.run(
            ["nice", "-n", "19", *command], cwd=directory, capture_output=True, text=True, timeout=TIMEOUT_S
        )
    except subprocess.TimeoutExpired:
        raise SearchFailed(f"{command[0]} did not finish in {TIMEOUT_S} s") from None
    if done.returncode:
        raise SearchFailed(f"{command[0]} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout
