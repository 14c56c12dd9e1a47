"""Messages outside Raft reach the members that their kind names."""

import pytest

from tests.zab_raft.replica.harness import Cell
from znoded.zab_raft.peers.wire import FrameKind, decode_frame, encode_frame


def listening(path, kind):
    cell = Cell(path).start()
    cell.settle()
    heard = []
    for member in cell.running:
        member.replica.bus.on(kind, lambda sender, payload, to=member.number: heard.append((sender, to, payload)))
    return cell, heard


def test_a_message_for_all_reaches_each_other_member_once(quick_path):
    cell, heard = listening(quick_path, FrameKind.USAGE)
    cell[2].replica.bus.send(FrameKind.USAGE, b"used")
    cell.run(0.1)
    assert sorted(heard) == [(2, 1, b"used"), (2, 3, b"used")]


def test_a_message_for_the_leader_reaches_only_the_leader(quick_path):
    cell = Cell(quick_path).start()
    cell.settle()
    for member in cell.running:
        member.replica.bus.send(FrameKind.CONFIGURED, b"file of %d" % member.number)
    cell.run(0.1)
    assert [member.replica.file_reports() for member in cell.running] == [{2: b"file of 2", 3: b"file of 3"}, {}, {}]


@pytest.mark.tier("ci")
def test_a_message_without_a_handler_is_dropped(quick_path):
    cell, heard = listening(quick_path, FrameKind.USAGE)
    cell[2].replica.bus.send(FrameKind.PROXIES, b"nobody listens")
    cell.run(0.1)
    assert not heard
    assert not [error for member in cell.running for error in member.errors]


def test_a_kind_has_one_handler(quick_path):
    cell, _ = listening(quick_path, FrameKind.USAGE)
    with pytest.raises(ValueError, match="USAGE frames have a handler already"):
        cell[1].replica.bus.on(FrameKind.USAGE, print)


@pytest.mark.parametrize("name", ["TELL", "CONFIGURED", "USAGE", "PROXIES", "APPLICANT"])
def test_a_kind_without_a_codec_carries_plain_bytes(name):
    kind = FrameKind[name]
    assert encode_frame(kind, b"abc") == b"\0\0\0\4" + bytes([kind]) + b"abc"
    assert decode_frame(bytes([kind]) + b"abc") == (kind, b"abc")
