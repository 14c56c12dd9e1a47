"""`find --older-than` matches only what is proved old."""

from unittest.mock import Mock

import pytest
from kazoo.exceptions import NoAuthError, NoNodeError, QuotaExceededError

from tests.cli.znodes.older_than import FIND, OlderThanCases, doubtful, use
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.age import Age, Bounds, Witnesses
from znoded.cli.znodes import older_than
from znoded.jute.ops import Op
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
        found = doubtful(znoded)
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
        assert doubtful(znoded)["unproved"] == ["/locks/a"]


def test_the_nearest_witnesses_count_and_a_znode_gives_two():
    assert age_of("/a", ("/b", 60, OLD_MS), ("/c", 40, OLD_MS)) is Age.OLD
    assert age_of("/a", ("/b", 40, LIMIT_MS), ("/c", 60, LIMIT_MS)) is Age.RECENT
    assert age_of("/a", ("/b", 0, LIMIT_MS)) is Age.UNPROVED
    assert age_of("/a", mzxid=50) is Age.OLD
    assert age_of("/moved/a", ("/b", 40, LIMIT_MS), pzxid=MOVED_AT) is Age.RECENT
    witnesses = Witnesses(LIMIT_MS, Bounds(), lambda _name: 0)
    witnesses.add("/b", written(40, OLD_MS)._replace(mzxid=60, mtime=LIMIT_MS, pzxid=90))
    ages = [witnesses.age("/a", written(1, OLD_MS)._replace(pzxid=each)) for each in (40, 41, 59, 60)]
    assert ages == [Age.OLD, Age.UNPROVED, Age.UNPROVED, Age.RECENT]


def verdict(scene, *options):
    report = scene.run(*FIND, *options).out
    return report["paths"], report.get("unproved", [])


def test_the_history_dates_each_revision_and_after_a_restore_only_tells_the_time(scene, monkeypatch):
    scene.put({"/locks/leaf": "", "/locks/recent/holder": ""})
    use(scene.client, "/locks/old")
    scene.clock.sleep(3600)
    scene.delete("/locks/recent/holder")
    scene.put({"/locks/new": ""})
    assert (verdict(scene), bool(scene.server.sent(Op.SYNC))) == ((["/locks/leaf", "/locks/old"], []), True)
    assert len(scene.server.sent(Op.EXISTS)) == 0, "it needs no witness"
    monkeypatch.setattr(older_than, "time", Mock(time=lambda: 0, monotonic=lambda: 0))
    scene.server.refuse("/znode/revision", 410, times=1)
    assert scene.run(*FIND)[1:] == (
        {"paths": ["/locks/leaf"], "read": 5, "denied": [], "unproved": ["/locks/old", "/locks/recent"]},
        ["2 /locks/old"],
    )
    scene.server.refuse("/znode/revision", 500)
    assert verdict(scene) == ([], [])


class TestWitnessesOutside:
    OLD, UNPROVED = (["/locks/a"], []), ([], ["/locks/a"])

    @pytest.fixture(autouse=True)
    def tree(self, scene):
        """Only the second of four children of /wide, outside the chroot, shows that the lock is old."""
        scene.server.is_zookeeper, scene.client.chroot = True, ""
        scene.fill("/wide", 4)
        scene.fill("/wide/003", 1)
        use(scene.client, "/chroot/locks/a")
        scene.client.set("/wide/001", b"witness")
        scene.clock.sleep(3600)

    def test_the_search_ends_with_the_proof_and_reads_nothing_twice(self, scene):
        assert verdict(scene) == self.OLD
        read = scene.server.sent(Op.EXISTS)
        assert (len(set(read)), [each for each in read if b"locks" in each or b"003/" in each]) == (len(read), [])

    @pytest.mark.parametrize(("limit", "enough"), [("MAX_LISTED", 4), ("MAX_SIBLINGS", 5)])
    def test_a_wide_parent_is_sampled_or_passed(self, scene, monkeypatch, limit, enough):
        for value, expected in (enough, self.OLD), (enough - 1, self.UNPROVED):
            monkeypatch.setattr(older_than, limit, value)
            assert verdict(scene) == expected

    def test_a_refusal_or_the_timeout_leaves_it_unproved(self, scene):
        for path, fault, expected in [
            ("/chroot", NoAuthError, self.OLD),
            ("/chroot", NoNodeError, self.OLD),
            ("/wide", QuotaExceededError, self.UNPROVED),
            ("/wide", lambda: scene.clock.sleep(9), self.OLD),
            ("/wide", lambda: scene.clock.sleep(11), self.UNPROVED),
            ("/zookeeper/moves", NoAuthError, self.UNPROVED),
        ]:
            scene.server.before(Op.GET_CHILDREN2, fault, containing=f"{path}\0")
            assert verdict(scene) == expected, path

    def test_a_tenant_with_an_unreadable_notice_may_have_moved_at_any_time(self, scene):
        scene.client.create("/zookeeper/moves/wide", makepath=True)
        scene.clock.sleep(3600)
        scene.server.before(Op.EXISTS, NoAuthError, containing="/zookeeper/moves/wide")
        assert verdict(scene) == self.UNPROVED
