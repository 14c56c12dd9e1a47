"""When a proxy moves from a follower to the leader, and when it stays."""

from dataclasses import replace

import pytest

from tests.proxy.harness import A, B, C, set_members
from tests.server.harness import create, get_data, set_data
from znoded.config.schema import MemberConfig
from znoded.proxy.feed.downstream import Downstream
from znoded.proxy.feed.wire import FEW_PROXIES
from znoded.server.limiter import MIN_WINDOW_WRITES
from znoded.zab_raft.replica.fitness.ranking import FAR, FIT, UNFIT, is_overloaded
from znoded.zab_raft.replica.fitness.report import Report

LEADER, FOLLOWER, OTHER = A, B, C
CHANGED = 3


def follower(net, address=FOLLOWER, **keys):
    """A proxy that presents itself as a member. It takes one of the leader's places."""
    site = net.proxy(LEADER, at=address, **keys)
    site.feed.proxy_id = 0
    return site


def elect(net, leader):
    log = leader.member.backend
    log.term += 1
    log.propose(log.application.leader.lead(log.term))
    net.settle()


def upstream_after(net, seconds, proxy):
    net.wait(seconds)
    return proxy.member.backend.address


def test_a_proxy_moves_to_a_stable_leader_and_its_clients_notice_nothing(net):
    leader = net.server(LEADER)
    follower(net)
    proxy = net.proxy(FOLLOWER, LEADER)
    client, watcher = proxy.client(), proxy.client()
    assert proxy.ask(client, create(1, b"/a"), create(2, b"/b")) == [(1, 0), (2, 0)]
    assert proxy.ask(watcher, get_data(1, b"/b", watch=True)) == [(1, 0)]
    assert upstream_after(net, 4, proxy) == FOLLOWER
    xids = iter(range(3, 1000))
    net.wait(2, lambda: client.send(set_data(next(xids), b"/a"), get_data(next(xids), b"/a")))
    assert proxy.member.backend.address == LEADER
    assert client.replies() == [(xid, 0) for xid in range(3, next(xids))]
    leader.ask(leader.client(), set_data(1, b"/b"))
    assert watcher.replies() == [(-1, CHANGED)]
    assert (proxy.member.backend.changes, proxy.member.backend.snapshots) == (1, 1)


@pytest.mark.parametrize("end", ["answers", "hangs", "closes"])
def test_a_move_is_an_outage_only_if_it_fails(net, monkeypatch, end):
    net.server(LEADER)
    follower(net)
    proxy = net.proxy(FOLLOWER, LEADER)
    backend, subscriptions = proxy.member.backend, []
    subscribe = Downstream._subscribe
    monkeypatch.setattr(Downstream, "_subscribe", lambda *arguments: subscriptions.append(arguments))
    assert upstream_after(net, 5.5, proxy) == LEADER
    assert (backend.reaches_leader, backend.fault, backend.liveness.outage_count) == (True, "", 1)
    if end == "answers":
        subscribe(*subscriptions[0])
    elif end == "closes":
        net.pipe_of(proxy).lose()
    net.wait(1 if end == "hangs" else 0.1)
    is_well = end == "answers"
    assert (backend.reaches_leader, not backend.fault, backend.liveness.outage_count) == (is_well, is_well, 2 - is_well)
    monkeypatch.undo()
    net.wait(3)
    assert (backend.fault, backend.liveness.outages.count) == ("", 2 - is_well)


def test_a_proxy_at_the_leader_dials_nobody(net):
    net.server(LEADER)
    follower(net)
    proxy = net.proxy(LEADER, FOLLOWER)
    dials = len(net.pipes)
    assert upstream_after(net, 20, proxy) == LEADER
    assert len(net.pipes) == dials


def test_a_proxy_whose_upstream_is_elected_stays_and_stops_searching(net):
    leader = net.server(LEADER)
    follower(net)
    proxy = net.proxy(LEADER, FOLLOWER)
    elect(net, leader)
    net.wait(8)
    dials = len(net.pipes)
    assert upstream_after(net, 20, proxy) == LEADER
    assert (len(net.pipes), proxy.member.backend.changes) == (dials, 0)


