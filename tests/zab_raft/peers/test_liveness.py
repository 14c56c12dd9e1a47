"""Links that carry nothing are dialled again, and slow ones are kept."""

from __future__ import annotations

import pytest

from tests.zab_raft.peers.relay import Relay
from znoded.zab_raft.peers.connection import SILENCE_S
from znoded.zab_raft.peers.wire import Forward, FrameKind

LARGE = Forward(1, [bytes(60_000)])


@pytest.mark.parametrize("lanes", [(0,), (1,), (0, 1)])
def test_a_dead_lane_is_dialled_again(tmp_path, lanes):
    relay = Relay(tmp_path)
    relay.run(5 * SILENCE_S)
    assert relay.dials == 1
    for lane in lanes:
        dialled = relay.peers[1]._links[2].lanes._connections[lane]
        for way in relay.ways:
            way.is_dead |= dialled in (way.sender, way.receiver)
    relay.run(SILENCE_S + 3)
    relay.beats = 0
    relay.run(1)
    assert relay.dials == 2
    assert relay.beats


def test_a_frame_that_takes_a_minute_does_not_cut_the_link(tmp_path):
    relay = Relay(tmp_path)
    relay.run(2)
    relay.step_bytes = 100
    assert relay.peers[1].send(2, FrameKind.FORWARD, LARGE)
    relay.run(65)
    assert (relay.dials, relay.forwards) == (1, [LARGE])


def test_a_round_trip_of_four_seconds_is_enough(tmp_path):
    relay = Relay(tmp_path, delay_s=2.0)
    relay.run(60)
    assert relay.dials == 1
    assert relay.beats


def test_a_busy_member_that_sends_heartbeats_keeps_its_link(tmp_path):
    relay = Relay(tmp_path)
    relay.run(2)
    relay.peers[1]._links[2].lanes._timer.stop()
    for _ in range(30):
        relay.peers[1].push()
        relay.run(1)
    assert (relay.dials, relay.peers[1].connected(2)) == (1, True)
