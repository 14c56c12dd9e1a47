"""Detects checkpoint corruption that crashes the reader: LMDB trusts its pages, so a bad one can kill the process.

A marker file exists while startup reads the checkpoint. If the next startup finds the marker, a child process reads the
checkpoint first. Commands that read a stopped member's directory always use the child process.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

from znoded.zab_raft.errors import CheckpointDamaged, StorageError
from znoded.zab_raft.storage.checkpoint import DATA_FILE, Checkpoint

MARKER = "loading"
_CRASHES = (signal.SIGSEGV, signal.SIGBUS, signal.SIGABRT, signal.SIGFPE, signal.SIGILL)


@contextmanager
def watching_for_a_crash(state_path: str) -> Iterator[None]:
    """Guard a block that loads the checkpoint: if the last attempt crashed, first try reading in a child process."""
    marker = os.path.join(state_path, MARKER)
    if os.path.exists(marker):
        probe(state_path)
    with suppress(OSError), open(marker, "wb"):  # a full disk must not prevent the start
        pass
    try:
        yield
    finally:
        with suppress(OSError):
            os.remove(marker)


def probe(state_path: str) -> None:
    """Read the checkpoint in a child process, and raise `CheckpointDamaged` if it crashes. No writer may be active."""
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    child = subprocess.run(
        [sys.executable, "-m", __name__, state_path], env=environment, capture_output=True, check=False
    )
    if -child.returncode in _CRASHES:
        name = signal.Signals(-child.returncode).name
        raise CheckpointDamaged(f"{os.path.join(state_path, DATA_FILE)} is damaged, reading it ends in {name}")


if __name__ == "__main__":
    with suppress(StorageError), closing(Checkpoint(sys.argv[1])) as store:  # the parent will hit such errors too
        store.source().close()
