"""The tree commands of `znoded` against Debian's ZooKeeper."""

import json
import subprocess
import time

import pytest

from tests.cli.lock.lock_command import LockCommand
from tests.cli.running import Znoded
from tests.cli.subtree.random_commands import RandomCommands
from tests.cli.subtree.undo_commands import UndoCommands
from tests.cli.znodes.deep_paths import DeepPaths
from tests.cli.znodes.older_than import OlderThanCases
from tests.cli.znodes.subtree_commands import SubtreeCommands
from tests.cli.znodes.tree_commands import TreeCommands, WatchCommands
from tests.cli.znodes.user_programs import UserPrograms
from tests.support.server_process import free_port
from tests.systems.interop.java_programs import zookeeper_class_path

pytestmark = pytest.mark.tier("interop")


@pytest.fixture(scope="module")
def zookeeper(parts, tmp_path_factory):
    directory, port = tmp_path_factory.mktemp("zookeeper"), free_port()
    (directory / "zoo.cfg").write_text(
        f"dataDir={directory}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\nforceSync=no\n"
        "tickTime=2000\n"
    )
    java = parts.program("java", "default-jre-headless")
    options = "-Xmx128m", "-Dzookeeper.extendedTypesEnabled=true", "-Dznode.container.checkIntervalMs=86400000"
    command = [java, *options, "-cp", zookeeper_class_path(parts), "org.apache.zookeeper.server.ZooKeeperServerMain"]
    with subprocess.Popen([*command, directory / "zoo.cfg"], stdin=subprocess.DEVNULL) as process:
        try:
            deadline_s = time.monotonic() + 120
            while Znoded(f"127.0.0.1:{port}")("ls", "--timeout", 2).status:  # it ignores clients that come too early
                assert process.poll() is None, "ZooKeeper ended"
                assert time.monotonic() < deadline_s, "ZooKeeper does not serve"
            yield f"127.0.0.1:{port}"
        finally:
            process.kill()


class TestOnZooKeeper(TreeCommands, WatchCommands):
    @pytest.fixture
    def hosts(self, zookeeper):
        return zookeeper


class TestOlderThanOnZooKeeper(OlderThanCases):
    @pytest.fixture
    def hosts(self, zookeeper):
        return zookeeper


class TestDeepPathsOnZooKeeper(DeepPaths):
    @pytest.fixture
    def hosts(self, zookeeper):
        return zookeeper


class TestUserProgramsOnZooKeeper(UserPrograms):
    @pytest.fixture
    def hosts(self, zookeeper):
        return zookeeper


class TestSubtreesOnZooKeeper(SubtreeCommands):
    @pytest.fixture
    def hosts(self, zookeeper):
        return zookeeper


class TestUndoOnZooKeeper(UndoCommands, RandomCommands):
    @pytest.fixture
    def hosts(self, zookeeper):
        return zookeeper


class TestLockOnZooKeeper(LockCommand):
    @pytest.fixture
    def hosts(self, zookeeper):
        return zookeeper


def test_status_needs_only_the_default_four_letter_word(zookeeper):
    (server,) = Znoded(zookeeper).json("status")["members"]
    assert (server["role"], server["version"][:2]) == ("standalone", "3.")


def test_rm_offers_no_revert(zookeeper):
    znoded = Znoded(zookeeper)
    znoded.ok("create", "-p", "/no-history/child")
    assert znoded("rm", "-r", "/no-history") == (0, b"", "")


def test_the_probe(zookeeper):
    arguments = "drill", "--probe", "--count", 1, "--listen", f"127.0.0.1:{free_port()}", "--json"
    with Znoded(zookeeper).process(*arguments) as probe:
        assert (json.load(probe.stdout)["ok"], probe.wait()) == (True, 0)
