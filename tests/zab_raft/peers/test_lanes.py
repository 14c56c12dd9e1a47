"""The two connections of a link: control frames pass entries, but only while the entries move."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
from twisted.internet.task import Clock

from tests.zab_raft.peers.loop import connect
from znoded.net import packet_loss
from znoded.zab_raft.core.messages import AppendRequest, AppendResponse, Heartbeat, ReadRequest, VoteRequest
from znoded.zab_raft.peers.lanes import CHECK_S, RECEIPT_S, Lanes, Overtaking, Receipts, is_control
from znoded.zab_raft.peers.wire import DigestRequest, Forward, FrameKind, Required, encode_frame

BEAT = Heartbeat(1, 2, 1, 0, 0)
FORWARD = Forward(1, [b"command"])
TIMEOUT_CHECKS = 5


@pytest.mark.parametrize(
    ("kind", "record", "expected"),
    [
        (FrameKind.RAFT, BEAT, True),
        (FrameKind.RAFT, VoteRequest(1, 2, 1, True, False, 0, 0, 0, 0), True),
        (FrameKind.RAFT, ReadRequest(1, 2, 1, 1), True),
        (FrameKind.RAFT, AppendResponse(1, 2, 1, 1), True),
        (FrameKind.TELL, b"", True),
        (FrameKind.RAFT, AppendRequest(1, 2, 1, 0, 0, (), 0), False),
        (FrameKind.FORWARD, FORWARD, False),
        (FrameKind.LEVEL, Required(4), False),
        (FrameKind.DIGEST_REQUEST, DigestRequest(1), False),
    ],
)
def test_which_frames_are_control(kind, record, expected):
    assert is_control(encode_frame(kind, record)) == expected


def checked(overtaking, count):
    for _ in range(count):
        overtaking.check()
    return overtaking.is_allowed


def test_an_idle_or_slow_link_is_not_stuck():
    overtaking = Overtaking(TIMEOUT_CHECKS * CHECK_S)
    assert checked(overtaking, 100)
    overtaking.sent_bytes = 1 << 20
    for arrived_bytes in range(1, 100):
        assert checked(overtaking, TIMEOUT_CHECKS - 1)
        overtaking.arrived(arrived_bytes)


def test_a_new_connection_does_not_clear_a_stuck_link_until_it_has_worked_for_a_while():
    overtaking = Overtaking(TIMEOUT_CHECKS * CHECK_S)
    overtaking.sent_bytes = 5000
    assert not checked(overtaking, TIMEOUT_CHECKS)
    overtaking.reconnected()
    overtaking.sent_bytes = 5000
    overtaking.arrived(10)
    assert not any(checked(overtaking, 1) for _ in range(50))
    overtaking.reconnected()
    assert not checked(overtaking, 2 * TIMEOUT_CHECKS - 1)
    assert checked(overtaking, 1)
    overtaking.reconnected()
    assert overtaking.is_allowed


def records(member):
    return [frame[2] for frame in member.handler.frames]


def test_a_heartbeat_passes_entries_that_wait(loop, member):
    first, second = member(1, election_s=600), member(2)
    connect(loop, first, second)
    entries = second.peers._incoming[1].transport
    entries.stopReading()
    assert first.peers.send(2, FrameKind.FORWARD, FORWARD)
    assert first.peers.send(2, FrameKind.RAFT, BEAT)
    loop.run_until(lambda: records(second) == [BEAT])
    assert not first.peers.fault(2)
    entries.startReading()
    loop.run_until(lambda: records(second) == [BEAT, FORWARD])


def test_control_frames_wait_in_order_while_entries_are_stuck(loop, member):
    first, second = member(1, election_s=0.1), member(2)
    connect(loop, first, second)
    entries = second.peers._incoming[1].transport
    entries.stopReading()
    assert first.peers.send(2, FrameKind.FORWARD, FORWARD)
    loop.run_until(lambda: first.peers.fault(2) == "it does not read what is sent to it")
    assert first.peers.send(2, FrameKind.TELL, b"report")
    assert first.peers.send(2, FrameKind.RAFT, BEAT)
    loop.settle()
    assert not records(second)
    entries.startReading()
    loop.run_until(lambda: records(second) == [FORWARD, b"report", BEAT])
    assert not first.peers.fault(2)


@pytest.mark.parametrize("lane", ["_incoming", "_incoming_control"])
def test_the_connections_are_lost_and_opened_together(loop, member, lane):
    first, second = member(1), member(2)
    connect(loop, first, second)
    before = second.peers._incoming[1], second.peers._incoming_control[1]
    first.handler.events.clear()
    getattr(second.peers, lane)[1].close()
    loop.run_until(lambda: ("opened", 2) in first.handler.events)
    assert first.handler.events == [("unreachable", 2), ("opened", 2)]
    assert all(connection.closing for connection in before)
    assert first.peers.send(2, FrameKind.RAFT, BEAT)
    loop.run_until(lambda: records(second) == [BEAT])


def test_no_heartbeat_arrives_after_its_sender_was_reported_dead(loop, member):
    first, second = member(1), member(2)
    connect(loop, first, second)
    control = second.peers._incoming_control[1]
    control.transport.stopReading()
    assert first.peers.send(2, FrameKind.RAFT, BEAT)
    first.stop()
    loop.run_until(lambda: ("closed", 1) in second.handler.events)
    assert control.closing
    assert not records(second)


def test_a_control_frame_without_room_starts_the_link_anew(loop, member):
    first, second = member(1), member(2)
    connect(loop, first, second)
    while first.peers.send(2, FrameKind.TELL, bytes(8 << 20)):
        pass
    assert not first.peers.send(2, FrameKind.RAFT, BEAT)
    loop.run_until(lambda: first.handler.events.count(("opened", 2)) == 2)


def test_a_member_that_does_not_dial_back_is_a_one_way_link(loop, member):
    first, second = member(1), member(2)
    second.peers.set_members({1: (1, "127.0.0.1:1"), 2: (2, second.address)}, 2)
    first.peers._gate.address = ""
    first.peers.set_members({1: (1, first.address), 2: (2, second.address)}, 2)
    loop.run_until(lambda: first.peers.connected(2))
    assert first.peers.fault(2).startswith("one-way link")
    connect(loop, first, second)
    assert not first.peers.fault(2)


@pytest.mark.parametrize("then", ["message", "turn", "close"])
def test_reports_leave_in_one_send_before_whatever_follows(then):
    clock, control = Clock(), Mock(closing=False)
    entries = Mock(closing=False)
    lanes = Lanes(clock, entries, Overtaking(1), Mock()).start(control)
    frames = [encode_frame(FrameKind.MEMORY, b"room"), encode_frame(FrameKind.REPORT, b"fitness")]
    frames += [encode_frame(FrameKind.RAFT, BEAT)] * (then == "message")
    assert all(map(lanes.send, frames))
    if then == "turn":
        clock.advance(0)
    elif then == "close":
        lanes.close()
    control.send.assert_called_once_with(b"".join(frames))


@pytest.mark.parametrize("closed", ["entries", "control"])
def test_nothing_is_sent_once_either_connection_is_closing(closed):
    entries, control = Mock(closing=closed == "entries"), Mock(closing=closed == "control")
    lanes = Lanes(Clock(), entries, Overtaking(1), Mock()).start(control)
    frames = (FrameKind.RAFT, BEAT), (FrameKind.FORWARD, FORWARD), (FrameKind.TELL, b"report")
    assert not any(lanes.send(encode_frame(*each)) for each in frames)
    assert entries.send.call_count == control.send.call_count == 0


def test_a_receipt_is_sent_at_once_or_at_the_end_of_a_pause_and_an_idle_link_has_no_timer():
    clock, connection = Clock(), Mock()
    receipts = Receipts(clock, connection, 1)

    def reported():
        return [int.from_bytes(each.args[0][4:]) for each in connection.send.call_args_list]

    receipts.arrived(4)
    assert (reported(), clock.getDelayedCalls()) == ([4], [])
    for _ in range(3):
        clock.advance(RECEIPT_S / 4)
        receipts.arrived(10)
    assert reported() == [4]
    clock.advance(RECEIPT_S / 3)
    assert (reported(), clock.getDelayedCalls()) == ([4, 34], [])
    clock.advance(2 * RECEIPT_S)
    receipts.arrived(4)
    assert reported() == [4, 34, 38]


def test_loss_is_sampled_once_a_second_on_an_idle_link_and_at_each_check_with_entries_or_loss(monkeypatch):
    counts = Mock(return_value=(0, 0))
    monkeypatch.setattr(packet_loss, "_counts", counts)
    clock = Clock()
    lanes = Lanes(clock, Mock(closing=False), Overtaking(600), Mock()).start(Mock(closing=False))

    def samples_in_a_second(*frames):
        counts.reset_mock()
        for _ in range(round(1 / CHECK_S)):
            assert all(map(lanes.send, frames))
            clock.advance(CHECK_S)
        return counts.call_count // 2

    assert samples_in_a_second(encode_frame(FrameKind.FORWARD, FORWARD)) == 5
    assert samples_in_a_second(encode_frame(FrameKind.RAFT, BEAT)) == 1
    counts.return_value = 1, 100
    assert (samples_in_a_second(), lanes.loss.packets) == (5, 2)
    for _ in range(5):
        samples_in_a_second()
    assert (samples_in_a_second(), lanes.loss.packets) == (1, 0)