def test_of_many_proxies_only_a_few_search_and_the_leader_takes_a_few(net):
    leader = net.server(LEADER)
    follower(net)
    follower(net, OTHER)
    proxies = [net.proxy(address, LEADER) for address in (FOLLOWER, OTHER) * 10]
    elect(net, leader)
    dials = len(net.pipes)
    net.wait(7)
    assert leader.feed.welcomed_count == FEW_PROXIES
    assert sum(each.member.backend.changes for each in proxies) == FEW_PROXIES - 2
    assert len(net.pipes) - dials <= 2 * 2 * FEW_PROXIES


def test_a_place_that_falls_free_is_taken(net):
    net.server(LEADER)
    follower(net)
    others = [net.proxy(LEADER) for _ in range(FEW_PROXIES - 1)]
    proxy = net.proxy(FOLLOWER, LEADER)
    assert upstream_after(net, 7, proxy) == FOLLOWER
    others[0].member.backend.stop()
    assert upstream_after(net, 7, proxy) == LEADER


def test_no_move_while_leaders_change(net):
    leader = net.server(LEADER)
    follower(net)
    proxy = net.proxy(FOLLOWER, LEADER)
    for _ in range(4):
        assert upstream_after(net, 4, proxy) == FOLLOWER
        elect(net, leader)
    assert upstream_after(net, 6, proxy) == LEADER


def test_a_proxy_returns_to_a_leader_that_failed_it_only_in_a_new_term(net):
    leader = net.server(LEADER)
    follower(net)
    proxy = net.proxy(LEADER, FOLLOWER)
    net.pipe_of(proxy).is_held = True
    assert upstream_after(net, 20, proxy) == FOLLOWER
    elect(net, leader)
    assert upstream_after(net, 6, proxy) == LEADER


@pytest.mark.parametrize("is_elected", [True, False])
def test_a_proxy_leaves_a_silent_leader_as_soon_as_another_is_elected(net, is_elected):
    leader = net.server(LEADER)
    follower(net)
    proxy = net.proxy(LEADER, FOLLOWER)
    net.pipe_of(proxy).is_held = True
    if is_elected:
        elect(net, leader)
    assert upstream_after(net, 0.45, proxy) == LEADER
    assert upstream_after(net, 0.5, proxy) == (FOLLOWER if is_elected else LEADER)


def test_a_waiting_proxy_is_welcomed_as_soon_as_there_is_a_leader(net):
    server = net.server(LEADER)
    server.member.backend.has_leader = False
    proxy = net.proxy(LEADER)
    assert not proxy.member.backend.reaches_leader
    server.member.backend.has_leader = True
    server.feed.leader_reached()
    server.feed.leader_reached()
    net.settle()
    assert proxy.member.backend.reaches_leader
    net.wait(1)
    assert (proxy.member.backend.changes, len(net.pipes)) == (0, 1)


@pytest.mark.tier("ci")
@pytest.mark.parametrize("obstacle", ["overload", "storm", "own storm", "draining", "unfit", "full disk"])
def test_a_move_waits_until_an_obstacle_is_gone(net, monkeypatch, obstacle):
    leader = net.server(LEADER)
    middle = follower(net)
    proxy = net.proxy(FOLLOWER, LEADER)
    monkeypatch.setattr(middle.member.backend._failover, "record_grade", lambda _grade: FIT)
    owner, name, value = {
        "overload": (leader.member.backend, "is_overloaded", True),
        "storm": (leader.member.availability, "has_storm", True),
        "own storm": (proxy.member.availability, "has_storm", True),
        "draining": (leader.member.availability, "is_draining", True),
        "unfit": (leader.member.backend, "grade", UNFIT),
        "full disk": (leader.member.backend, "writable", False),
    }[obstacle]
    before = getattr(owner, name)
    if obstacle == "full disk":
        monkeypatch.setattr(type(middle.member.backend._failover), "_should_switch", False)
    net.wait(7, lambda: setattr(owner, name, value))
    assert proxy.member.backend.changes == 0
    setattr(owner, name, before)
    assert upstream_after(net, 7, proxy) == LEADER


