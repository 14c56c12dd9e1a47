"""The options of `znoded migrate run`, the operator's commands among them, and the waits for their effects."""

from __future__ import annotations

import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import BinaryIO

import click

from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.processes import Process
from znoded.migrate.in_place.work_dir import WorkDir

POLL_S = 0.25
#: A wait is reported again, with what the member knows about it, after this time.
REMINDER_S = 20.0


@dataclass(frozen=True, slots=True)
class Options:
    """Those of the command line that the plan does not keep."""

    restart_command: str
    stop_command: str
    start_command: str | None
    timeout_s: float
    waive: tuple[str, ...]
    is_confirmed: bool
    is_undo: bool

    @property
    def after_timeout(self) -> str:
        return f"within {self.timeout_s:g} s (--command-timeout)"

    def until(self, condition: Callable[[], object]) -> bool:
        """False if the timeout comes first."""
        deadline_s = time.monotonic() + self.timeout_s
        while not condition():
            if time.monotonic() > deadline_s:
                return False
            time.sleep(POLL_S / 2)
        return True


class Progress:
    """Prints each step once, and a long wait now and then."""

    def __init__(self) -> None:
        self._text, self._printed_s = "", 0.0

    def show(self, text: str, details: Callable[[], list[str]] = list) -> None:
        if text == self._text and time.monotonic() < self._printed_s + REMINDER_S:
            return
        lines = [f"{time.strftime('%X')} {text}", *(details() if text == self._text else ())]
        self._text, self._printed_s = text, time.monotonic()
        click.echo("\n  ".join(lines))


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
