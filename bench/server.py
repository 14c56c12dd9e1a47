"""A server to measure: a `znoded.testing` process with any command line, and its memory and CPU time."""

from __future__ import annotations

import contextlib
import re
import time
from pathlib import Path
from typing import NamedTuple, NoReturn

from znoded.common.word_client import send_word
from znoded.testing.ports import HOST
from znoded.testing.process import Process

REPOSITORY = Path(__file__).resolve().parent.parent
LOOPBACK = HOST
LOG_LINES_SHOWN = 20


class ServerError(Exception):
    """A server cannot be started; the message says why, names its log and shows the end of it."""


class Tls(NamedTuple):
    """Mutual TLS on a second client port, and between members. All show the key and certificate in `key_store`."""

    port: int
    key_store: Path
    ca: Path


class Server(Process):
    """What ZooKeeper and znoded have in common; a subclass says how its process is started.

    What an earlier run left in `directory` is kept.
    """

    name: str
    #: The files of its checkpoints, as a glob pattern below `directory`.
    checkpoint_pattern: str
    #: Its clients can ask for reads that a member answers without asking the others, where it would ask them.
    knows_serializable = False

    def __init__(self, directory: Path, port: int, admin_port: int | None = None) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        super().__init__(directory.resolve(), port=port, admin_port=admin_port)
        self.tls: Tls | None = None
        #: RLIMIT_DATA of the process; 0: none.
        self.memory_limit_bytes = 0
        #: More variables for the process.
        self.environment: dict[str, str] = {}

    def prepare(self) -> list[str]:
        """Write the files that the process needs, and return its command."""
        raise NotImplementedError

    def _command(self) -> list[str]:
        limit = ["sh", "-c", f'ulimit -d {self.memory_limit_bytes // 1024} && exec "$@"', "sh"]
        return [*(limit if self.memory_limit_bytes else []), *self.prepare()]

    def _environment(self) -> dict[str, str]:
        return super()._environment() | {"PYTHONPATH": str(REPOSITORY)} | self.environment

    def serves(self) -> bool:
        """By `srvr`, so that both products are timed to the same point."""
        return bool(self.mode())

    def _fail(self, reason: str) -> NoReturn:
        self.kill()
        raise ServerError(f"{self.name} {reason}, see {self.log_end()}")

    @property
    def ports(self) -> list[int]:
        """Where clients reach it."""
        return [self.tls.port if self.tls else self.port]

    def metric(self, word: bytes, name: str) -> str | None:
        """The value of `name` in its answer to a four-letter word."""
        found = re.search(rf"^{name}\s(.*)$", four_letter_word(self.port, word).decode(), re.MULTILINE)
        return found[1] if found else None

    def anonymous_bytes(self) -> int:
        """The process's anonymous resident memory (RssAnon of proc(5)): what it holds beyond its files."""
        return self.memory_bytes("RssAnon")

    def memory_bytes(self, field: str) -> int:
        """A field of the process's status in proc(5), such as VmHWM."""
        status = Path(f"/proc/{self.pid}/status").read_text()
        found = re.search(rf"^{field}:\s+(\d+) kB$", status, re.MULTILINE)
        if found is None:
            raise ServerError(f"/proc/{self.pid}/status has no {field}: Linux 4.5 or later is needed to weigh a server")
        return int(found[1]) * 1024

    def child_pids(self) -> list[int]:
        """The processes that its main thread has started."""
        return [int(pid) for pid in Path(f"/proc/{self.pid}/task/{self.pid}/children").read_text().split()]

    def newest_checkpoint_ns(self) -> int:
        """When a file of its checkpoints was last written to; 0 when there is none."""
        return max((path.stat().st_mtime_ns for path in self.directory.glob(self.checkpoint_pattern)), default=0)

    def log_end(self) -> str:
        """The name of its log, and the last lines."""
        lines = self.log().splitlines()[-LOG_LINES_SHOWN:]
        return "\n".join([f"{self.log_path}:", *lines])


def cpu_seconds(pid: int) -> float:
    """Of all threads, by the clock that clock_getcpuclockid(3) names on Linux; /proc counts only in 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)


def four_letter_word(port: int, word: bytes, timeout_s: float = 2.0) -> bytes:
    """What the server on a loopback port answers to a four-letter word; b"" while nothing answers there."""
    with contextlib.suppress(OSError):
        return send_word((LOOPBACK, port), word, timeout_s).encode()
    return b""
