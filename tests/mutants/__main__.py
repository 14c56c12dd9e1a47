"""The guards, one by one: each is taken out of a copy of the code, and the tests have to fail.

    python -m tests.mutants                          all of them
    python -m tests.mutants NAME ..                  some
    python -m tests.mutants --simulate 300 [NAME ..] those of the core by its simulator alone, with so many seeds

A mutant that lives shows a hole in the tests. Not every one can be found by the simulator.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from queue import SimpleQueue

from tests.mutants.mutant import Mutant
from tests.mutants.targets import CORE, ROOT, TARGETS, Target

#: A mutant may make a test loop, which then fails by its own timeout. A run that is merely slow kills nothing.
PYTEST = ["pytest", "-x", "-q", "-p", "no:cacheprovider", "--timeout=180"]
RUN_TIMEOUT_S = 3600


def main() -> None:
    parser = argparse.ArgumentParser(description="Take out each guard: the tests have to notice.")
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--simulate", metavar="SEEDS", help="those of the core, by its simulator alone")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="so many mutants at a time")
    arguments = parser.parse_args()
    simulate = ["tests.zab_raft.core.simulation", "--stop", "--seeds", "0", arguments.simulate]
    tried = living = 0
    with ExitStack() as stack:
        copies: SimpleQueue[Path] = SimpleQueue()
        for _ in range(arguments.jobs):
            copies.put(copy_code(Path(stack.enter_context(tempfile.TemporaryDirectory()))))
        pool = ThreadPoolExecutor(arguments.jobs)
        stack.callback(pool.shutdown, cancel_futures=True)
        for target in [CORE] if arguments.simulate else TARGETS:
            chosen = [mutant for mutant in target.mutants if not arguments.names or mutant.name in arguments.names]
            if not chosen:
                continue
            module = simulate if arguments.simulate else [*PYTEST, *target.tests]
            with borrowed(copies) as copy:
                if failed := failure(copy, module):
                    sys.exit(f"{failed} fails with all guards in place, and so would seem to kill any mutant")
            for mutant, killer in zip(
                chosen, pool.map(partial(killer_of, copies, target, module), chosen), strict=True
            ):
                tried += 1
                living += not killer
                print(f"killed    {mutant.name} by {killer}" if killer else f"LIVES     {mutant.name}", flush=True)
    print(f"{living} of {tried} live")
    sys.exit(bool(living or not tried))


def copy_code(copy: Path) -> Path:
    for package in ("znoded", "tests"):
        shutil.copytree(ROOT / package, copy / package, ignore=shutil.ignore_patterns("__pycache__", "interop"))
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


def killer_of(copies: SimpleQueue[Path], target: Target, module: list[str], mutant: Mutant) -> str:
    """What fails when the module is run on the mutant; empty if nothing does."""
    with borrowed(copies) as copy:
        path = copy / target.folder / mutant.file
        source = path.read_text()
        rewrite(path, mutant.made_of(source))
        try:
            return failure(copy, module)
        finally:
            rewrite(path, source)


def rewrite(path: Path, source: str) -> None:
    """Python would take the old bytecode of a file that has the same size and was written in the same second."""
    path.write_text(source)
    for compiled in path.parent.glob(f"__pycache__/{path.stem}.*"):
        compiled.unlink()


def failure(copy: Path, module: list[str]) -> str:
    """What fails first when the module is run on this copy of the code; empty if nothing does."""
    environment = {**os.environ, "PYTHONPATH": str(copy), "PYTHONDONTWRITEBYTECODE": ""}
    command = [sys.executable, "-m", *module]
    ran = subprocess.run(
        command, cwd=copy, env=environment, capture_output=True, text=True, timeout=RUN_TIMEOUT_S, check=False
    )
    if ran.returncode not in (0, 1):
        raise RuntimeError(f"{module[0]} says {ran.stdout[-2000:]}")
    if not ran.returncode:
        return ""
    failed = [line for line in ran.stdout.splitlines() if line.startswith(("FAILED", "ERROR", "Violation"))]
    killer = failed[0].split(" - ")[0].removeprefix("FAILED ") if failed else module[0]
    return f"the timeout of {killer}" if re.search(r"Failed: Timeout|\+ Timeout \+", ran.stdout) else killer


if __name__ == "__main__":
    main()
