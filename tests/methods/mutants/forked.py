"""Runs `python -m MODULE` on a copy of the code, in a fork that has the libraries imported already."""

from __future__ import annotations

import gc
import multiprocessing
import os
import runpy
import sys
import threading
from multiprocessing.connection import wait
from pathlib import Path

TIMEOUT_S = 3600
#: Their import takes longer than most killers. Nothing of znoded may be here, or its mutants would have no effect.
LIBRARIES = [
    "hypothesis.stateful", "kazoo.client", "psutil", "pytest", "pytest_cov.plugin", "pytest_twisted",
    "twisted.internet.endpoints", "twisted.internet.testing", "twisted.web.server", "xdist.plugin",
]  # fmt: skip
_CONTEXT = multiprocessing.get_context("forkserver")
_CONTEXT.set_forkserver_preload(LIBRARIES)
#: A start reads the exit statuses of all processes, and each can be read only once.
_REAPING = threading.Lock()


def run_module(copy: Path, arguments: list[str]) -> tuple[int, str]:
    """Run a module with its arguments, and return the exit status and the output."""
    output = copy / "output.txt"
    process = _CONTEXT.Process(target=_main, args=(copy, arguments, output))
    with _REAPING:
        process.start()
    if not wait([process.sentinel], TIMEOUT_S):
        process.kill()
        raise TimeoutError(f"{' '.join(arguments)} has not ended after {TIMEOUT_S} s")
    with _REAPING:
        process.join()
    return process.exitcode, output.read_text(errors="replace")


def _main(copy, arguments, output):
    gc.freeze()
    multiprocessing.set_start_method(None, force=True)  # the default again, for the tests
    with output.open("w") as file:
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)
    os.chdir(copy)
    os.environ.update(PYTHONPATH=str(copy), PYTHONDONTWRITEBYTECODE="")
    sys.path[0], sys.argv, sys.dont_write_bytecode = str(copy), arguments, False
    for name in [name for name in sys.modules if name.split(".")[0] in ("tests", "znoded")]:
        del sys.modules[name]
    runpy.run_module(arguments[0], run_name="__main__", alter_sys=True)
