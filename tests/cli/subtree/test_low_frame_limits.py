"""Random commands and their undos on servers that take only small requests."""

import pytest

from tests.cli.subtree.random_commands import RandomCommands

pytestmark = pytest.mark.tier("ci")


@pytest.mark.tier("servers", only=["test_more_random_commands"])
class TestLowFrameLimits(RandomCommands):
    @pytest.fixture(params=[1024, 4096, 65536])
    def frame_bytes(self, request):
        return request.param

    @pytest.fixture(params=["history", "zookeeper"])
    def hosts(self, request, memory_network, frame_bytes):
        server = memory_network.start(**{"limits.frame_bytes": frame_bytes})
        server.is_zookeeper = request.param == "zookeeper"
        return server.address
