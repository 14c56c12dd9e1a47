"""`find --older-than` matches only what is proved old."""

from unittest.mock import Mock

import pytest

from tests.cli.znodes.older_than import FIND, OlderThanCases, use
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.age import Age, Bounds, Witnesses
from znoded.cli.znodes import older_than
from znoded.jute.stat import Stat

OLD_MS, LIMIT_MS, MOVED_AT = 999, 1000, 100


def written(zxid, time_ms):
    return Stat(zxid, zxid, time_ms, time_ms, 0, 0, 0, 0, 0, 0, zxid)


def age_of(path, *others, **fields):
    """Date an old znode that lost its last child at zxid 50."""
    witnesses = Witnesses(LIMIT_MS, Bounds(), lambda name: MOVED_AT if name == "moved" else 0)
    for other, zxid, time_ms in others:
        witnesses.add(other, written(zxid, time_ms))
    return witnesses.age(path, written(1, OLD_MS)._replace(**{"pzxid": 50, **fields}))


def test_a_witness_dates_the_zxids_on_one_side():
    assert age_of("/a", ("/b", 50, OLD_MS)) is Age.OLD
    assert age_of("/a", ("/b", 50, LIMIT_MS)) is Age.RECENT
    assert age_of("/a", ("/b", 49, OLD_MS), ("/c", 51, LIMIT_MS)) is Age.UNPROVED


def test_leaves_and_parents_with_children_are_dated_by_their_values():
    assert age_of("/a", pzxid=1) is age_of("/a", num_children=1) is Age.OLD
    assert age_of("/a", pzxid=1, mtime=LIMIT_MS) is Age.RECENT


def test_made_up_and_contradictory_times_prove_nothing():
    assert age_of("/a", ("/", 60, 0), ("/zookeeper/quota/moved", 60, OLD_MS)) is Age.UNPROVED
    assert age_of("/a", ("/b", 60, OLD_MS), ("/c", 40, LIMIT_MS)) is Age.UNPROVED


def test_zxids_of_different_clusters_are_not_compared():
    assert age_of("/a", ("/moved/b", 60, OLD_MS)) is Age.UNPROVED
    assert age_of("/moved/a", ("/b", 60, OLD_MS)) is Age.UNPROVED
    assert age_of("/moved/a", ("/moved/b", 60, OLD_MS), ("/b", 40, LIMIT_MS)) is Age.OLD
    assert age_of("/moved/a", ("/b", MOVED_AT, OLD_MS)) is Age.OLD
    assert age_of("/a", ("/moved/b", MOVED_AT, OLD_MS)) is Age.OLD


@pytest.fixture
def hosts(memory_server):
    return memory_server.address


class TestOnZnoded(OlderThanCases):
    @pytest.fixture
    def pass_an_hour(self, memory_server):
        memory_server.has_admin = False
        return lambda: memory_server.network.clock.sleep(3600)

    def test_a_short_history_proves_only_what_is_recent(self, znoded, client, monkeypatch):
        use(client, "/locks/after")
        use(client, "/locks/before")
        stat, admin = client.exists("/locks/before"), Mock()
        use(client, "/locks/after")
        admin.json.return_value = {"time_ms": stat.mtime + 1, "revision": None, "oldest_revision": stat.pzxid}
        monkeypatch.setattr(Connection, "admin_if_found", lambda _self: admin)
        found = znoded.json(*FIND)
        assert (found["paths"], found["unproved"]) == ([], ["/locks/before"])

    def test_the_servers_clock_counts(self, znoded, client, monkeypatch):
        client.create("/locks")
        monkeypatch.setattr(older_than, "time", Mock(time=lambda: 1e12, monotonic=lambda: 0))
        assert znoded.ok(*FIND) == ""

    def test_a_notice_marks_a_tenants_zxids_as_foreign(self, znoded, client, pass_an_hour):
        use(client, "/locks/a")
        tenant, client.chroot = client.chroot, ""
        client.create(f"{tenant}-witness")
        pass_an_hour()
        client.create(f"/zookeeper/moves{tenant}", makepath=True)
        assert znoded.json(*FIND)["unproved"] == ["/locks/a"]
