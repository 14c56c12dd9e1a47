"""The reader of quorum packets."""

from __future__ import annotations

from contextlib import suppress
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.migrate import zookeeper_files as files
from tests.migrate.scripted import Migrating, snapshot_of
from tests.tree.world import only
from znoded.jute.primitives import encode_int
from znoded.jute.txns import decode_txn
from znoded.migrate.files.state import ZooKeeperState
from znoded.migrate.live import packets
from znoded.migrate.live.packets import Kind, Packet, PacketReader, ProtocolError, encode_packet
from znoded.tree.commands import encode_identities

KINDS = st.sampled_from([kind for kind in Kind if kind is not Kind.SNAP])
PLAIN = st.builds(
    Packet, KINDS, st.integers(-(1 << 63), (1 << 63) - 1), st.none() | st.binary(max_size=60), st.just(())
)


def snapshot(values):
    state = ZooKeeperState.new()
    state.sessions = {1: 4_000}
    for number, value in enumerate(values):
        state.replay(decode_txn(files.txn(1, *files.create(b"/%d" % number, value, acl=only(b"ip", value)))))
    return snapshot_of(state)


SNAPS = st.lists(st.none() | st.binary(max_size=20), max_size=5).map(
    lambda v: Packet(Kind.SNAP, 7, None, (snapshot(v),))
)
STREAMS = st.lists(PLAIN | SNAPS, max_size=6)


def encoded(sent):
    identities = encode_identities([(b"ip", b"::1")])
    return b"".join(encode_packet(*packet[:3], identities) + b"".join(packet.snapshot) for packet in sent)


def read(data, cuts):
    reader, ends = PacketReader(), sorted({0, len(data), *(cut % (len(data) + 1) for cut in cuts)})
    found = [packet for start, end in pairwise(ends) for packet in reader.feed(data[start:end])]
    return [each._replace(snapshot=(b"".join(each.snapshot),) if each.snapshot else ()) for each in found]


@pytest.mark.tier("ci")
@given(STREAMS, st.lists(st.integers(0, 5_000)))
def test_packets_are_the_same_however_their_bytes_arrive(sent, cuts):
    assert read(encoded(sent), cuts) == sent


@pytest.mark.tier("ci")
@given(STREAMS, st.integers(0, 5_000))
def test_a_stream_that_is_cut_short_gives_only_whole_packets(sent, end):
    found = read(encoded(sent)[:end], ())
    assert found == sent[: len(found)]
    assert len(encoded(found)) <= end


@given(STREAMS, st.integers(0, 5_000), st.binary(min_size=1, max_size=8), st.lists(st.integers(0, 5_000)))
def test_damage_gives_a_protocol_error_or_no_more_than_what_came(sent, at, damage, cuts):
    data = encoded(sent)
    at %= len(data) + 1
    data = data[:at] + damage + data[at + len(damage) :]
    with suppress(ProtocolError):
        assert sum(len(each.data or b"") + len(b"".join(each.snapshot)) for each in read(data, cuts)) <= len(data)


@pytest.mark.tier("units")
@given(st.booleans(), STREAMS)
def test_no_packets_make_a_link_raise(is_up, sent):
    cell = Migrating()
    cell.snap() if is_up else cell.greet()
    cell.link.dataReceived(encoded(sent))
    cell.run()
    assert cell.member.availability.rejects_clients != cell.migration.is_up


@pytest.mark.parametrize(
    "data", [b"HTTP/1.1 400 Bad Request\r\n", encode_packet(Kind.PING, 0)[:12] + encode_int(1 << 30)]
)
def test_another_protocol_and_an_absurd_length_are_refused_at_once(data):
    with pytest.raises(ProtocolError):
        PacketReader().feed(data)


def test_a_snapshot_has_a_limit(monkeypatch):
    monkeypatch.setattr(packets, "MAX_SNAPSHOT_BYTES", 100)
    with pytest.raises(ProtocolError, match="more than 100 bytes"):
        PacketReader().feed(encode_packet(Kind.SNAP, 0) + snapshot([bytes(200)]))


def test_a_stream_is_read_alike_at_once_byte_by_byte_and_cut_anywhere():
    dump = snapshot([b"value", None, b""])
    sent = [Packet(Kind.PING, -1, b""), Packet(Kind.SNAP, 7, None, (dump,)), Packet(Kind.INFORM, 9, b"txn")]
    data = encoded(sent)
    for cuts in (range(len(data)), *([at] for at in range(0, len(data), 3))):
        assert read(data, cuts) == sent
    assert read(data[:-1], ()) == sent[:2]


def test_a_snapshot_with_a_wrong_length_or_signature_is_refused():
    data = encode_packet(Kind.SNAP, 0) + snapshot([None])
    for right, wrong in [(b"BenWasHere", b"BenWasGone"), (b"/0" + encode_int(-1), b"/0" + encode_int(-2))]:
        with pytest.raises(ProtocolError):
            PacketReader().feed(data.replace(right, wrong))


def test_the_kinds_have_zookeepers_numbers():
    names = "REQUEST PROPOSAL ACK COMMIT PING REVALIDATE SYNC INFORM COMMITANDACTIVATE NEWLEADER FOLLOWERINFO UPTODATE "
    names += "DIFF TRUNC SNAP OBSERVERINFO LEADERINFO ACKEPOCH INFORMANDACTIVATE"
    assert [Kind(number).name for number in range(1, 20)] == names.split()


def test_a_snapshot_is_counted_while_it_arrives_and_its_sessions_have_a_limit():
    reader, head, dump = PacketReader(), encode_packet(Kind.SNAP, 0), snapshot([b"value"])
    assert (reader.feed(head + dump[:-14]), reader.snapshot_bytes) == ([], len(dump) - 14)
    with pytest.raises(ProtocolError):
        PacketReader().feed(head + encode_int(packets.MAX_FIELD_BYTES // 12 + 1))
