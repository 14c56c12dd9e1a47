"""A member that follows a scripted ZooKeeper leader: its clients, its link, and what ends the link."""

from __future__ import annotations

import struct
from dataclasses import replace

import pytest

from tests.jute.factory import i4, i8, request, string
from tests.migrate import zookeeper_files as files
from tests.migrate.scripted import ENSEMBLE, Migrating, snapshot_of
from tests.server.harness import OPEN_ACL, create, get_data, ping, set_data
from tests.tree.following import EPOCH, FIRST, OLD, failed
from znoded.access import sasl
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.migrate.files.convert import tree_digest
from znoded.migrate.files.state import ZooKeeperState
from znoded.migrate.live import link
from znoded.migrate.live.packets import Kind, encode_sasl
from znoded.migrate.live.requests import PLACEHOLDER
from znoded.tree.migration.commands import note
from znoded.tree.migration.state import Phase
from znoded.tree.sessions import zookeeper_password

OLD_SESSION = Op.CREATE_SESSION, i4(10_000)


@pytest.fixture
def cell():
    migrating = Migrating()
    migrating.commit(files.create(b"/a"))
    return migrating.snap()


def test_nothing_enters_the_log_and_no_client_is_served_before_uptodate():
    cell = Migrating()
    cell.commit(files.create(b"/a"))
    assert cell.greet() == -1
    fuzzy_from = cell.state.zxid
    txn = cell.commit(files.create(b"/b", parent_cversion=2))
    cell.say(Kind.SNAP, fuzzy_from, more=snapshot_of(cell.state))
    cell.say(Kind.PING)
    cell.say(Kind.PROPOSAL, cell.state.zxid, txn)
    cell.say(Kind.COMMIT, cell.state.zxid)
    cell.say(Kind.NEWLEADER, FIRST, b"")
    cell.inform(files.set_data(b"/a", b"1", 1))
    client = cell.connect()
    client.shake()
    assert [packet.kind for packet in cell.packets()] == [Kind.ACK]
    assert (client.is_closed, cell.migration.link, len(cell.tree.nodes)) == (True, 0, 4)
    cell.say(Kind.UPTODATE)
    assert (cell.tree.zxid, tree_digest(cell.tree)) == (cell.state.zxid, cell.state.digest())
    assert cell.client().session_id in cell.state.sessions


def test_a_write_is_answered_by_its_own_txn_only(cell):
    client = cell.client()
    client.send(get_data(1, b"/a", watch=True), set_data(2, b"/a"), get_data(3, b"/a"))
    [(session, cxid, op, _)] = cell.requests()
    assert (session, cxid < 0, op) == (client.session_id, True, Op.SET_DATA)
    cell.inform(files.create(b"/b"), OLD, cxid)
    assert client.replies() == [(1, 0)]
    cell.inform(files.set_data(b"/a", b"x", 1), session, cxid)
    assert client.replies() == [(-1, 3), (2, 0), (3, 0)]


def test_a_sync_that_cannot_reach_zookeeper_through_a_full_log_is_refused(cell):
    client = cell.client()
    cell.replica.writable = False
    client.send(request(1, Op.SYNC, string(b"/")), get_data(2, b"/a"))
    assert client.replies() == [(1, ErrorCode.SYSTEM_ERROR), (2, 0)]


@pytest.mark.parametrize(
    ("op", "record", "error"),
    [
        (Op.CREATE, string(b"/cut"), ErrorCode.MARSHALLING_ERROR),
        (Op.CREATE, string(b"/b") + string(b"") + i4(1 << 30), ErrorCode.MARSHALLING_ERROR),
        (Op.CREATE, string(b"/b") + string(b"") + i4(0) + i4(0), ErrorCode.INVALID_ACL),
        (Op.CREATE, string(b"/b") + string(b"") + i4(1) + i4(31) + string(b"ip") + i4(-1) + i4(0), -5),
        (Op.CREATE, string(b"/b") + string(b"") + OPEN_ACL + i4(9), ErrorCode.BAD_ARGUMENTS),
        (Op.CREATE_TTL, string(b"/b") + string(b"") + OPEN_ACL + i4(0) + i8(-1), ErrorCode.BAD_ARGUMENTS),
        (Op.DELETE, i4(-1) + i4(-1), ErrorCode.MARSHALLING_ERROR),
        (Op.SET_DATA, i4(-1) + string(b"") + i4(-1), ErrorCode.BAD_ARGUMENTS),
        (Op.SET_DATA, string(b"/a") + string(bytes(2_000)) + i4(-1), ErrorCode.BAD_ARGUMENTS),
        (Op.MULTI, i4(Op.SET_ACL) + b"\0" + i4(-1), ErrorCode.MARSHALLING_ERROR),
        (Op.MULTI, i4(-1) + b"\1" + i4(-1), ErrorCode.OK),
        (Op.RECONFIG, i4(-1) * 3 + i8(-1), ErrorCode.RECONFIG_DISABLED),
        (Op.SYNC, string(b"/"), ErrorCode.OK),
    ],
)
def test_what_zookeeper_must_not_see_is_answered_in_turn(op, record, error):
    cell = Migrating(replace(ENSEMBLE, max_buffer_bytes=1_024)).snap()
    client = cell.client()
    client.send(create(1, b"/a"), request(2, op, record))
    first, second = cell.requests()
    assert (second[2:], client.replies()) == ((Op.MULTI, PLACEHOLDER), [])
    cell.inform(files.create(b"/a"), *first[:2])
    cell.inform((Op.MULTI, i4(0)), *second[:2])
    assert client.replies() == [(1, 0), (2, error)]


