"""Which sessions without a connection block the cutover, and how they are described."""

import pytest

from tests.migrate.checks.members import Members
from tests.tree.world import EPHEMERAL, TreeHarness
from znoded.access.viewer import Viewer
from znoded.config.old_ensemble import OldServer
from znoded.migrate.checks import session_locator
from znoded.migrate.checks.session_locator import Straggler, Strays, stragglers_of
from znoded.tree.migration.state import ELSEWHERE
from znoded.tree.sessions import AT_A_PROXY, as_long


@pytest.fixture
def cluster():
    return Members()


def test_only_zookeepers_word_clears_a_session(cluster):
    for session_id in range(3, 9):
        cluster.session(session_id, f"host:{session_id}" * (session_id != 7), last_at=AT_A_PROXY)
    cluster.session(9, "host:9", ELSEWHERE)
    del cluster.leader.sessions[3]
    cluster.clock.callLater(0, cluster.tree.sessions.pop, 4)
    cluster.moved = {3: False, 5: False, 6: True, 7: True, 9: False}
    assert cluster.survey(takes_s=3).strays == Strays([3, 6, 7, 8, 9], {6: "host:6", 8: "host:8", 9: "host:9"})
    assert cluster.queried == [5, 6, 7, 8]
    cluster.moved[8], cluster.queried = False, []
    assert cluster.survey(takes_s=1).strays.sessions == [3, 6, 7, 9]


def test_without_a_leader_or_a_link_no_session_is_cleared(cluster):
    cluster.session(5, "host:5", last_at=AT_A_PROXY)
    cluster.moved, cluster.leader.follower.link = {5: False}, None
    assert cluster.survey().strays == Strays([5], {5: "host:5"})
    cluster.leader.leads, cluster.third.leads = False, True
    assert cluster.survey().strays == Strays([5], {5: "host:5"})
    cluster.third.leads = False
    assert cluster.survey(takes_s=6).strays == Strays([5])
    cluster.tree.migration.is_up = False
    assert cluster.survey().strays == Strays([5])
    cluster.tree.migration.is_up, cluster.tree.sessions = True, {}
    assert cluster.survey().strays == Strays()


def test_a_session_that_writes_at_an_old_server_after_it_was_cleared_is_a_stray(cluster):
    session, cluster.moved = cluster.session(5), {5: False}
    cluster.clock.callLater(0.1, setattr, session, "sequence", ELSEWHERE)
    assert cluster.survey(takes_s=0.25).strays == Strays([5])


def test_of_too_many_sessions_those_with_ephemerals_that_no_proxy_hears_are_asked_about_first(cluster, monkeypatch):
    monkeypatch.setattr(session_locator, "MAX_QUERIES", 2)
    monkeypatch.setattr(session_locator, "MAX_ADDRESSES", 1)
    cluster.session(3, "host:3", last_at=AT_A_PROXY, silent_ms=3_999).add_ephemeral(b"/a")
    cluster.session(4, "host:4")
    cluster.session(5, "host:5", last_at=AT_A_PROXY, silent_ms=4_000)
    cluster.session(6, "host:6")
    cluster.session(7, "host:7").add_ephemeral(b"/b")
    cluster.moved = dict.fromkeys(range(9), False)
    assert (cluster.survey(takes_s=0.5).strays, cluster.queried) == (Strays([5, 6], {5: "host:5"}), [7, 4])


def test_a_hundred_stragglers_are_described_with_the_owners_of_ephemerals_first():
    world, negative, owner_id = TreeHarness(), as_long(200 << 56 | 3), 12 << 56 | 7
    for session_id in (*range(1, 111), negative):
        world.session(session_id, timeout_ms=6_000)
    owner = world.session(owner_id, timeout_ms=9_000)
    for name in b"gfedcba":
        owner.create(b"/%c" % name, flags=EPHEMERAL)
    world.raw.sessions[2].add_ephemeral(b"/\xff")
    strays = Strays([*reversed(world.raw.sessions), 999], {owner_id: "earlier:1", negative: "last:2"})
    strays.sessions.remove(1)
    servers = [OldServer(256 + 12, "[fd00::1]:2888"), OldServer(200, "zk:2888")]
    found = stragglers_of(world.raw, strays, {owner_id: ("client:3", "old:2181")}, servers, Viewer(()))
    assert found == [
        Straggler("0x2", "", "", "", 6_000, 1, ["/\ufffd"]),
        Straggler(
            hex(owner_id), "client:3", "old:2181", "server.268 ([fd00::1])", 9_000, 7, ["/a", "/b", "/c", "/d", "/e"]
        ),
        Straggler("0xc800000000000003", "last:2", "", "server.200 (zk)", 6_000, 0, []),
        *(Straggler(hex(each), "", "", "", 6_000, 0, []) for each in range(3, 100)),
    ]
