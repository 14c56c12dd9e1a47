"""Runs the `znoded` command against a test's own server."""

from __future__ import annotations

import io
import os
import re
import subprocess
import sys
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from json import loads
from typing import NamedTuple
from unittest.mock import patch

from kazoo.client import KazooClient

from tests.support.server_process import ROOT
from znoded.cli.connection.bursts import Burst
from znoded.command import main

MAIN = "import sys; from znoded.command import main; sys.exit(main())"


class Done(NamedTuple):
    status: int
    raw: bytes
    err: str

    @property
    def out(self) -> str:
        return self.raw.decode()


class Screen(io.TextIOWrapper):
    def isatty(self) -> bool:
        return True


class Znoded:
    """Calls `main` in this process, with the addresses in the environment."""

    def __init__(self, hosts: str = "", admin_port: int | None = None) -> None:
        admin = f"127.0.0.1:{admin_port}" if admin_port else ""
        self.environment = {"ZNODED_HOSTS": hosts, "ZNODED_ADMIN": admin, "ZNODED_AUTH": "", "NO_COLOR": "1"}

    def __call__(self, *arguments: object, stdin: bytes = b"", terminal: bool = False) -> Done:
        out, err = (Screen if terminal else io.TextIOWrapper)(io.BytesIO(), encoding="utf-8"), io.StringIO()
        given = patch.object(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin)))
        with patch.dict(os.environ, self.environment), given, redirect_stdout(out), redirect_stderr(err):
            status = main([str(each) for each in arguments])
        out.flush()
        return Done(status, out.buffer.getvalue(), err.getvalue())

    def ok(self, *arguments: object, **options) -> str:
        done = self(*arguments, **options)
        assert done.status == 0, done
        return done.out

    def json(self, *arguments: object, **options):
        return loads(self.ok(*arguments, "--json", **options))

    def fails(self, *arguments: object, **options) -> str:
        """The one line that it fails with."""
        done = self(*arguments, **options)
        assert (done.status, done.err.count("\n")) == (1, 1), done
        return done.err

    @contextmanager
    def process(self, *arguments: object, **environment: str):
        with subprocess.Popen(
            [sys.executable, "-c", MAIN, *map(str, arguments)],
            env={**os.environ, **self.environment, "PYTHONPATH": str(ROOT), **environment},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        ) as process:
            try:
                yield process
            finally:
                process.kill()


@contextmanager
def connected(hosts: str, **options):
    client = KazooClient(hosts, timeout=40, connection_retry={"max_tries": -1, "max_delay": 0.2}, **options)
    client.start(60)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def ops_of(request):
    """Return the ops of the requests that one entry of Kazoo's queue sends."""
    return [op for op, _ in request.requests] if isinstance(request, Burst) else [getattr(request, "type", None)]


def line_with(process, pattern):
    """The first match in the lines that the process prints from now on."""
    seen = []
    for line in process.stdout:
        if match := re.search(pattern, line):
            return match
        seen.append(line)
    raise AssertionError("".join(seen) + process.stderr.read())
