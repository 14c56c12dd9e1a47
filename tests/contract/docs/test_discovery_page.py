"""The examples of docs/develop/service-discovery.md, and both libraries on one real server."""

import asyncio
import re

import pytest
from kazoo.client import KazooClient
from kazoo.protocol.states import KeeperState

from tests.support.server_process import ROOT
from tests.support.waiting import wait_until
from znoded.client.asyncio_io import asyncio_client
from znoded.recipes import CachedConfig, Discovery, Registration
from znoded.testing import Server

PAGE = (ROOT / "docs" / "develop/service-discovery.md").read_text()


@pytest.fixture(scope="module")
def server():
    with Server() as server:
        yield server


@pytest.mark.tier("test", page="develop/service-discovery.md")
def test_the_examples_find_their_instances(server, capsys):
    for block in re.findall(r"^```python\n(.*?)^```$", PAGE, re.M | re.S):
        exec(block.replace("127.0.0.1:2181", server.hosts).replace("127.0.0.1:2380", server.api_hosts), {})
    assert capsys.readouterr().out == "10.0.0.7 8000 {'zone': 'a'}\n['10.0.0.8:8000']\n"


def test_an_instance_stays_registered_when_the_session_that_it_gave_up_expires(server):
    client = KazooClient(server.hosts)
    client.start()

    def owner():
        return (stat := client.retry(client.exists, "/forgetful/h")) and stat.ephemeralOwner

    try:
        with Registration(client, "/forgetful", "h"):
            old = owner()
            # Kazoo forgets its session without closing it, so the server keeps the znode.
            client._session_callback(KeeperState.EXPIRED_SESSION)
            server.disconnect_clients()
            wait_until(lambda: client.connected and owner() not in (None, old))
            server.expire_session(old)
            assert owner() == client.client_id[0]
    finally:
        client.stop()
        client.close()


def test_the_libraries_share_their_instances_and_their_files(server, tmp_path):
    async def main():
        async with asyncio_client(server.api_hosts) as client:
            await client.put("/app/db/host", b"db-1", parents=True)
            await client.cached_config("/app", cache_file=tmp_path / "config").start()
            with Registration(server.hosts, "/shared", "h", 1, payload="old") as old:
                new = await client.register("/shared", "h", 1, payload="new").start()
                with Discovery(server.hosts, "/shared", cache_file=tmp_path / "list") as found:
                    assert found.instances == (new.instance,)
                wait_until(lambda: not old.is_registered)
        async with asyncio_client(server.api_hosts) as client:
            server.pause()
            return (await client.discover("/shared", cache_file=tmp_path / "list", timeout_s=0).start()).instances

    try:
        assert [each.payload for each in asyncio.run(main())] == ["new"]
        with CachedConfig(server.hosts, "/app", cache_file=tmp_path / "config", timeout_s=0) as config:
            assert config.value == {"db": b"", "db/host": b"db-1"}
    finally:
        server.resume()
