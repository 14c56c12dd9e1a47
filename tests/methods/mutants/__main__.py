"""The guards, one by one: each is taken out of a copy of the code, and the tests have to fail.

    python -m tests.methods.mutants                          all of them
    python -m tests.methods.mutants NAME ..                  some
    python -m tests.methods.mutants --simulate 300 [NAME ..] the core's, by so many seeds of its simulator alone

The test in killers.toml is tried first. If another one kills the mutant, it is recorded there.
A mutant that lives shows a hole in the tests. Not every one can be found by the simulator.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from queue import SimpleQueue

import pytest

from tests.layout import ROOT
from tests.methods.mutants.forked import run_module
from tests.methods.mutants.killers import read_killers, write_killers
from tests.methods.mutants.mutant import Mutant, Target
from tests.methods.mutants.raft.core import CORE
from tests.methods.mutants.targets import TARGETS
from tests.support.tiers.table import TEST

#: A mutant may make a test loop until its timeout. Without the mutant, it has to pass in that time.
PYTEST = ["pytest", "-x", "-q", "--tb=line", "--assert=plain", "-p", "no:cacheprovider", "--timeout=180"]
#: What the tests read.
COPIED = ("bench", "conf", "docs", "examples", "tests", "twisted", "znoded")


def main() -> None:
    parser = argparse.ArgumentParser(description="Take out each guard: the tests have to notice.")
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--simulate", metavar="SEEDS", help="those of the core, by its simulator alone")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="so many mutants at a time")
    arguments = parser.parse_args()
    simulate = arguments.simulate and ["tests.zab_raft.core.simulation", "--stop", "--seeds", "0", arguments.simulate]
    mutants = {each.name: (target, each) for target in ([CORE] if simulate else TARGETS) for each in target.mutants}
    if unknown := set(arguments.names) - mutants.keys():
        parser.error(f"no such mutant: {', '.join(sorted(unknown))}")
    names, recorded, killers = list(dict.fromkeys(arguments.names or mutants)), read_killers(), {}
    with ExitStack() as stack:
        copies: SimpleQueue[Path] = SimpleQueue()
        for _ in range(arguments.jobs):
            copies.put(copy_code(Path(stack.enter_context(tempfile.TemporaryDirectory()))))
        pool = ThreadPoolExecutor(arguments.jobs)
        stack.callback(pool.shutdown, cancel_futures=True)

        def kill(name: str) -> str:
            target, mutant = mutants[name]
            return killer_of(copies, target, mutant, [simulate] if simulate else attempts(target, recorded.get(name)))

        for name, killer in zip(names, pool.map(kill, names), strict=True):
            print(f"killed    {name} by {killer}" if killer else f"LIVES     {name}", flush=True)
            if killer:
                killers[name] = killer
        unmutated = simulate or [*PYTEST, f"--numprocesses={arguments.jobs}", *sorted(set(killers.values()))]
        if killers and (failed := failure(copies.get(), unmutated)):
            sys.exit(f"{failed} fails with all guards in place, and so would seem to kill any mutant")
    if not simulate:
        write_killers({name: killer for name, killer in (recorded | killers).items() if name in mutants})
    print(f"{len(names) - len(killers)} of {len(names)} live")
    sys.exit(len(killers) < len(names))


def attempts(target: Target, recorded: str | None) -> list[list[str]]:
    """Return the runs that may kill a mutant: its recorded killer, its tests in `make test`, and all its tests."""
    searches = [[*PYTEST, f"--tier={TEST}", *target.tests], [*PYTEST, *target.tests]]
    return [[*PYTEST, recorded], *searches] if recorded else searches


def copy_code(copy: Path) -> Path:
    for folder in COPIED:
        shutil.copytree(ROOT / folder, copy / folder, ignore=shutil.ignore_patterns("__pycache__", "node_modules"))
    shutil.copy(ROOT / "pyproject.toml", copy)
    return copy


@contextmanager
def borrowed(copies: SimpleQueue[Path]) -> Iterator[Path]:
    """A copy of the code that no other thread uses."""
    copy = copies.get()
    try:
        yield copy
    finally:
        copies.put(copy)


def killer_of(copies: SimpleQueue[Path], target: Target, mutant: Mutant, modules: list[list[str]]) -> str:
    """What fails first when the modules are run in turn on the mutant; empty if nothing does."""
    with borrowed(copies) as copy:
        path = copy / target.folder / mutant.file
        source = path.read_text()
        rewrite(path, mutant.made_of(source))
        try:
            for module in modules:
                killer = failure(copy, module)
                is_new = module[0] == "pytest" and killer != module[-1]
                if killer and (not is_new or failure(copy, [*PYTEST, killer])):  # it has to fail by itself too
                    return killer
            return ""
        finally:
            rewrite(path, source)


def rewrite(path: Path, source: str) -> None:
    """Python would take the old bytecode of a file that has the same size and was written in the same second."""
    path.write_text(source)
    for compiled in path.parent.glob(f"__pycache__/{path.stem}.*"):
        compiled.unlink()


def failure(copy: Path, module: list[str]) -> str:
    """What fails first when the module is run on this copy of the code; empty if nothing does."""
    return failure_in(module, *run_module(copy, module))


def failure_in(module: list[str], status: int, output: str) -> str:
    """Name the failure in the output of a run. Raises RuntimeError if pytest failed but no test did."""
    is_renamed = status == pytest.ExitCode.USAGE_ERROR and "not found" in output
    if is_renamed or status in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
        return ""
    if found := re.search(r"^(?:(?:FAILED|ERROR) (?=\S+::)|(?=Violation))(.*?)(?: - |$)", output, re.MULTILINE):
        return found[1]
    if module[0] != "pytest" and status == 1:
        return "an exception"
    if "+ Timeout +" in output and "::" in module[-1]:
        return module[-1]  # a test that times out in a reactor ends its process, with no summary
    raise RuntimeError(f"{module[0]} says {output[-2000:]}")


if __name__ == "__main__":
    main()
