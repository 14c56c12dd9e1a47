"""A process on a copy of a data directory displaces nobody, and dials no address of the original cluster."""

import pytest

from tests.zab_raft.peers.loop import CELL, Member, connect
from tests.zab_raft.peers.relay import Relay
from znoded.zab_raft.causes import Cause
from znoded.zab_raft.peers.holders import SILENT_S
from znoded.zab_raft.peers.identity import successor_id
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.placement import Placement

RECORDED = {number: (number, f"old{number}:1") for number in (1, 2, 3)}


def placed(*hosts):
    placement = Placement(f"{hosts[0]}:1", {number: f"{host}:1" for number, host in enumerate(hosts, 1)})
    placement.set_members(1, RECORDED)
    return placement


@pytest.mark.parametrize(
    ("hosts", "probes_first", "dialled"),
    [
        ("OLD1 old2 old3", False, "old3:1"),
        ("old1 new2 new3", False, "old3:1 new3:1"),
        ("new1 old2 old3", True, "old3:1"),
        ("new1 old2", True, "old3:1"),
        ("0.0.0.0 old2 old3", True, "old3:1"),
        ("new1 new2 new3", True, "new3:1"),
        ("0.0.0.0 new2 new3", True, "new3:1"),
        ("new1 old2 new3", True, "new3:1"),
        ("new1 new2", True, ""),
        ("new1", True, ""),
    ],
)
def test_where_member_1_looks_for_member_3(hosts, probes_first, dialled):
    placement = placed(*hosts.split())
    assert (placement.addresses(3, "old3:1", "caller:1") == ["caller:1"]) == probes_first
    placement.probed(found_itself=False)
    assert placement.addresses(3, "old3:1", "") == dialled.split()
    placement.probed(found_itself=True)
    assert "old3:1" in placement.addresses(3, "old3:1", "")


def test_an_address_stays_behind_until_its_member_is_listed_or_calls_or_leaves():
    moved = {1: (1, "new1:1"), 2: (2, "new2:1")}
    first = placed("new1", "new2")
    assert first.left_behind == {"old1:1", "old2:1", "old3:1"}
    first.set_members(1, RECORDED | moved)
    first.set_members(1, RECORDED | moved | {4: (4, "new4:1")})
    assert first.left_behind == {"old3:1"}

    def restarted(listed, members):
        placement = Placement("new1:1", dict(listed.values()))
        placement.load(first.left_behind)
        placement.set_members(1, members)
        placement.probed(found_itself=True)
        return placement

    assert not restarted(RECORDED | moved, RECORDED | moved).left_behind
    assert not restarted(moved, moved).left_behind
    again = restarted(moved, RECORDED | moved)
    assert not again.addresses(3, "old3:1", "")
    again.called(3, "old3:1")
    assert not again.left_behind


def second_process(relay, path, cell=CELL):
    """Of member 2. It dials member 1, and nobody dials it."""
    identity, handler = relay.peers[2].identity, type(relay.handlers[2])()
    peers = Peers(
        relay.clock,
        "",
        "",
        identity=type(identity)(cell, 2, 2, identity.incarnation),
        directory=str(path),
        handler=handler,
        secret=b"",
        random=lambda: 0.5,
        connect=relay.connect,
    )
    peers.set_members({1: (1, "relay:1")}, 2)
    return peers, handler


@pytest.mark.parametrize("cell", [CELL, successor_id(CELL)], ids=["copied", "recovered"])
def test_a_holder_that_answers_is_not_displaced_and_its_cluster_is_not_given_up(tmp_path, cell):
    relay = Relay(tmp_path)
    relay.run(2)
    copy, handler = second_process(relay, tmp_path, cell)
    relay.run(20)
    assert not copy.connected(1)
    assert set(handler.causes) == {Cause.HELD_ELSEWHERE}
    assert (relay.handlers[1].events, relay.handlers[2].events) == ([("opened", 2)], [("opened", 1)])


def test_a_restart_behind_half_open_connections_is_accepted_once_they_are_silent(tmp_path):
    relay = Relay(tmp_path)
    relay.run(2)
    for way in relay.ways:
        way.is_dead = True
    relay.peers[2].stop()
    relay.peers[2], relay.handlers[2] = second_process(relay, tmp_path)
    relay.peers[2]._gate.address = "relay:2"
    relay.run(SILENT_S + 3)
    assert relay.handlers[2].causes[-1] is Cause.HELD
    assert relay.peers[2].connected(1)
    assert relay.peers[1].connected(2)


def test_a_restarted_member_learns_that_a_caller_which_it_does_not_know_refuses_it(tmp_path):
    relay = Relay(tmp_path)
    relay.run(2)
    relay.peers[2], handler = second_process(relay, tmp_path)
    relay.peers[2].set_members({}, 2)
    relay.peers[1]._links[2].break_off()
    relay.run(1)
    assert set(handler.causes) == {None}


def test_a_member_of_a_recovered_copy_does_not_give_up_the_original_at_the_old_address(loop, member, tmp_path):
    first, second = member(1), member(2)
    connect(loop, first, second)
    joiner = Member(loop, tmp_path / "joiner", 2, raft_id=3, cell=successor_id(CELL))
    joiner.peers.incarnations.bind({1: first.peers.identity.incarnation})
    refusals = []
    joiner.peers._refusals.add = lambda *refusal: refusals.append(refusal)
    joiner.peers.set_members({1: (1, first.address)}, 3)
    loop.run_until(lambda: len(refusals) > 1)
    joiner.stop()
    assert (first.handler.events, joiner.handler.events) == ([("opened", 2)], [])
