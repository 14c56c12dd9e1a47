"""Starts and inspects a migration's subprocesses: the operator's commands, and a member that has no supervisor."""

from __future__ import annotations

import os
import pwd
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any, BinaryIO

from znoded.common.input_files import MAX_TEXT_BYTES, read_bytes
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place import log_writer
from znoded.migrate.in_place.work_dir import open_to_append

CONFIG_VARIABLE = "ZNODED_MEMBER_CONFIG"
SHELL = "/bin/sh"
TAIL_BYTES = 2000
LAST_LINES_S = 5.0
#: A wrapper whose shell holds the lock file as its standard input. Daemons that the command starts do not inherit it.
_LOCKED = f'{SHELL} -c "$0" </dev/null; exit $?'


def check_syntax(option: str, command: str) -> None:
    """Raise MigrationError if `command` is empty or not valid shell syntax."""
    done = subprocess.run([SHELL, "-n", "-c", command], capture_output=True, text=True, errors="replace", check=False)
    if done.returncode or not command.strip():
        raise MigrationError(f"{option} is not a shell command: {done.stderr.strip() or 'it is empty'}")


def _as_user(user: int, group: int) -> dict[str, Any]:
    """Return `Popen` options by which root runs a child as `user`, with all its groups: key stores may need them."""
    if os.geteuid() != 0 or user == 0:
        return {}
    try:
        groups = os.getgrouplist(pwd.getpwuid(user).pw_name, group)
    except KeyError:  # a uid without a passwd entry, as in containers
        groups = [group]
    return {"user": user, "group": group, "extra_groups": groups}


def may_enter(directory: Path, owner: tuple[int, int]) -> bool:
    """Return whether a member that runs as `owner` (uid, gid) has permission to enter the directory."""
    test = [SHELL, "-c", 'cd "$0"', str(directory)]
    return not subprocess.run(test, capture_output=True, check=False, **_as_user(*owner)).returncode


def member_pid(data_dir: str, config_path: str) -> int | None:
    """Return the pid of the member on `data_dir`, or None if none is visible. The lock file's pid may be stale."""
    with suppress(OSError, ValueError):
        pid = int(read_bytes(lock := os.path.join(data_dir, "lock"), MAX_TEXT_BYTES))
        arguments, name = arguments_of(pid), os.path.basename(config_path)
        is_member = "serve" in arguments and any(each.endswith(name) for each in arguments)
        if is_member and os.stat(lock).st_uid in (0, os.stat(f"/proc/{pid}").st_uid):  # root will signal this pid
            return pid
    return None


def arguments_of(pid: int) -> list[str]:
    """Return the command line of a process, or an empty list if it has exited."""
    with suppress(OSError):
        return os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).split("\0")[:-1]
    return []


def ends_with_terminal(pid: int) -> bool:
    """Return whether the process `pid` has a controlling terminal, and so is killed when that closes."""
    with suppress(OSError):
        after_name = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2]
        _state, _parent, _group, _session, terminal, *_ = after_name.split()
        return int(terminal) != 0
    return False


class Process:
    """A subprocess in its own session, so that neither Ctrl-C nor a closed terminal kills it or its daemons."""

    def __init__(
        self,
        arguments: list[str],
        log_path: Path,
        config_path: str,
        stdin: BinaryIO | None,
        log_writer: subprocess.Popen[bytes] | None = None,
        **options: Any,
    ) -> None:
        """Start the process, with its output going to `log_path`, via `log_writer` if set. `options` go to `Popen`."""
        self._log_path, self._log_writer = log_path, log_writer
        with open_to_append(log_path) as log:
            self._log_offset = log.tell()
            self._process = subprocess.Popen(
                arguments,
                stdin=stdin or subprocess.DEVNULL,
                stdout=log_writer.stdin if log_writer else log,
                stderr=subprocess.STDOUT,
                env={**os.environ, CONFIG_VARIABLE: config_path},
                start_new_session=True,
                **options,
            )
        self.pid = self._process.pid

    @classmethod
    def of_command(cls, command: str, log_path: Path, config_path: str, lock: BinaryIO | None = None) -> Process:
        """Start a shell command. It holds `lock` until it exits, even if the calling process is killed."""
        return cls([SHELL, "-c", _LOCKED, command], log_path, config_path, lock)

    @classmethod
    def of_member(cls, log_path: Path, config_path: str, owner: tuple[int, int], lock: BinaryIO) -> Process:
        """Start a member, as `owner` if we are root. It outlives the caller, and holds `lock` until it exits."""
        writer = subprocess.Popen(
            [sys.executable, "-I", log_writer.__file__, log_path],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        assert writer.stdin is not None
        with writer.stdin:
            arguments = [sys.executable, "-m", "znoded", "serve", "--config", config_path]
            return cls(arguments, log_path, config_path, lock, writer, **_as_user(*owner))

    def status(self) -> int | None:
        """Return the exit status, or None while the process is running."""
        return self._process.poll()

    def end(self, number: signal.Signals) -> None:
        """Send a signal to the whole process group, and wait for the process to exit."""
        if self.status() is None:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(self._process.pid, number)
            self._process.wait()

    def output(self) -> str:
        """Return the tail of the process's output, indented for an error message."""
        if self._log_writer and self.status() is not None:
            with suppress(subprocess.TimeoutExpired):
                self._log_writer.wait(LAST_LINES_S)
        with suppress(OSError), self._log_path.open("rb") as log:
            log.seek(max(self._log_offset, self._log_path.stat().st_size - TAIL_BYTES))
            lines = log.read(TAIL_BYTES).decode(errors="replace").splitlines()
            return "".join(f"\n  {''.join(filter(str.isprintable, line))}" for line in lines)
        return ""
