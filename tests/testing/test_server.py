"""`znoded.testing.Server`, through its fixture."""

import asyncio
import socket
from pathlib import Path

import pytest
from kazoo.client import KazooClient, KazooState

from tests.support.waiting import wait_until
from tests.testing.clients import connected
from tests.testing.programs import state_of
from znoded.client.asyncio_io import asyncio_client
from znoded.testing import Cluster, Server, ports


async def kill_under_an_api_client(server):
    async with asyncio_client(server.api_hosts, patience_s=300) as client:
        await client.put("/key", b"kept")
        server.kill()
        server.start()
        assert (await client.get("/key")).value == b"kept"


@pytest.mark.tier("test", page="develop/sessions.md")
@pytest.mark.znoded(config="[limits]\nacl_entries = 7")
def test_a_client_goes_through_each_fault(znoded_server):
    assert "acl_entries = 7" in (znoded_server.directory / "member.toml").read_text()
    with connected(znoded_server.hosts) as client:
        states = []
        client.add_listener(states.append)
        client.create("/mine", ephemeral=True)
        client.create("/kept")

        znoded_server.disconnect_clients()
        wait_until(lambda: states == [KazooState.SUSPENDED, KazooState.CONNECTED])
        assert client.exists("/mine")

        znoded_server.expire_session(client)
        wait_until(lambda: states[-2:] == [KazooState.LOST, KazooState.CONNECTED])
        assert not client.exists("/mine")

        znoded_server.pause()
        assert state_of(znoded_server.pid) == "T"
        with pytest.raises(RuntimeError, match="stopped or paused"):
            znoded_server.disconnect_clients()
        with pytest.raises(RuntimeError, match="stopped or paused"):
            znoded_server.expire_session(1)
        znoded_server.restart()
        assert client.retry(client.exists, "/kept")

    asyncio.run(kill_under_an_api_client(znoded_server))
    assert znoded_server.api_url == f"http://127.0.0.1:{znoded_server.api_port}"

    with pytest.raises(ValueError, match="there is no session 0x7b"):
        znoded_server.expire_session(123)
    with pytest.raises(ValueError, match="call its start"):
        znoded_server.expire_session(KazooClient(znoded_server.hosts))
    with pytest.raises(TypeError, match="expected a KazooClient"):
        znoded_server.expire_session(None)

    znoded_server.close()
    assert not znoded_server.directory.exists()
    assert not {znoded_server.port, znoded_server.api_port} & ports._reserved
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", znoded_server.port))
    with pytest.raises(RuntimeError, match="was closed"):
        znoded_server.start()


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    "make",
    [lambda: Server({"no_such_key": 1}), lambda: Cluster(2, lambda number: "no_such_key = 1" * (number == 2))],
    ids=["server", "last member"],
)
def test_a_failed_start_shows_the_log_and_leaves_nothing(make):
    servers = make()
    with pytest.raises(RuntimeError, match=r"(?s)exited with status 1; its log:.*no_such_key"), servers:
        pass
    assert not servers.directory.exists()


def test_bad_arguments_are_refused_before_anything_starts():
    with pytest.raises(ValueError, match="config is not valid TOML"):
        Server("tick_ms: 100")
    with pytest.raises(TypeError, match="TOML text or a dict"):
        Server(Path("znoded.toml"))
    with pytest.raises(ValueError, match="members must be a number from 1 to 9, not 0"):
        Cluster(members=0)
