"""`znoded.client` and the server work together when either is of the last release."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import h11
import pytest

from tests.contract.upgrade.conftest import toml
from tests.support.server_process import ServerProcess

pytestmark = pytest.mark.tier("releases")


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

        async with client.register("/services/s", "h", 1, payload="p"), client.discover("/services/s") as service:
            assert [each.payload for each in service.instances] == ["p"]

asyncio.run(main())
"""


@pytest.mark.parametrize("old", ["server", "client"])
def test_tasks_take_turns(tmp_path: Path, api_port: int, old_python: Path, old: str) -> None:
    server = ServerProcess(tmp_path, toml(api_port))
    server.python = old_python if old == "server" else None
    python = old_python if old == "client" else sys.executable
    arguments = [f"127.0.0.1:{api_port}", "20", Path(h11.__file__).parent.parent]
    with server:
        done = subprocess.run([python, "-c", PROGRAM, *arguments], cwd=tmp_path, capture_output=True, timeout=300)
    assert done.returncode == 0, done.stderr.decode()
