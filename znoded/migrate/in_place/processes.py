"""The processes that a run starts: the operator's commands, and the member when no supervisor runs it."""

from __future__ import annotations

import ctypes
import os
import pwd
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any, BinaryIO

from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.work_dir import open_to_append

CONFIG_VARIABLE = "ZNODED_MEMBER_CONFIG"
SHELL = "/bin/sh"
TAIL_BYTES = 2000
_PR_SET_PDEATHSIG = 1
#: The outer shell holds the lock as its standard input while the command runs. A daemon does not inherit it.
_LOCKED = f'{SHELL} -c "$0" </dev/null; exit $?'


def check_syntax(option: str, command: str) -> None:
    """Raises MigrationError."""
    done = subprocess.run([SHELL, "-n", "-c", command], capture_output=True, text=True, errors="replace", check=False)
    if done.returncode or not command.strip():
        raise MigrationError(f"{option} is not a shell command: {done.stderr.strip() or 'it is empty'}")


def _as_user(user: int, group: int) -> dict[str, Any]:
    """Options for `Popen`. The user's other groups may be what lets it read the key stores."""
    if os.geteuid() != 0 or user == 0:
        return {}
    try:
        groups = os.getgrouplist(pwd.getpwuid(user).pw_name, group)
    except KeyError:  # a number without a name, as in containers
        groups = [group]
    return {"user": user, "group": group, "extra_groups": groups}


class Process:
    """It has a session of its own, so that neither Ctrl-C nor a lost terminal ends it or a daemon that it starts."""

    def __init__(
        self,
        arguments: list[str],
        log_path: Path,
        config_path: str,
        stdin: BinaryIO | None = None,
        **options: Any,
    ) -> None:
        """Output goes to a file: a daemon would keep a pipe open. `options` are for `Popen`."""
        self._log_path = log_path
        with open_to_append(log_path) as log:
            self._log_offset = log.tell()
            self._process = subprocess.Popen(
                arguments,
                stdin=stdin or subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={**os.environ, CONFIG_VARIABLE: config_path},
                start_new_session=True,
                **options,
            )

    @classmethod
    def of_command(cls, command: str, log_path: Path, config_path: str, lock: BinaryIO | None = None) -> Process:
        """`lock` stays locked until the command ends, even if this process is killed."""
        return cls([SHELL, "-c", _LOCKED, command], log_path, config_path, lock)

    @classmethod
    def of_member(cls, log_path: Path, config_path: str, owner: tuple[int, int]) -> Process:
        """Root starts it as `owner`. On Linux it is killed when this process is."""
        prctl = getattr(ctypes.CDLL(None), "prctl", None)
        arguments = [sys.executable, "-m", "znoded", "serve", "--config", config_path]
        # This runs after the change of user, which would clear the signal.
        before_exec = prctl and (lambda: prctl(_PR_SET_PDEATHSIG, signal.SIGKILL))
        return cls(arguments, log_path, config_path, preexec_fn=before_exec, **_as_user(*owner))

    def status(self) -> int | None:
        """None while it runs."""
        return self._process.poll()

    def end(self, number: signal.Signals) -> None:
        """Signal it and what it has started, and wait for it."""
        if self.status() is None:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(self._process.pid, number)
            self._process.wait()

    def output(self) -> str:
        """The end of what it wrote, for a message."""
        with suppress(OSError), self._log_path.open("rb") as log:
            log.seek(max(self._log_offset, self._log_path.stat().st_size - TAIL_BYTES))
            lines = log.read(TAIL_BYTES).decode(errors="replace").splitlines()
            return "".join(f"\n  {''.join(filter(str.isprintable, line))}" for line in lines)
        return ""