def test_zookeeper_3_4_gets_neither_create2_nor_a_container():
    cell = Migrating().snap(config=None)
    client = cell.client()
    record = string(b"/a") + string(b"") + OPEN_ACL
    client.send(request(1, Op.CREATE2, record, i4(0)), request(2, Op.CREATE_CONTAINER, record, i4(4)))
    assert [op for _, _, op, _ in cell.requests()] == [Op.CREATE, Op.MULTI]


@pytest.mark.parametrize("is_valid", [True, False])
def test_a_client_that_is_ahead_of_the_cell_waits_for_it_and_keeps_its_session(cell, is_valid):
    txn = cell.commit(OLD_SESSION, cxid=0)
    client = cell.connect()
    client.shake(OLD, zookeeper_password(OLD), zxid=cell.state.zxid)
    cell.say(Kind.INFORM, cell.state.zxid, txn)
    assert (client.frames(), client.is_closed) == ([], False)
    cell.answer()
    cell.answer(is_valid=is_valid)
    assert (client.established(), client.session_id) == ((10_000, OLD) if is_valid else (0, 0))


def test_a_session_that_zookeeper_has_at_another_server_loses_its_connection(cell):
    client = cell.client()
    client.send(set_data(1, b"/a"))
    cell.answer(failed(ErrorCode.SESSION_MOVED))
    assert (client.frames(), client.is_closed) == ([], True)


def test_pings_report_only_sessions_that_were_heard_at_the_cell(cell):
    cell.inform(OLD_SESSION, cxid=0)
    silent, heard = cell.client(), cell.client()
    cell.member.sessions.get(silent.session_id).contact_ms = -1
    cell.member.sessions.get(OLD).contact_ms = cell.member.state.monotonic_ms()
    heard.send(ping())
    cell.say(Kind.PING, 7)
    assert [(packet.zxid, packet.data) for packet in cell.packets()] == [
        (7, struct.pack(">qi", heard.session_id, 10_000))
    ]


