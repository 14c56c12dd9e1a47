"""`twistd znoded` with any options of twistd, in a process that a prelude may have changed."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient

from tests.support.server_process import ROOT, TWISTD

TIMEOUT_S = 60.0
FOREGROUND = ("--nodaemon", "--pidfile=")
ENVIRONMENT = {"PYTHONPATH": str(ROOT), "PATH": os.environ["PATH"]}


def loopback(port: int) -> str:
    return f"tcp:{port}:interface=127.0.0.1"


def command(*arguments: str, prelude: str = "") -> list[str]:
    return [sys.executable, "-c", f"{prelude}\n{TWISTD}", *arguments]


@contextmanager
def running(argv: Sequence[str], folder: Path, output: Path, **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """The process, which is killed behind the block. Its output must have no traceback."""
    options = {"env": ENVIRONMENT, **options}
    with output.open("ab") as file, subprocess.Popen(argv, cwd=folder, stdout=file, stderr=file, **options) as process:
        try:
            yield process
        finally:
            process.kill()
            print(output.read_text())
    assert "Traceback" not in output.read_text()


@contextmanager
def client(port: int, host: str = "127.0.0.1", **options: Any) -> Iterator[KazooClient]:
    """A session, as soon as the member gives one."""
    retry = {"max_tries": -1, "max_delay": 0.2}
    zk = KazooClient(f"{host}:{port}", timeout=30, connection_retry=retry, **options)
    zk.start(TIMEOUT_S)
    try:
        yield zk
    finally:
        zk.stop()
        zk.close()
