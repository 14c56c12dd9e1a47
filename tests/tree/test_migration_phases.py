"""The phases of a live migration in the replicated state: one orderer, at most once, and zxids that only grow."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.migrate import zookeeper_files as files
from tests.tree.following import CHECK, EPOCH, FIRST, NEW, OLD, Following, failed, multi
from tests.tree.world import CHANGED, START_MS
from znoded.common.feature_level import UpgradeNeeded
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.ops import Op
from znoded.jute.primitives import encode_buffer, encode_int
from znoded.jute.records import CreateRequest, ReconfigRequest
from znoded.member.offline_tree import OfflineTree
from znoded.tree.acl import OPEN_ACL
from znoded.tree.commands import ATTACH, HEAD, Command, encode_command
from znoded.tree.migration import apply, commands
from znoded.tree.migration.commands import TxnRequest
from znoded.tree.migration.pieces import Item, session_item
from znoded.tree.migration.state import Migration, Phase
from znoded.tree.options import TreeOptions
from znoded.tree.proposals import (
    accepted_reconfig,
    attach_session,
    expire_session,
    new_membership,
    new_session,
    refused_reconfig,
    sweep_node,
)
from znoded.tree.reconfig import CONFIG, check_request
from znoded.tree.sessions import password_unless_ended, zookeeper_password
from znoded.tree.znode import data_of, mzxid_of
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.storage.directory import Origin

MOVED, EXPIRED = ErrorCode.SESSION_MOVED, ErrorCode.SESSION_EXPIRED
SWITCHED = EPOCH + 64 << 32
RECONFIG = encode_command(START_MS, NEW, 1, 1, Op.RECONFIG, b"", ReconfigRequest(None, b"3", None, -1).encode())


@pytest.fixture
def cell():
    """It follows, and has the session NEW."""
    following = Following(TreeOptions(reconfig=True)).linked()
    following.new_session()
    yield following
    following.check_replicas()


@pytest.fixture
def own(cell):
    cell.cutover()
    cell.marker()
    return cell


def errors(results):
    return [error for _, error, _ in results]


def test_a_cell_is_born_following_and_serves_nobody_before_its_link_is_up():
    cell = Following()
    assert not cell.tree.orders_writes
    assert errors(cell.apply(new_session(START_MS, NEW, 1, 10_000, None))) == [MOVED]
    cell.cutover(is_forced=True)
    cell.begin_link()
    assert (cell.migration.phase, cell.migration.serves_clients) == (Phase.FOLLOWING, False)
    cell.link_up(FIRST - 5)
    assert (cell.migration.serves_clients, cell.tree.zxid, cell.migration.legacy_zxid) == (True, FIRST, FIRST - 5)


@pytest.mark.parametrize("op", commands.OPS)
def test_a_cell_that_has_had_a_leader_never_begins_to_follow(op):
    cell = Following(is_born_following=False)
    record = commands.BEGINNING.pack(Phase.FOLLOWING, cell.term)
    cell.apply(commands.decision(START_MS, op, 0, record))
    assert cell.migration is None


def test_a_write_is_forwarded_once_and_changes_nothing_before_its_txn(cell):
    nodes, zxid = dict(cell.tree.nodes), cell.tree.zxid
    assert cell.write(1) == []
    assert cell.calls("forward") == [[cell.link, len(cell.log), cell.log[-1]]]
    assert (cell.write(1), cell.heard) == ([], [])
    assert (cell.apply(new_session(START_MS, NEW, 1, 10_000, None)), cell.heard) == ([], [])
    assert (cell.tree.nodes, cell.tree.zxid) == (nodes, zxid)


def test_a_write_out_of_turn_is_refused(cell):
    assert errors(cell.write(2) + cell.write(1, attach=2) + cell.write(1, session=OLD)) == [MOVED, MOVED, EXPIRED]
    assert errors(cell.apply(new_session(START_MS, NEW - 1, 1, 10_000, None))) == [ErrorCode.BAD_ARGUMENTS]


@pytest.mark.parametrize("how", ["link", "term", "gap"])
def test_the_end_of_a_link_ends_all_connections_and_their_later_writes(cell, how):
    cell.write(1)
    if how == "link":
        cell.apply(commands.link_command(Command.LINK_DOWN, cell.link))
    elif how == "term":
        cell.begin_term()
    else:
        cell.zxid += 1
        cell.txn(files.create(b"/a"))
    assert (cell.calls("drop_clients"), cell.migration.serves_clients) == ([[]], False)
    cell.txn(files.create(b"/a"))
    assert b"/a" not in cell.tree.nodes
    assert errors(cell.linked().write(2)) == [MOVED]


def test_a_link_of_another_term_or_generation_and_a_second_one_are_refused(cell):
    first = cell.link
    cell.begin_link()
    assert cell.migration.link == first
    cell.begin_term()
    generation = cell.migration.generation
    cell.apply(commands.link_command(Command.LINK, first, generation=generation))
    cell.apply(commands.link_command(Command.LINK, cell.term << 32 | 1, generation=generation - 1))
    assert cell.migration.link == 0


def test_a_txn_is_applied_once_and_a_new_epoch_begins_at_1(cell):
    cell.txn(files.create(b"/a"))
    cell.apply(cell.log[-1])
    cell.link_up(epoch=EPOCH + 9)
    cell.zxid = EPOCH + 1 << 32
    cell.txn(files.delete(b"/a"))
    assert (cell.migration.is_up, cell.tree.zxid) == (True, (EPOCH + 1 << 32) + 1)


def test_a_txn_below_a_zxid_that_clients_saw_is_a_divergence(cell):
    cell.begin_term()
    cell.begin_link()
    cell.link_up(epoch=EPOCH + 1)
    cell.txn(files.create(b"/a"))
    assert (cell.migration.phase, cell.tree.zxid) == (Phase.DIVERGED, EPOCH + 1 << 32)


def test_a_reconnect_takes_effect_behind_the_old_connections_writes(cell):
    cell.apply(attach_session(START_MS, NEW, 2, 6_000))
    assert errors(cell.write(1) + cell.write(1, attach=2)) == [MOVED, MOVED]
    assert cell.reconnect(NEW, 2) == [(NEW, 0, b"")]
    assert (cell.write(1, attach=2), cell.tree.sessions[NEW].timeout_ms) == ([], 6_000)
    assert errors(cell.reconnect(NEW, 2) + cell.reconnect(NEW, 3, error=EXPIRED)) == [MOVED, EXPIRED]
    assert errors(cell.txn(multi(CHECK), NEW, TxnRequest(ATTACH, 0, True), 4)) == [ErrorCode.MARSHALLING_ERROR]


def test_a_placeholder_carries_the_cells_own_answer(cell):
    assert cell.txn(multi(failed(-102)), NEW, TxnRequest(Op.SYNC, 0, True, b"path")) == [(NEW, 0, b"path")]
    cell.apply(commands.barrier(START_MS, 77))
    assert len(cell.calls("forward")) == 1
    cell.txn(multi(CHECK), 0, TxnRequest(Command.BARRIER, 0, True), attach=77)
    assert cell.calls("barrier_passed") == [[77]]


def test_the_cell_neither_expires_nor_sweeps(cell):
    assert (
        errors(cell.apply(expire_session(START_MS, NEW, 1, cell.term), sweep_node(START_MS, b"/", 0, 0))) == [MOVED] * 2
    )
    assert NEW in cell.tree.sessions


def test_only_an_operator_changes_the_members_and_the_zxid_stays(cell):
    with pytest.raises(Refused) as refused:
        check_request(cell.tree, RECONFIG, is_pending=False)
    assert refused.value.err == ErrorCode.RECONFIG_DISABLED
    cell.txn(files.create(b"/a"))
    assert errors(cell.apply(accepted_reconfig(RECONFIG, b"roster", b"server.1=a\n"))) == [0]
    assert (cell.tree.membership, cell.tree.zxid, cell.tree.history.oldest) == (b"roster", cell.zxid, cell.zxid)
    assert cell.apply(refused_reconfig(RECONFIG, ErrorCode.BAD_ARGUMENTS)) == []


def test_a_retreat_shows_zookeepers_servers_until_it_ends(cell):
    cell.apply(new_membership(START_MS, b"roster", b"server.1=new\n"))
    own = data_of(cell.tree.nodes[CONFIG])
    for text in (b"server.11=old", b"server.12=old"):
        cell.decide(Command.SHOW_CONFIG, encode_buffer(text))
        assert (data_of(cell.tree.nodes[CONFIG]), cell.events, cell.heard) == (
            text,
            [(CHANGED, CONFIG)],
            [("retreated",)],
        )
    cell.check_replicas()
    cell.decide(Command.SHOW_CONFIG, encode_buffer(None))
    assert (data_of(cell.tree.nodes[CONFIG]), cell.heard) == (own, [])


def test_the_marker_switches_and_what_was_held_runs_at_zxids_of_the_cell(cell):
    cell.cutover()
    assert len(cell.calls("forward")) == 1
    assert cell.write(1) + cell.write(2, op=Op.SYNC, record=encode_buffer(b"/")) + cell.write(3) == []
    assert (cell.apply(commands.barrier(START_MS, 5)), cell.heard) == ([], [])
    cell.check_replicas()
    results = cell.marker()
    assert (errors(results), results[2][2], cell.calls("barrier_passed")) == ([0] * 4, encode_buffer(b"/"), [[5]])
    assert (cell.tree.orders_writes, mzxid_of(cell.tree.nodes[b"/"])) == (True, SWITCHED + 3)
    cell.write(4)
    assert (mzxid_of(cell.tree.nodes[b"/"]), cell.tree.jumps.gaps) == (SWITCHED + 4, ())


@pytest.mark.parametrize("is_forced", [False, True])
def test_a_foreign_write_before_the_marker_calls_the_switch_off(cell, is_forced):
    cell.new_session(NEW + 1)
    cell.cutover(is_forced)
    cell.write(1)
    cell.txn(files.create(b"/a"), NEW + 1)
    cell.marker(is_forced)
    assert (cell.tree.orders_writes, len(cell.calls("forward"))) == (is_forced, not is_forced)
    assert cell.migration.foreign_write_ms


def test_a_write_that_zookeeper_refused_as_moved_does_not_take_the_session_away(cell):
    cell.txn(failed(MOVED), NEW)
    assert cell.write(1) == []


def test_a_link_that_ends_under_the_marker_calls_the_switch_off(cell):
    cell.cutover()
    cell.write(1)
    cell.begin_term()
    cell.marker()
    cell.linked().cutover()
    cell.apply(commands.link_command(Command.LINK_DOWN, cell.link))
    cell.cutover()
    assert (cell.migration.phase, cell.migration.held, cell.migration.held_bytes) == (Phase.FOLLOWING, {}, 0)


def test_what_is_held_has_a_limit(cell, monkeypatch):
    monkeypatch.setattr(apply, "HELD_BYTES_LIMIT", 100)
    cell.cutover()
    assert errors(cell.write(1) + cell.write(2)) == [MOVED]
    cell.check_replicas()
    cell.begin_term()


def test_after_the_switch_only_a_clients_txn_is_an_alarm_and_none_is_applied(own):
    own.txn((Op.CLOSE_SESSION, b""), NEW, cxid=0)
    assert (own.migration.stray_writes, NEW in own.tree.sessions) == (0, True)
    own.txn(files.create(b"/a"))
    assert (own.migration.stray_writes, len(own.calls("stray_write")), b"/a" in own.tree.nodes) == (1, 1, False)
    own.begin_term()
    assert not own.calls("drop_clients")
    own.begin_link(session_item(Item.SESSION, OLD))
    own.link_up(FIRST + 50, stray_writes=2)
    assert (own.migration.stray_writes, list(own.tree.sessions)) == (3, [NEW])
    assert own.tree.zxid > SWITCHED


def test_passwords_are_zookeepers_until_finish(own):
    own.apply(new_session(START_MS, NEW + 1, 1, 10_000, None), commands.note(START_MS, b"hello"))
    assert own.calls("note_received") == [[b"hello"]]
    assert password_unless_ended(own.tree, NEW + 9) == zookeeper_password(NEW + 9)
    finish = commands.decision(START_MS, Command.MIGRATION_FINISH, own.migration.generation)
    own.apply(finish, new_session(START_MS, NEW + 2, 1, 10_000, None))
    guessable = [each.password == zookeeper_password(each.id) for each in own.tree.sessions.values()]
    assert (own.migration, guessable) == (None, [True, True, False])


def test_a_diverged_cell_stays_so_until_the_operator_keeps_its_data(cell):
    cell.decide(Command.DIVERGE, b"why")
    cell.linked().begin_term()
    cell.decide(Command.MIGRATION_FINISH)
    assert (cell.migration.phase, cell.migration.reason, cell.migration.link) == (Phase.DIVERGED, b"why", 0)
    cell.cutover(is_forced=True)
    assert (cell.tree.zxid, cell.tree.jumps.precedes_loss(cell.zxid)) == (SWITCHED, True)
    assert errors(cell.apply(attach_session(START_MS, NEW, 2, 6_000)) + cell.write(1, attach=2)) == [0, 0]


def test_a_backup_from_before_the_cutover_never_repeats_the_zxids_after_it(cell):
    restored = OfflineTree(lambda: START_MS * 1000)
    restored.apply_batch(1, cell.log)
    restored.begin_cluster(1, Membership(), Origin.RESTORE)
    tree = restored.tree
    assert (tree.zxid, Migration.decode(tree.migration.encode())) == (cell.tree.zxid, tree.migration)
    restored.apply_batch(2, [commands.cutover(START_MS, tree.migration.generation + turn, True) for turn in (0, 1)])
    assert (tree.zxid, tree.jumps.is_lost(SWITCHED + 1)) == (START_MS * 1000, True)


def test_discard_takes_any_snapshot(cell):
    cell.decide(Command.DIVERGE, b"why")
    cell.decide(Command.MIGRATION_DISCARD)
    cell.begin_link(session_item(Item.REMOVED_SESSION, NEW))
    cell.link_up(1 << 32 | 7, epoch=1)
    assert (cell.migration.serves_clients, cell.tree.zxid, cell.tree.sessions) == (True, 1 << 32 | 7, {})


def test_a_frozen_cell_serves_reconnects_and_forwards_what_waited_when_zookeeper_is_back(own):
    own.apply(new_session(START_MS, NEW + 1, 1, 10_000, None))
    own.freeze()
    zxid = own.tree.zxid
    own.write(1), own.write(2, op=Op.CLOSE_SESSION, record=b""), own.write(1, NEW + 1)
    assert errors(own.apply(*[attach_session(START_MS, NEW, 2, 6_000)] * 2)) == [0, MOVED]
    own.begin_term()
    own.check_replicas()
    assert (own.tree.zxid, own.migration.legacy_zxid, own.migration.epoch) == (zxid, zxid, (zxid >> 32) + 1)
    own.begin_link()
    own.decide(Command.MIGRATION_THAW)
    assert (own.migration.phase, own.migration.serves_clients) == (Phase.FOLLOWING, True)
    assert errors(own.link_up(epoch=own.migration.epoch)) == [MOVED]
    assert [HEAD.unpack_from(command)[1] for _, _, command in own.calls("forward")] == [NEW + 1]


@pytest.mark.parametrize("is_finished", [False, True])
def test_a_thawed_cell_is_what_it_was_and_ahead_of_its_export(own, is_finished):
    if is_finished:
        own.decide(Command.MIGRATION_FINISH)
    generation = 0 if is_finished else own.migration.generation
    write = encode_command(START_MS, NEW, 1, 1, Op.CREATE, b"", CreateRequest(b"/a", b"", OPEN_ACL, 0).encode())
    own.apply(commands.begin(START_MS, Phase.FROZEN, own.term, generation), write)
    assert (b"/a" in own.tree.nodes, own.calls("phase_changed")) == (False, [[]])
    exported = own.tree.zxid
    assert errors(own.decide(Command.MIGRATION_THAW)) == [0]
    assert (own.migration is None, own.tree.zxid >> 32 > (exported >> 32) + 1) == (is_finished, True)


def test_a_lock_that_a_delay_keeps_defers_the_freeze(own):
    paths = (b"/l", b"/zookeeper/lock_delay", b"/zookeeper/lock_delay/l", b"/l/lock-")
    for sequence, path in enumerate(paths, 1):
        record = CreateRequest(path, b"1000", OPEN_ACL, 3 if path.endswith(b"-") else 0).encode()
        own.write(sequence, op=Op.CREATE, record=record)
    own.apply(expire_session(START_MS, NEW, 1, own.term))
    own.freeze()
    assert own.migration.phase is Phase.OWN
    own.decide(Command.MIGRATION_FINISH)
    own.freeze()
    assert own.migration is None


def test_a_command_of_a_later_version_stops_the_member():
    with pytest.raises(UpgradeNeeded):
        Following().apply(encode_command(START_MS, 0, 0, 0, -999, b"", b""))


def test_malformed_commands_do_nothing(cell):
    short = commands.link_command(Command.LEGACY_TXN, cell.link, encode_int(0))
    assert cell.apply(b"", HEAD.pack(0, NEW, 1, 1, Op.SET_DATA, -1), short) == []
    assert cell.migration.is_up


@given(st.lists(st.tuples(st.sampled_from(commands.OPS), st.booleans(), st.binary(max_size=60)), max_size=8))
def test_applying_never_raises_and_every_member_does_the_same(entries):
    cell = Following().linked()
    cell.new_session()
    for op, is_of_link, record in entries:
        generation = cell.migration.generation if cell.migration else 0
        link = commands.link_command(op, cell.link, record, generation)
        cell.apply(link if is_of_link else commands.decision(START_MS, op, generation, record))
    cell.check_replicas()
