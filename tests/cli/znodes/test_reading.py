"""`znoded ls`, `tree`, `get`, `stat`, `du` and `dump`."""

import pytest

from tests.cli.znodes.tree_commands import TreeCommands


@pytest.fixture
def hosts(memory_server):
    return memory_server.address


class TestOnZnoded(TreeCommands):
    pass
