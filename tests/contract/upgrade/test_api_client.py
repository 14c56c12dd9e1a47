"""`znoded.client` and the server work together when either is of release 0.4 or 0.5."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import h11
import pytest

from tests.contract.upgrade.conftest import python_of, toml
from tests.support.server_process import ServerProcess

PROGRAM = """
import asyncio, sys
sys.path.append(sys.argv[3])  # for h11
from znoded.client import Events
from znoded.client.asyncio_io import asyncio_client

async def main():
    async with asyncio_client(sys.argv[1]) as client:
        session, start = await client.session(), await client.put("/a", b"")

        async def take():
            async with await client.lock(session, "/lock", timeout_s=120) as held:
                assert (await held.guard(client.txn().put("/a", b"%d" % held.token)).commit()).succeeded
            return held.token

        tokens = await asyncio.gather(*(take() for _ in range(int(sys.argv[2]))))
        written = []
        async for line in client.watch(key="/a", after=start):
            written += [int(event.value) for event in line.events] if isinstance(line, Events) else []
            if len(written) == len(tokens):
                break
        assert written == sorted(tokens) and not session.is_lost

asyncio.run(main())
"""


@pytest.mark.parametrize(
    ("version", "old", "tasks"),
    [("0.4", "server", 300), ("0.4", "client", 20), ("0.5", "server", 20), ("0.5", "client", 20)],
)
def test_tasks_take_turns(tmp_path: Path, api_port: int, version: str, old: str, tasks: int) -> None:
    server = ServerProcess(tmp_path, toml(api_port))
    server.python = python_of(version) if old == "server" else None
    python = python_of(version) if old == "client" else sys.executable
    arguments = [f"127.0.0.1:{api_port}", str(tasks), Path(h11.__file__).parent.parent]
    with server:
        done = subprocess.run([python, "-c", PROGRAM, *arguments], cwd=tmp_path, capture_output=True, timeout=300)
    assert done.returncode == 0, done.stderr.decode()
