"""The limits on a command's target, on znoded."""

import pytest

from tests.cli.scene import dump
from tests.cli.znodes.deep_paths import DeepPaths
from znoded.cli.subtree import limits
from znoded.cli.subtree.limits import require_target
from znoded.cli.subtree.refusal import Refusal


@pytest.mark.parametrize(
    ("root", "count"),
    [("/d" * 2828, 0), ("/" + "n" * 99_999, 159), ("/" + "n" * 2047, 10**5)],
    ids=["deep", "long", "many"],
)
def test_the_largest_targets(root, count):
    require_target(root, count)
    with pytest.raises(Refusal):
        require_target(root + "/d", count)


@pytest.fixture
def hosts(memory_server):
    return memory_server.address


class TestOnZnoded(DeepPaths):
    @pytest.mark.parametrize("flags", [(), ("--deleted-only",)])
    def test_revert_brings_back_deep_parents_and_names_its_limit(self, znoded, client, flags):
        path, stat = client.create("/d" * 20, makepath=True, include_data=True)
        client.delete("/d/d", recursive=True)
        znoded.ok("revert", path, "--to", stat.czxid, "--yes", *flags)
        assert client.exists(path)
        assert "20000 levels" in znoded.fails("revert", "/d" * 20_000, "--to", stat.czxid, "--yes", *flags)


def test_the_chroot_the_target_and_the_source_count_together(scene, monkeypatch):
    scene.server.is_zookeeper = True
    scene.put({"/a/b": ""})
    monkeypatch.setattr(limits, "SHORT_CHARACTERS", 0)
    needed = dict.fromkeys(["cp -rn /a /x/y/z", "mv -n /a /x/y/z", "load -n /x/y/z", "apply -n /x/y/z -"], 13 * 6)
    for command, characters in (needed | {"create -p /x/y/z/b": 15 * 5}).items():
        for limit, status in (characters - 1, 1), (characters, 0):
            monkeypatch.setattr(limits, "MAX_IMPLIED_CHARACTERS", limit)
            assert scene.znoded(*command.split(), stdin=dump({"/b": ""})).status == status, command