def test_sessions_are_reported_unasked_within_a_third_of_the_shortest_timeout(cell):
    client, cell.pings = cell.client(), False
    cell.run(cell.member.config.session_timeout_min_ms // 3 + 100)
    assert [packet.data[:8] for packet in cell.packets()] == [i8(client.session_id)]


def test_a_txn_that_fits_no_frame_between_members_stays_out_of_the_log(cell, monkeypatch):
    monkeypatch.setattr(link, "MAX_LINK_COMMAND_BYTES", 1_000)
    cell.inform(files.create(b"/large", bytes(1_000)))
    assert (b"/large" in cell.tree.nodes, "which a cluster cannot log" in cell.follower.problem) == (False, True)


@pytest.mark.parametrize("payload", [b"", b"[]", b"7", b'{"answers": [""], "report": {"member": 2}}'])
def test_a_note_of_a_later_version_is_ignored(cell, payload):
    cell.member.backend.propose([note(0, payload)])
    cell.commit_all()
    assert cell.migration.is_up


def test_zookeeper_alone_expires_sessions(cell):
    client = cell.client()
    assert not cell.member.availability.ends_sessions
    cell.inform((Op.CLOSE_SESSION, b""), client.session_id, cxid=0)
    assert (client.is_closed, len(cell.member.sessions)) == (True, 0)


def test_a_silent_leader_costs_the_clients_their_connections_within_half_their_timeout(cell):
    client = cell.client(timeout_ms=6_000)
    cell.say(Kind.PING)
    cell.pings = False
    cell.run(3_000)
    assert not client.is_closed
    cell.run(100)
    assert (client.is_closed, cell.member.availability.rejects_clients) == (True, True)
    assert "silent for 3000 ms" in cell.follower.problem


def test_a_leader_that_pings_and_commits_nothing_is_left(cell):
    cell.client().send(set_data(1, b"/a"))
    cell.run(30_100)
    assert "has not answered a write" in cell.follower.problem


def test_a_write_of_a_lost_link_is_not_forwarded_again_and_its_txn_answers_nobody(cell):
    client = cell.client()
    client.send(set_data(1, b"/a"))
    [(session, cxid, _, _)] = cell.requests()
    txn, last = cell.commit(files.set_data(b"/a", b"x", 1), session, cxid), cell.tree.zxid
    cell.elect()
    assert (cell.greet(), client.is_closed) == (last, True)
    cell.say(Kind.DIFF, cell.state.zxid)
    cell.say(Kind.INFORM, cell.state.zxid, txn)
    cell.end_sync()
    assert (cell.requests(), client.frames(), cell.tree.zxid) == ([], [], EPOCH + 1 << 32)
    assert tree_digest(cell.tree) == cell.state.digest()


@pytest.mark.parametrize(("elections", "phase"), [(0, Phase.FOLLOWING), (1, Phase.DIVERGED)])
def test_trunc_is_a_loss_only_from_a_later_leader(cell, elections, phase):
    cell.hang_up()
    cell.epoch += elections
    cell.greet()
    cell.say(Kind.TRUNC, FIRST)
    assert (cell.migration.phase, b"/a" in cell.tree.nodes, cell.wire.disconnecting) == (phase, True, True)


def test_trunc_of_a_zxid_that_was_no_txn_is_answered_by_asking_for_a_snapshot():
    cell = Migrating().snap()
    cell.elect()
    cell.greet()
    cell.say(Kind.TRUNC, 5)
    assert (cell.greet(), cell.migration.phase) == (-1, Phase.FOLLOWING)


def test_a_leader_of_an_earlier_epoch_is_not_followed(cell):
    cell.hang_up()
    cell.epoch -= 1
    assert cell.greet() is None
    assert "another ensemble" in cell.follower.problem


def test_a_gap_ends_the_link(cell):
    cell.commit(files.create(b"/missed"))
    cell.inform(files.create(b"/b"))
    assert (b"/b" in cell.tree.nodes, cell.wire.disconnecting) == (False, True)
    assert tree_digest(cell.snap().tree) == cell.state.digest()


def test_a_cell_that_cannot_keep_up_ends_the_link(monkeypatch):
    monkeypatch.setattr(link, "BACKLOG_BYTES_LIMIT", 10_000)
    cell = Migrating().snap()
    monkeypatch.setattr(link, "MAX_PROPOSED_BYTES", 0)
    cell.inform(files.create(b"/a", bytes(20_000)))
    assert "behind ZooKeeper" in cell.follower.problem


def test_a_snapshot_after_a_long_absence_replaces_the_tree(cell):
    cell.inform(OLD_SESSION, cxid=0)
    for change in (files.create(b"/a/e", ephemeral=True), files.create(b"/b"), files.create(b"/c")):
        cell.inform(change)
    cell.elect()
    for change in ((Op.CLOSE_SESSION, b""), files.delete(b"/b"), files.create(b"/b"), files.set_data(b"/c", b"1", 1)):
        cell.commit(change)
    cell.snap()
    assert (cell.migration.is_up, tree_digest(cell.tree)) == (True, cell.state.digest())
    assert (cell.tree.sessions, len(cell.member.sessions), cell.tree.kept) == ({}, 0, {})


def test_an_ephemeral_that_went_while_a_snapshot_of_3_4_was_written_is_no_divergence(cell):
    cell.inform(OLD_SESSION, cxid=0)
    cell.inform(files.create(b"/a/e", ephemeral=True))
    cell.elect()
    written_before = cell.state.nodes[b"/a"]
    cell.commit((Op.CLOSE_SESSION, b""))
    cell.state.nodes[b"/a"] = written_before
    cell.snap()
    assert (cell.migration.is_up, b"/a/e" in cell.tree.nodes) == (True, False)


@pytest.mark.parametrize(
    ("lost", "later"),
    [
        (files.create(b"/a/b"), files.create(b"/other")),
        (files.create(b"/a/b"), files.set_data(b"/a", b"", 1)),
        (files.delete(b"/a"), files.create(b"/other")),
        (files.set_data(b"/a", b"lost", 1), files.create(b"/other")),
        (files.set_data(b"/a", b"lost", 1), files.set_data(b"/a", b"later", 1)),
        (files.set_acl(b"/a", (), 1), files.create(b"/other")),
    ],
)
def test_a_snapshot_that_lacks_a_committed_write_is_a_divergence(cell, lost, later):
    cell.inform(lost)
    nodes = dict(cell.tree.nodes)
    cell.state = ZooKeeperState.new()
    cell.commit(files.create(b"/a"))
    cell.elect()
    cell.commit(later)
    cell.snap()
    assert (cell.migration.phase, cell.tree.nodes) == (Phase.DIVERGED, nodes)
    assert b"lost committed writes" in cell.migration.reason
    assert cell.member.availability.rejects_clients


@pytest.mark.parametrize("is_let_in", [True, False])
def test_quorum_sasl_comes_first_and_the_leader_has_to_prove_itself(monkeypatch, is_let_in):
    monkeypatch.setattr(sasl, "DIGEST_URI", b"zookeeper-quorum/zk-quorum-sasl-md5")
    cell = Migrating(replace(ENSEMBLE, login=('le"arner', "sécret")))
    server = sasl.DigestMd5Server({'le"arner': "sécret"}, b"nonce")
    cell.link.dataReceived(encode_sasl(server.step(cell.packets()[0].token)))
    proof = server.step(cell.packets()[0].token)
    cell.link.dataReceived(encode_sasl(proof if is_let_in else b"rspauth=00", status=1))
    assert (b"\0\0\0\x10" in cell.wire.value(), "SASL failed" in cell.follower.problem) == (is_let_in, not is_let_in)
