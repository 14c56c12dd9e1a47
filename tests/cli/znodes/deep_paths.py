"""The limits on a command's target. A test class inherits these and supplies the fixture `hosts`."""

import json
import sys
from unittest.mock import patch

import pytest
from kazoo.client import KazooClient

from tests.cli.running import Znoded, ops_of
from tests.cli.znodes.tree_commands import Chrooted
from znoded.cli.subtree import limits


def count(calls):
    return sum(len(ops_of(call.args[1])) for call in calls.call_args_list)


class DeepPaths(Chrooted):
    @pytest.mark.parametrize("path", ["/d" * 20_000, ("/" + "n" * 400) * 300], ids=["deep", "long"])
    def test_a_huge_target_or_chroot_is_refused(self, znoded, chrooted, client, tmp_path, path):
        dump = znoded("dump", client.create("/a")).raw
        for run, target in (znoded, path), (Znoded(chrooted + path), "/b"):
            commands = [("create", target, "-p"), ("cp", "/a", target), ("mv", "/a", target), ("load", target)]
            commands += [("apply", target, "-"), ("apply", target, tmp_path)]
            commands += [("lock", target, "true")] * (sys.platform == "linux")
            for command in commands:
                assert "the limit" in run.fails(*command, stdin=dump), command[0]
        assert client.get_children("/") == ["a"]

    def test_a_deep_tree_can_go_to_a_shallow_place_only(self, znoded, client, monkeypatch):
        monkeypatch.setattr(limits, "SHORT_CHARACTERS", len(client.chroot) + 2)
        monkeypatch.setattr(limits, "MAX_IMPLIED_CHARACTERS", (len(client.chroot) + 78) * 60)
        client.create("/a" * 50, makepath=True)
        dump, deep = znoded("dump", "/a").raw, "/d" * 39
        for command in ("cp", "-r", "/a", deep), ("mv", "/a", deep), ("load", deep), ("apply", deep, "-"):
            assert "characters, and the limit for" in znoded.fails(*command, stdin=dump)
        znoded.ok("create", "-p", deep)
        znoded.ok("mv", "/a", "/b")
        znoded.ok("rm", "-r", "/b")
        znoded.ok("load", "/a", stdin=dump)
        assert client.exists("/a" * 50)

    def test_a_load_creates_each_parent_once_and_a_hint_reads_few(self, znoded):
        znodes = [{"path": "/dir" * 60 + f"/{number}/leaf"} for number in range(5)]
        dump = json.dumps({"format": "znoded-dump", "version": 1, "root": "/", "znodes": znodes}).encode()
        with patch.object(KazooClient, "_call", autospec=True, side_effect=KazooClient._call) as requests:
            znoded.ok("load", "/", stdin=dump)
            assert count(requests) < 250
            requests.reset_mock()
            assert f"did you mean {'/dir' * 60}?" in znoded.fails("get", "/dirr" + "/dir" * 58 + "/dirr")
            assert count(requests) < 40
