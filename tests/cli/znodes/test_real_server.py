"""The cases that other files run in memory, on a server process."""

import pytest

from tests.cli.subtree.random_commands import RandomCommands
from tests.cli.subtree.undo_commands import UndoCommands
from tests.cli.znodes.older_than import OlderThanCases
from tests.cli.znodes.subtree_commands import SubtreeCommands
from tests.cli.znodes.tree_commands import TreeCommands
from tests.support.server_process import ServerProcess

pytestmark = pytest.mark.tier("servers")


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    toml = "client.drain_ms = 0\ntree.sweep_interval_ms = 86400000"
    with ServerProcess(tmp_path_factory.mktemp("commands"), toml) as process:
        yield process.address


class TestOnZnoded(TreeCommands, SubtreeCommands, UndoCommands, RandomCommands, OlderThanCases):
    pass
