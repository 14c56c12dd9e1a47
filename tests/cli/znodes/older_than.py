"""What `find --older-than` proves without a history. A test class inherits these and supplies the fixture `hosts`."""

import json
import time
from types import SimpleNamespace

import pytest

from tests.cli.running import connected
from tests.cli.znodes.tree_commands import ONLY_ANN, Chrooted
from tests.support.waiting import wait_until
from znoded.cli.connection.zk_client import Connection
from znoded.cli.znodes import older_than

FIND = ("find", "/locks", "--empty", "--older-than", "1h")


def doubtful(znoded):
    """Return the report of a search that fails because it cannot date every znode."""
    done = znoded(*FIND, "--json")
    assert done.status == 1, done
    return json.loads(done.out)


def use(client, lock):
    client.delete(client.create(f"{lock}/holder", makepath=True))


class OlderThanCases(Chrooted):
    @pytest.fixture
    def pass_an_hour(self, monkeypatch):
        """Returns a function that makes all writes so far, and no later one, older than an hour."""
        monkeypatch.setattr(Connection, "admin_if_found", lambda _self: None)

        def stop_clock():
            limit_s = time.time() + 0.005
            wait_until(lambda: time.time() > limit_s + 0.005)
            clock = SimpleNamespace(time=lambda: limit_s + 3600, monotonic=lambda: 0)
            monkeypatch.setattr(older_than, "time", clock)

        return stop_clock

    def test_only_what_is_proved_old_is_deleted(self, znoded, client, pass_an_hour):
        for name in "busy", "unknown", "abandoned":
            use(client, f"/locks/{name}")
        client.create("/locks/leaf")
        pass_an_hour()
        use(client, "/locks/unknown")
        client.create("/locks/new")
        use(client, "/locks/busy")
        assert doubtful(znoded)["unproved"] == ["/locks/unknown"]
        done = znoded(*FIND, "--delete")
        assert (done.status, done.out.split()) == (1, ["/locks/abandoned", "/locks/leaf"])
        assert "left out 1 znode of unproved age" in done.err

    @pytest.mark.parametrize("witness", ["/locks/other", "/far/a/b", "-beside-the-chroot"])
    def test_a_witness_need_not_match(self, znoded, hosts, client, pass_an_hour, witness):
        client.create("/denied", acl=ONLY_ANN)
        with connected(hosts) as outside:
            outside.create(client.chroot + witness, makepath=True)
            use(client, "/locks/abandoned")
            outside.set(client.chroot + witness, b"later")
        pass_an_hour()
        assert znoded(*FIND, "--name", "aband*") == (0, b"/locks/abandoned\n", "")

    def test_the_search_for_witnesses_is_bounded(self, znoded, client, pass_an_hour, monkeypatch):
        use(client, "/locks/abandoned")
        client.create("/witness")
        pass_an_hour()
        monkeypatch.setattr(older_than, "MAX_STATS", 2)
        assert doubtful(znoded)["unproved"] == ["/locks/abandoned"]
