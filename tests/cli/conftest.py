"""The fixtures for commands that run against servers in this process."""

import pytest

from tests.admin.harness import SUPER
from tests.cli.in_memory import MemoryServers
from tests.cli.running import connected
from tests.cli.scene import Scene
from tests.cli.scripted import Scripted


@pytest.fixture
def memory_network(tmp_path_factory, monkeypatch):
    network = MemoryServers(tmp_path_factory.mktemp("network"))
    network.install(monkeypatch)
    return network


@pytest.fixture
def memory_server(memory_network):
    return memory_network.start()


@pytest.fixture
def scene(memory_server):
    with connected(memory_server.address, auth_data=[("digest", SUPER)]) as client:
        yield Scene(memory_server, client)


@pytest.fixture
def scripted(memory_network, monkeypatch):
    return Scripted(memory_network, monkeypatch)
