"""Runs the operator's --restart-command and --stop-command."""

from __future__ import annotations

import signal
import time
from typing import BinaryIO

from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.interface import POLL_S, Options, Progress
from znoded.migrate.in_place.processes import Process
from znoded.migrate.in_place.work_dir import WorkDir


class Commands:
    """Runs one of ZooKeeper's commands at a time, also across runs. Its methods raise MigrationError or OSError."""

    def __init__(self, config_path: str, work_dir: WorkDir, options: Options, progress: Progress) -> None:
        self._config_path, self._work_dir, self._options, self._progress = config_path, work_dir, options, progress
        #: The options whose commands this run has not needed.
        self.unused = ["--restart-command", "--stop-command"]

    def run(self, option: str, command: str, may_fail: bool = False) -> str:
        """Returns the end of its output."""
        self.unused = [each for each in self.unused if each != option]
        with self.lock() as lock:
            process = Process.of_command(command, self._work_dir.path / "commands.log", self._config_path, lock)
        if not self._options.until(lambda: process.status() is not None):
            process.end(signal.SIGKILL)
            raise MigrationError(
                f"{option} was killed, because it had not returned {self._options.after_timeout}; it must not stay in "
                f"the foreground or ask for a password{process.output()}"
            )
        if process.status() and not may_fail:
            raise MigrationError(f"{option} failed with status {process.status()}{process.output()}")
        return process.output()

    def lock(self) -> BinaryIO:
        deadline_s = time.monotonic() + self._options.timeout_s
        while (lock := self._work_dir.lock("command")) is None:
            if time.monotonic() > deadline_s:
                raise MigrationError(
                    f"a command that an earlier run started has not returned {self._options.after_timeout}; end the "
                    f"process that has {self._work_dir.path}/command.lock open"
                )
            self._progress.show("waiting for a command that an earlier run started")
            time.sleep(POLL_S)
        return lock
