"""The processes that a run starts: the operator's commands, and the member when no supervisor runs it."""

from __future__ import annotations

import os
import pwd
import signal
import subprocess
import sys
from contextlib import suppress
from itertools import pairwise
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


def may_enter(directory: Path, owner: tuple[int, int]) -> bool:
    """Whether a member that runs as `owner` reaches what is in the directory."""
    test = [SHELL, "-c", 'cd "$0"', str(directory)]
    return not subprocess.run(test, capture_output=True, check=False, **_as_user(*owner)).returncode


def member_pid(data_dir: str, config_path: str) -> int | None:
    """The process that has the data directory, if this one can see it. The directory's lock file outlasts it."""
    with suppress(OSError, ValueError):
        pid = int(read_bytes(lock := os.path.join(data_dir, "lock"), MAX_TEXT_BYTES))
        arguments, name = arguments_of(pid), os.path.basename(config_path)
        is_member = "serve" in arguments and any(each.endswith(name) for each in arguments)
        if is_member and os.stat(lock).st_uid in (0, os.stat(f"/proc/{pid}").st_uid):  # root signals what it names
            return pid
    return None


def arguments_of(pid: int) -> list[str]:
    """Empty if it has ended."""
    with suppress(OSError):
        return os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).split("\0")[:-1]
    return []


def ends_with_terminal(pid: int) -> bool:
    """It was started by hand in a terminal, or by a run of version 0.4, which takes its member with it."""
    with suppress(OSError):
        after_name = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2]
        _state, parent, _group, _session, terminal, *_ = after_name.split()
        return int(terminal) != 0 or ("migrate", "run") in pairwise(arguments_of(int(parent)))
    return False


class Process:
    """It has a session of its own, so that neither Ctrl-C nor a lost terminal ends it or a daemon that it starts."""

    def __init__(
        self,
        arguments: list[str],
        log_path: Path,
        config_path: str,
        stdin: BinaryIO | None,
        log_writer: subprocess.Popen[bytes] | None = None,
        **options: Any,
    ) -> None:
        """Output goes to the file, through `log_writer` if there is one. `options` are for `Popen`."""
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
        """`lock` stays locked until the command ends, even if this process is killed."""
        return cls([SHELL, "-c", _LOCKED, command], log_path, config_path, lock)

    @classmethod
    def of_member(cls, log_path: Path, config_path: str, owner: tuple[int, int], lock: BinaryIO) -> Process:
        """Root starts it as `owner`. It outlives this process, and `lock` stays locked until it ends."""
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
        if self._log_writer and self.status() is not None:
            with suppress(subprocess.TimeoutExpired):
                self._log_writer.wait(LAST_LINES_S)
        with suppress(OSError), self._log_path.open("rb") as log:
            log.seek(max(self._log_offset, self._log_path.stat().st_size - TAIL_BYTES))
            lines = log.read(TAIL_BYTES).decode(errors="replace").splitlines()
            return "".join(f"\n  {''.join(filter(str.isprintable, line))}" for line in lines)
        return ""