@pytest.mark.parametrize(("writes", "address"), [(MIN_WINDOW_WRITES - 1, LEADER), (MIN_WINDOW_WRITES, FOLLOWER)])
def test_a_proxy_with_many_writes_in_flight_stays(net, monkeypatch, writes, address):
    net.server(LEADER)
    follower(net)
    proxy = net.proxy(FOLLOWER, LEADER)
    monkeypatch.setattr(type(proxy.member.backend._proposals), "__len__", lambda _proposals: writes)
    assert upstream_after(net, 7, proxy) == address


@pytest.mark.parametrize("grade", [FAR, UNFIT])
def test_a_proxy_that_never_found_its_zone_leaves_an_upstream_as_soon_as_that_gets_worse(net, grade):
    server = net.server(LEADER)
    follower(net).member.backend._failover.record_grade = lambda _grade: FIT
    proxy = net.proxy(LEADER, FOLLOWER, **{"proxy.zone": "east"})
    net.wait(20)
    assert proxy.member.backend.changes == 0
    server.member.backend.grade = grade
    net.wait(3)
    assert proxy.member.backend.changes == 1


@pytest.mark.parametrize(("zone", "address"), [("west", LEADER), ("east", FOLLOWER), ("north", LEADER)])
def test_the_zone_comes_first(net, zone, address):
    state = net.server(LEADER).member.state
    members = {state.config.member: MemberConfig(peer=LEADER, zone="west")}
    state.config = replace(state.config, cluster=replace(state.config.cluster, members=members))
    follower(net, **{"proxy.zone": "east"})
    proxy = net.proxy(FOLLOWER, LEADER, **{"proxy.zone": zone})
    assert upstream_after(net, 13, proxy) == address


def test_the_configured_addresses_come_first(net):
    set_members(net, net.server(LEADER), LEADER, FOLLOWER, OTHER)
    follower(net)
    follower(net, OTHER)
    proxy = net.proxy(FOLLOWER, OTHER)
    assert upstream_after(net, 13, proxy) == FOLLOWER
    assert LEADER in proxy.member.backend.addresses.all


def test_a_chain_stays_a_chain(net):
    net.server(LEADER)
    net.proxy(LEADER, at=OTHER)
    assert upstream_after(net, 7, net.proxy(OTHER, LEADER)) == OTHER


@pytest.mark.parametrize(("round_trip_s", "address"), [(0.004, LEADER), (0.025, FOLLOWER)])
def test_a_proxy_stays_near_its_follower_if_the_leader_is_far(net, monkeypatch, round_trip_s, address):
    net.server(LEADER)
    follower(net)
    proxy = net.proxy(FOLLOWER, LEADER)
    of_link = property(lambda link: round_trip_s * (link.address == LEADER), lambda _link, _value: None)
    monkeypatch.setattr(type(proxy.member.backend._subscription.link), "round_trip_s", of_link, raising=False)
    assert upstream_after(net, 7, proxy) == address


def test_a_leader_with_a_small_backlog_invites_nobody(net):
    net.server(LEADER, **{"proxy.backlog_bytes": 1 << 20})
    follower(net)
    assert upstream_after(net, 7, net.proxy(FOLLOWER, LEADER)) == FOLLOWER


def test_a_proxy_does_not_move_to_other_settings(net):
    leader = net.server(LEADER)
    follower(net)
    proxy = net.proxy(FOLLOWER, LEADER)
    state = leader.member.state
    state.config = replace(state.config, limits=replace(state.config.limits, sessions=7))
    assert upstream_after(net, 7, proxy) == FOLLOWER


@pytest.mark.parametrize(
    ("report", "expected"),
    [
        (Report(cpu_percent=79, high_lag_ms=20), False),
        (Report(cpu_percent=80), True),
        (Report(high_lag_ms=21), True),
        (Report(write_rate=1000), True),
        (Report(quorum_rate=1000), True),
    ],
)
def test_what_counts_as_overload(report, expected):
    assert is_overloaded(report) is expected
