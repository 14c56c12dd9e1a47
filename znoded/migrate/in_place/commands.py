"""Runs the operator's --restart-command and --stop-command, and checks their effect on ZooKeeper."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable
from dataclasses import replace
from typing import BinaryIO

from znoded.config.zoo_cfg import NO_JVM
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.interface import POLL_S, Options, Progress
from znoded.migrate.in_place.old_files import OldFiles
from znoded.migrate.in_place.old_process import find_jvm
from znoded.migrate.in_place.plan import Plan
from znoded.migrate.in_place.processes import Process
from znoded.migrate.in_place.steps import Listens
from znoded.migrate.in_place.work_dir import Mark, WorkDir

#: The pause before the commands are tested, so that clients reconnect after the restart and ZooKeeper syncs its log.
RECONNECT_S = 2.0
#: How long ZooKeeper must stay down when --stop-command is tested. The short time applies with fewer than three voters,
#: because clients are then blocked during the test.
DOWN_S, SHORT_DOWN_S = 6.0, 3.0


class Commands:
    """Runs the operator's commands that stop and restart ZooKeeper, one at a time. Raises MigrationError or OSError."""

    def __init__(
        self, plan: Plan, work_dir: WorkDir, options: Options, progress: Progress, listens: Callable[[], Listens]
    ) -> None:
        self._plan, self._work_dir, self._options, self._progress = plan, work_dir, options, progress
        self._files, self._listens = OldFiles(plan, work_dir), listens
        self._proof = os.fsencode(f"{options.stop_command}\0{options.restart_command}")
        #: The names of the command options that this run has not executed yet.
        self.unused = ["--restart-command", "--stop-command"]

    @property
    def is_proven(self) -> bool:
        """Whether the operator's current commands have been seen to stop and restart ZooKeeper, now or earlier."""
        return self._work_dir.note_of(Mark.AGREED) == self._proof

    def prove(self) -> None:
        """Test the operator's commands: stop ZooKeeper, check that it stays down, and restart it.

        Call this when ZooKeeper has no clients. The cutover depends on the stop, and an undo on the restart.
        """
        time.sleep(RECONNECT_S)
        try:
            self._stop(may_fail=False)
            watch = replace(self._options, timeout_s=DOWN_S if self._plan.voters >= 3 else SHORT_DOWN_S)
            if watch.wait_until(self._is_running):
                raise MigrationError("ZooKeeper was started again after --stop-command")
        except MigrationError as error:
            raise MigrationError(
                f"{error}\n--stop-command has to stop ZooKeeper at its supervisor, for example: systemctl disable "
                "zookeeper && systemctl stop zookeeper\nIf yours has disabled ZooKeeper's unit, enable that again: "
                "clients need ZooKeeper until the cutover."
            ) from error
        self.restart(is_edited=True)
        self._work_dir.record(Mark.AGREED, self._proof)

    def restart(self, is_edited: bool) -> None:
        """Restart ZooKeeper and wait for its client port, which the migration has moved to loopback if `is_edited`."""
        wanted = Listens.PRIVATE if is_edited else Listens.PUBLIC
        output = self._run("--restart-command", self._options.restart_command)
        if not self._options.wait_until(lambda: self._listens() is wanted):
            port = f"port {self._plan.ports.private}" if is_edited else "its client port"
            if is_edited and not self._files.is_edited:
                output = f". Its configuration was replaced meanwhile: stop what does that{output}"
            raise MigrationError(
                f"ZooKeeper does not listen at {port} {self._options.after_timeout} of --restart-command, which has to "
                f"start it from {self._plan.zoo_cfg}, whether it runs or is stopped; see ZooKeeper's log{output}"
            )

    def retire(self) -> None:
        """Stop ZooKeeper and keep it from starting again.

        The stop command runs even if ZooKeeper's port is closed, since it may be starting. The command may then fail.
        """
        self._files.fence()
        self._stop(may_fail=self._listens() is Listens.NOWHERE)
        self._files.disable()

    def _stop(self, may_fail: bool) -> None:
        output = self._run("--stop-command", self._options.stop_command, may_fail)
        if not self._options.wait_until(lambda: not self._is_running()):
            raise MigrationError(f"ZooKeeper still runs {self._options.after_timeout} of --stop-command{output}")

    def _is_running(self) -> bool:
        """Return whether ZooKeeper has a running process or an open client port.

        The process appears long before the port opens, but only the port is visible from inside a container.
        """
        return find_jvm(self._plan.zoo_cfg) is not NO_JVM or self._listens() is not Listens.NOWHERE

    def _run(self, option: str, command: str, may_fail: bool = False) -> str:
        """Run the shell `command` that was given with the flag `option`, and return the tail of its output."""
        self.unused = [each for each in self.unused if each != option]
        with self.lock() as lock:
            process = Process.of_command(command, self._work_dir.path / "commands.log", self._plan.config_path, lock)
        if not self._options.wait_until(lambda: process.status() is not None):
            process.end(signal.SIGKILL)
            raise MigrationError(
                f"{option} was killed, because it had not returned {self._options.after_timeout}; it must not stay in "
                f"the foreground or ask for a password{process.output()}"
            )
        if process.status() and not may_fail:
            raise MigrationError(f"{option} failed with status {process.status()}{process.output()}")
        return process.output()

    def lock(self) -> BinaryIO:
        """Wait for any stop or restart command to end, even an earlier process's. Return the file holding the lock."""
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
