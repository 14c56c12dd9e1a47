"""Links that carry nothing are dialled again, and slow ones are kept."""

from __future__ import annotations

import pytest

from tests.zab_raft.peers.relay import Relay
from znoded.common.feature_level import Level
from znoded.zab_raft.peers.connection import SILENCE_S
from znoded.zab_raft.peers.liveness import RequestTimeout
from znoded.zab_raft.peers.wire import Forward, FrameKind

LARGE = Forward(1, [bytes(60_000)])


@pytest.mark.parametrize(
    ("level", "lanes"),
    [(level, lanes) for level in (Level.HEALING, Level.SAFETY) for lanes in ((0,), (1,), (0, 1))]
    + [(Level.TENANT_MOVES, (0,))],
)
def test_a_dead_lane_is_dialled_again(tmp_path, monkeypatch, level, lanes):
    if level < Level.HEALING:
        monkeypatch.setattr("znoded.zab_raft.peers.peers.SilenceWatch", lambda *_: None)
    relay = Relay(tmp_path, level)
    relay.run(5 * SILENCE_S)
    assert relay.dials == 1
    for lane in lanes:
        dialled = relay.peers[1]._links[2]._connection._connections[lane]
        for way in relay.ways:
            way.is_dead |= dialled in (way.sender, way.receiver)
    relay.run(SILENCE_S + 3)
    relay.beats = 0
    relay.run(1)
    assert relay.dials == 2
    assert relay.beats


@pytest.mark.parametrize("level", [Level.HEALING, Level.SAFETY])
def test_a_frame_that_takes_a_minute_does_not_cut_the_link(tmp_path, level):
    relay = Relay(tmp_path, level)
    relay.run(2)
    relay.step_bytes = 100
    assert relay.peers[1].send(2, FrameKind.FORWARD, LARGE)
    relay.run(65)
    assert (relay.dials, relay.forwards) == (1, [LARGE])


def test_such_a_frame_reaches_a_member_without_receipts_after_a_few_tries(tmp_path):
    relay = Relay(tmp_path, Level.TENANT_MOVES)
    relay.step_bytes, sent = 100, 0
    for _ in range(200):
        if relay.dials > sent:
            sent += relay.peers[1].send(2, FrameKind.FORWARD, LARGE)
        relay.run(1)
    assert relay.forwards == [LARGE]


def test_a_round_trip_of_four_seconds_is_enough(tmp_path):
    relay = Relay(tmp_path, delay_s=2.0)
    relay.run(60)
    assert relay.dials == 1
    assert relay.beats


def test_a_busy_member_that_sends_heartbeats_keeps_its_link(tmp_path):
    relay = Relay(tmp_path)
    relay.run(2)
    relay.peers[1]._links[2]._connection._timer.stop()
    for _ in range(30):
        relay.peers[1].push()
        relay.run(1)
    assert (relay.dials, relay.peers[1].connected(2)) == (1, True)


def test_requests_that_are_far_apart_prove_nothing():
    requests = RequestTimeout(1.0)
    assert not any(requests.sent(age_s) for age_s in range(0, 600, 30))
