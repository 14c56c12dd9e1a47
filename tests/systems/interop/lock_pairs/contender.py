"""One Python contender of any release: KIND HOSTS API. See test_pairs.py for the conversation."""

import asyncio
import subprocess
import sys
from pathlib import Path

from kazoo.client import KazooClient

from znoded.client.asyncio_io import asyncio_client
from znoded.recipes import FencedLock


def hold():
    print("held", flush=True)
    sys.stdin.readline()


async def over_http(api, path):
    async with asyncio_client(api) as client, await client.lock(await client.session(40_000), path, timeout_s=600):
        print("held", flush=True)
        await asyncio.to_thread(sys.stdin.readline)


def main(kind, hosts, api):
    client = KazooClient(hosts, timeout=40)
    client.start(60)
    while path := sys.stdin.readline().strip():
        if kind == "http":
            asyncio.run(over_http(api, path))
        elif kind == "command":
            lock = [Path(sys.executable).with_name("znoded"), "lock", f"--hosts={hosts}", "--timeout=40", path]
            subprocess.run([*lock, "--", "sh", "-c", "echo held; read line"], check=True)
        else:
            with FencedLock(client, path) if kind == "recipe" else getattr(client, kind.removeprefix("kazoo-"))(path):
                hold()
        print("released", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
