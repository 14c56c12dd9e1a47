"""Keeps two installers, or two roll-outs, from changing a machine at the same time.

A roll-out takes a lease, called a claim, on each machine, and every step checks and renews it. A killed roll-out stops
renewing, so the next roll-out takes its claims over. If the first roll-out was only slow, its next step fails.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryFile

from znoded.deploy.installer.facts import Claim, InstallError
from znoded.deploy.installer.system import Paths, read_lines

#: A roll-out that has taken no step on any machine for this long is presumed dead.
CLAIM_TIMEOUT_S = 60
WAIT_S = CLAIM_TIMEOUT_S + 1
LEFTOVER_AGE_S = 24 * 3600
_RELEASED = "released"


class Claims:
    """Reserves this machine for one roll-out (a cluster-wide install). `run` is its id, or "" for a manual install."""

    def __init__(self, paths: Paths, run: str) -> None:
        self._stage, self._run = paths.stage, run
        self._file = Path(f"{paths.stage}.claim")
        self._locked_directory = paths.unit.parent  # exists before the first installation and after a removal

    def wait(self) -> Claim:
        """Wait up to WAIT_S for other installs to end. Return who last reserved the machine, and whether it is busy."""
        deadline_s = time.monotonic() + WAIT_S
        while (self._holder() not in ("", self._run) or self._is_installing()) and time.monotonic() < deadline_s:
            time.sleep(0.5)
        self._renew()
        return self._claim()

    def peek(self, waited_s: float) -> Claim:
        """Like `wait`, but return once the claim has expired. `waited_s` of WAIT_S were spent on other machines.

        Raises OSError if no claim could be written, as on a full disk, so that the roll-out does without this machine.
        """
        with TemporaryFile(dir=self._file.parent) as trial:
            trial.write(b"\n")
        deadline_s = time.monotonic() + WAIT_S - waited_s
        self._renew()
        while (claim := self._claim()).is_busy_for(self._run) and time.monotonic() < deadline_s:
            time.sleep(0.5)
        return claim

    def take(self, seen: str) -> None:
        """Reserve the machine for this roll-out, and delete the temporary files of killed roll-outs.

        `seen` is the id of the previous roll-out, as `wait` returned it. Raises InstallError if another roll-out has
        reserved the machine since, or that one has come back.
        """
        with self._exclusive():
            if self._last_run() != self._run and (self._last_run() != seen or self._is_recent()):
                raise InstallError("Another roll-out has claimed this machine. Run this again when it has ended.")
            killed = self._holder()
            self._file.write_text(f"{self._run}\n")
            for path in self._stage.parent.glob(f"{self._stage.name}.*.*"):
                owner = path.name.split(".")[1]
                with suppress(FileNotFoundError):
                    if owner != self._run and (owner == killed or time.time() - path.stat().st_mtime > LEFTOVER_AGE_S):
                        shutil.rmtree(path, ignore_errors=True)

    def release(self) -> None:
        if self._holder() == self._run:
            self._file.write_text(f"{self._run}\n{_RELEASED}\n")

    @contextmanager
    def step(self) -> Iterator[None]:
        """Lock out other installers for the block. Raises InstallError if another roll-out has taken the machine."""
        with self._exclusive():
            if self._run and self._holder() != self._run:
                raise InstallError("Another roll-out has taken this machine over. Run this again when it has ended.")
            try:
                yield
            finally:
                self._renew()

    def _claim(self) -> Claim:
        return Claim(self._last_run(), self._is_recent() or self._is_installing())

    def _is_recent(self) -> bool:
        return bool(self._holder()) and abs(time.time() - self._file.stat().st_mtime) < CLAIM_TIMEOUT_S

    def _last_run(self) -> str:
        return "".join(read_lines(self._file)[:1])

    def _holder(self) -> str:
        return "" if _RELEASED in read_lines(self._file) else self._last_run()

    def _renew(self) -> None:
        if self._run and self._holder() == self._run:
            self._file.touch()

    def _is_installing(self) -> bool:
        with suppress(BlockingIOError), self._lock(fcntl.LOCK_SH | fcntl.LOCK_NB):
            return False
        return True

    @contextmanager
    def _exclusive(self) -> Iterator[None]:
        if self._is_installing():
            print("Waiting for another install.sh on this machine.", file=sys.stderr)
        with self._lock(fcntl.LOCK_EX):
            yield

    @contextmanager
    def _lock(self, operation: int) -> Iterator[None]:
        descriptor = os.open(self._locked_directory, os.O_RDONLY)
        try:
            fcntl.flock(descriptor, operation)
            yield
        finally:
            os.close(descriptor)
