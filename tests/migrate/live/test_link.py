"""One link to ZooKeeper's leader, without a member: what it sends, what it proposes, and its limits."""

from __future__ import annotations

import copy
from dataclasses import replace

from tests.jute.factory import i4, i8, string
from tests.migrate import zookeeper_files as files
from tests.migrate.scripted import snapshot_of
from tests.tree.following import CHECK, failed, multi
from znoded.config.old_ensemble import OldEnsemble, OldServer
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.txns import decode_txn
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.convert import to_tree
from znoded.migrate.files.state import ZooKeeperState
from znoded.migrate.live import link
from znoded.migrate.live.link import Link, Stage
from znoded.migrate.live.old_servers import encode_servers
from znoded.migrate.live.packets import Kind, encode_packet, encode_sasl
from znoded.migrate.live.requests import PLACEHOLDER
from znoded.migrate.live.resync import Resync
from znoded.tree.commands import ATTACH, HEAD, Command, encode_command, encode_identities
from znoded.tree.migration.commands import TxnRequest, legacy_txn, link_command
from znoded.tree.migration.state import Migration, Phase
from znoded.tree.migration.txns import add_session
from znoded.tree.options import TreeOptions
from znoded.tree.tree import Tree

ENSEMBLE = OldEnsemble((OldServer(11, "file:1"),), tick_ms=100, init_ticks=7, sync_ticks=4)
LINK, GENERATION, SESSION, EPOCH = 21, 22, 23, 6
#: The last txn that the cluster has.
LAST = EPOCH << 32 | 40
SNAPSHOT = snapshot_of(ZooKeeperState.new())
DELETE = string(b"/a") + i4(-1)


class Ends:
    """Both ends of a link: its `Host`, and ZooKeeper's leader."""

    outstanding_bytes, is_writable, snapshot = 0, True, SNAPSHOT

    def __init__(self, ensemble=ENSEMBLE, wants_snapshot=False, take_dump=None, **state):
        self.tree, self.proposed = Tree(TreeOptions()), []
        usual = {"phase": Phase.FOLLOWING, "generation": GENERATION, "epoch": EPOCH, "legacy_zxid": LAST}
        self.tree.migration = Migration(**usual | state)
        add_session(self.tree, SESSION, 9_000)
        self.link = Link(
            self, ensemble, link=LINK, member=101, nonce=b"n", wants_snapshot=wants_snapshot, take_dump=take_dump
        )
        self.link.opened()

    def propose(self, commands):
        assert commands
        self.proposed += commands
        return self.is_writable

    def take_active_sessions(self):
        return [(SESSION, 9_000), (24, 8_000)]

    def offload(self, job, then):
        self.job, self.compared = job, then

    def say(self, kind, zxid=0, data=None):
        """Send a packet, and return the link's answer."""
        self.link.take_output()
        self.link.received(encode_packet(kind, zxid, data) + self.snapshot * (kind is Kind.SNAP))
        return self.link.take_output()

    def begin(self, kind=Kind.DIFF, epoch=EPOCH, zxid=LAST):
        self.say(Kind.LEADERINFO, epoch << 32)
        self.say(kind, zxid)
        return self

    def sync(self, kind=Kind.DIFF, epoch=EPOCH):
        self.begin(kind, epoch).say(Kind.NEWLEADER, data=b"")
        self.say(Kind.UPTODATE)
        self.proposed.clear()
        return self

    def inform(self, change=CHECK, session=SESSION, cxid=5):
        txn = files.txn(self.link.received_zxid + 1, *multi(change), session, cxid)
        self.say(Kind.INFORM, data=txn)
        return txn

    def forward(self, index, op=Op.DELETE, record=DELETE, identities=b""):
        self.link.forward(index, encode_command(0, SESSION, 31, 32, op, identities, record))
        return self.link.take_output()

    @property
    def has_diverged(self):
        return [HEAD.unpack_from(each)[3:5] for each in self.proposed] == [(GENERATION, Command.DIVERGE)]


def foreign(txn):
    return legacy_txn(LINK, 0, 0, 0, TxnRequest(), txn)


def linking(commands, epoch, zxid=0, strays=0, servers=ENSEMBLE.servers):
    up = link_command(Command.LINK_UP, LINK, i8(epoch) + i8(zxid) + i8(strays) + string(encode_servers(servers)))
    return [link_command(Command.LINK, LINK, generation=GENERATION), *commands, up]


def test_a_sync_logs_each_committed_txn_once_and_no_mere_proposal():
    ends = Ends(servers=encode_servers([OldServer(12, "stored:1"), OldServer(13, "stored:1")]))
    assert ends.link.take_output() == encode_packet(16, 0, i8(0x7A6E00000065) + i4(0x10000) + i8(0))
    assert ends.say(Kind.LEADERINFO, 8 << 32) == encode_packet(18, LAST, i4(-1))
    ends.say(Kind.DIFF, LAST + 3)
    txns = [files.txn(LAST + n, *files.delete(b"/a")) for n in range(5)]
    for n in (0, 1, 2, 4):
        ends.say(Kind.PROPOSAL, LAST + n, txns[n])
    for kind, n in [(Kind.COMMIT, 0), (Kind.COMMIT, 1), (Kind.COMMITANDACTIVATE, 2), (Kind.COMMIT, 3)]:
        ends.say(kind, LAST + n)
    ends.say(Kind.INFORMANDACTIVATE, LAST + 3, i8(11) + txns[3])
    ends.link.check_moved(SESSION, print)
    assert (ends.forward(7), ends.say(Kind.PING), ends.link.backlog) == (b"", b"", 3)
    config = b"server.11=leader:1:2\nserver.12=leader:1:2"
    assert ends.say(Kind.NEWLEADER, data=config) == ends.say(Kind.UPTODATE) == encode_packet(Kind.ACK, 8 << 32)
    servers = [*ENSEMBLE.servers, OldServer(12, "leader:1"), OldServer(13, "stored:1")]
    assert (ends.proposed, ends.link.backlog) == (linking(map(foreign, txns[1:4]), 8, servers=servers), 0)
    for n, op, hosts in [(4, Op.SET_DATA, ["leader:1"] * 2), (5, Op.RECONFIG, ["leader:1", "new:1"])]:
        ends.say(Kind.INFORM, data=files.txn(LAST + n, op, files.set_data(b"/c", b"server.12=new:1:2", 1)[1]))
        assert [each.peer for each in ends.link.servers] == hosts


def test_a_snapshot_is_asked_for_without_a_whole_tree_and_after_a_gap():
    for ends in (Ends(legacy_zxid=0), Ends(is_loading=True), Ends(wants_snapshot=True)):
        assert ends.say(Kind.LEADERINFO, EPOCH << 32) == encode_packet(Kind.ACKEPOCH, -1, i4(-1))
    assert Ends(is_loading=True).begin().link.has_ended
    ends = Ends(wants_snapshot=True).sync()
    assert not ends.link.wants_snapshot
    ends.say(Kind.INFORM, data=files.txn(LAST + 2, *files.delete(b"/a")))
    assert (ends.link.wants_snapshot, ends.proposed, hexes(ends.link.problem)) == (True, [], [LAST + 2, LAST])


def hexes(text):
    return [int(word.strip(";"), 16) for word in text.split() if word.startswith("0x")]


def test_a_packet_out_of_place_ends_the_link_and_is_named():
    order = [Kind.LEADERINFO, Kind.DIFF, Kind.NEWLEADER, Kind.UPTODATE]
    for count, kind in [
        (0, Kind.DIFF),
        (1, Kind.PING),
        (2, Kind.UPTODATE),
        (2, Kind.ACK),
        (3, Kind.NEWLEADER),
        (3, Kind.ACK),
        (4, Kind.UPTODATE),
        (4, Kind.REVALIDATE),
    ]:
        ends = Ends()
        ends.link.received(b"".join(encode_packet(each, EPOCH << 32, bytes(9)) for each in [*order[:count], kind]))
        ends.link.end("later")
        assert (kind.name in ends.link.problem, ends.link.take_output(), ends.proposed) == (True, b"", [])
    for kind in (Kind.INFORM, Kind.INFORMANDACTIVATE, Kind.REVALIDATE):
        (ends := Ends().sync()).say(kind)
        assert ends.link.has_ended


def test_a_former_leader_or_a_refused_login_ends_the_link_at_once():
    ends = Ends().begin(Kind.TRUNC, epoch=4)
    assert ([each for each in ends.link.problem if each.isdigit()], ends.proposed) == (["4", "6"], [])
    for answer, named in [(encode_sasl(b"", -1), "refuses"), (encode_packet(Kind.LEADERINFO, 0), "protocol")]:
        ends = Ends(replace(ENSEMBLE, login=("ann", "secret")))
        assert ends.link.take_output() == bytes.fromhex("5f2435013501edcc") + i4(0) + string(b"")
        ends.link.received(answer)
        assert named in ends.link.problem


def test_a_leader_is_judged_by_the_last_epoch_seen_even_if_that_had_no_txn():
    assert [Ends(epoch=9).begin(epoch=each).link.has_ended for each in (8, 9)] == [True, False]


def test_trunc_is_a_divergence_only_if_a_later_leader_lacks_a_txn_that_counts():
    for epoch, state, expected in [
        (EPOCH, {}, (False, False)),
        (EPOCH, {"legacy_zxid": EPOCH << 32}, (True, False)),
        (9, {"legacy_zxid": EPOCH << 32}, (True, False)),
        (9, {"phase": Phase.OWN}, (True, False)),
        (9, {"phase": Phase.FROZEN}, (False, True)),
        (9, {}, (False, True)),
    ]:
        ends = Ends(**state).begin(Kind.TRUNC, epoch, LAST - 3)
        assert (ends.link.has_ended, ends.link.wants_snapshot, ends.has_diverged) == (True, *expected)
    assert (hexes(ends.link.problem), "epoch 9" in ends.link.problem) == ([LAST - 3, LAST], True)
    assert ends.proposed[0].endswith(ends.link.problem.encode())


def test_txns_that_come_while_a_snapshot_is_compared_follow_its_pieces():
    for epoch, zxid in [(EPOCH, LAST), (9, 9 << 32)]:
        ends = Ends().sync(Kind.SNAP, epoch)
        txn = ends.inform()
        assert (ends.proposed, ends.link.snapshot_bytes) == ([], len(SNAPSHOT))
        ends.compared(Resync(LAST, [b"one", b"two"], stray_writes=17))
        pieces = [link_command(Command.LINK_LOAD, LINK, each) for each in (b"one", b"two")]
        assert ends.proposed == [*linking(pieces, epoch, zxid, 17), foreign(txn)]


def test_a_snapshot_that_is_unusable_behind_or_too_late_is_not_loaded():
    for epoch, result, has_diverged, named in [
        (EPOCH, MigrationError("no ACL"), False, ": no ACL"),
        (EPOCH, KeyError(7), False, "KeyError(7)"),
        (EPOCH, Resync(LAST - 1, loss="lacks /a"), False, ""),
        (EPOCH, Resync(LAST, loss="lacks /a"), True, "lacks /a"),
        (9, Resync(LAST - 1, loss="lacks /a"), True, "lacks /a"),
    ]:
        ends = Ends().sync(Kind.SNAP, epoch)
        ends.compared(result)
        ends.compared(Resync(LAST))
        assert (ends.link.has_ended, ends.has_diverged, named in ends.link.problem) == (True, has_diverged, True)


def test_a_write_goes_out_with_its_logins_and_is_answered_once_by_its_own_txn():
    ends, logins = Ends().sync(), encode_identities([(b"digest", b"ann:x")])
    for index, cxid, given, sent in [(7, -8, logins, logins), ((1 << 31) + 9, -10, b"", i4(0))]:
        request = i8(SESSION) + i4(cxid) + i4(Op.DELETE) + DELETE
        assert ends.forward(index, identities=given) == encode_packet(Kind.REQUEST, -1, request, sent)
    ends.forward(11, Op.SYNC, string(b"/" * 500))
    assert ends.link.largest_unanswered_bytes == HEAD.size + len(logins + DELETE)
    other, own, again = (ends.inform(session=session, cxid=-8) for session in (24, SESSION, SESSION))
    assert ends.proposed == [
        foreign(other),
        legacy_txn(LINK, SESSION, 31, 32, TxnRequest(Op.DELETE), own),
        foreign(again),
    ]
    ends.inform(cxid=-10)
    assert ends.link.largest_unanswered_bytes == 0


def test_sessions_are_claimed_after_a_freeze_and_when_their_client_comes():
    ends = Ends(phase=Phase.FROZEN).begin()
    ends.say(Kind.NEWLEADER)
    assert ends.say(Kind.UPTODATE).endswith(encode_packet(Kind.REVALIDATE, -1, i8(SESSION) + i4(9_000)))
    for index in (7, 8):
        assert ends.forward(index, ATTACH, i4(7_000)).startswith(encode_packet(6, -1, i8(SESSION) + i4(7_000)))
    assert ends.forward(9, ATTACH, b"").startswith(i4(Kind.REQUEST))
    for is_valid in (False, True, False):
        ends.say(Kind.REVALIDATE, data=i8(SESSION) + bytes([is_valid]))
    for cxid, error in [(-8, 0), (-9, ErrorCode.SESSION_EXPIRED)]:
        txn = ends.inform(cxid=cxid)
        assert ends.proposed[-1] == legacy_txn(LINK, SESSION, 31, 32, TxnRequest(ATTACH, error, True, i4(7_000)), txn)


def test_sessions_are_kept_alive_at_zookeeper_until_the_cutover():
    for phase, touches in [(Phase.FOLLOWING, i8(SESSION) + i4(9_000) + i8(24) + i4(8_000)), (Phase.OWN, b"")]:
        assert Ends(phase=phase).sync().say(Kind.PING, 77) == encode_packet(Kind.PING, 77, touches)
    for state in ({"phase": Phase.FROZEN}, {"is_holding": True}):
        assert i8(SESSION) in Ends(**state).sync().say(Kind.PING)


def test_questions_for_the_owner_of_a_session_are_limited_and_answered_by_their_own_txns(monkeypatch):
    monkeypatch.setattr(link, "MAX_OWNER_QUERIES", 2)
    ends, answers, cxid, moved = Ends().sync(), [], -(1 << 31), failed(ErrorCode.SESSION_MOVED)
    for session in (41, 42, 43):
        ends.link.check_moved(session, answers.append)
    requests = (i8(session) + i4(cxid) + i4(Op.MULTI) + PLACEHOLDER for session in (41, 42))
    assert ends.link.take_output() == b"".join(encode_packet(Kind.REQUEST, -1, each, i4(0)) for each in requests)
    for txn in [
        (moved, 41, 5),
        (moved, 42, cxid),
        (failed(ErrorCode.NO_AUTH), 41, cxid),
        (moved, 42, cxid),
        (moved, 43, cxid),
    ]:
        ends.inform(*txn)
    assert answers == [False, True]


def test_a_link_ends_after_a_silence_or_an_unanswered_write():
    waiting = Ends().sync()
    for ends, silence_ms, limit_ms, named in [
        (Ends().begin(), 300, 700, 700),
        (Ends().sync(), 300, 300, 300),
        (waiting, 5_000, 1_100, 1_101),
    ]:
        ends.link.tick(250, silence_ms)
        ends.say(Kind.PING)
        if ends is waiting:
            ends.forward(7)
        ends.link.tick(limit_ms, silence_ms)
        ends.forward(8)
        assert not ends.link.has_ended
        ends.link.tick(1, silence_ms)
        assert f" {named} ms" in ends.link.problem


def test_a_link_ends_when_the_cluster_has_gone_on_without_it_or_its_log_is_full():
    for state, has_ended in [
        ((GENERATION, 0), False),
        ((30, LINK), False),
        ((30, 0), True),
        ((30, 29), True),
        (None, True),
    ]:
        ends = Ends().sync()
        ends.tree.migration = state and Migration(Phase.FOLLOWING, *state)
        ends.link.applied()
        assert ends.link.has_ended == has_ended
    ends = Ends().sync()
    ends.is_writable = False
    ends.inform()
    assert ends.link.has_ended


def test_only_so_many_bytes_wait_for_zookeeper(monkeypatch):
    monkeypatch.setattr(link, "PENDING_BYTES_LIMIT", limit := 2 * (HEAD.size + len(DELETE)))
    ends = Ends().sync()
    ends.forward(7)
    ends.inform(cxid=-8)
    assert [bool(ends.forward(index)) for index in (8, 9, 10)] == [True, True, False]
    assert f" {limit} bytes" in ends.link.problem


def test_the_log_gets_what_it_has_room_for_and_the_rest_is_limited_beyond_a_snapshot(monkeypatch):
    size = len(foreign(Ends().sync().inform()))
    monkeypatch.setattr(link, "BACKLOG_BYTES_LIMIT", 3 * size)
    monkeypatch.setattr(link, "MAX_LINK_COMMAND_BYTES", 2 * size)
    ends = Ends().sync(Kind.SNAP)
    ends.compared(Resync(LAST, [bytes(2 * size - HEAD.size - 8)]))
    for freed_bytes, backlog in [(0, 5), (1, 4), (2 * size, 3), (2 * size + 1, 2), (0, 5)]:
        ends.outstanding_bytes = link.MAX_PROPOSED_BYTES
        for _ in range(5 - ends.link.backlog):
            ends.inform()
        ends.outstanding_bytes -= freed_bytes
        ends.link.applied()
        assert (ends.link.backlog, ends.link.stage) == (backlog, Stage.UP)
    ends.inform()
    assert (f" {3 * size} bytes" in ends.link.problem, ends.link.backlog) == (True, 0)


def test_a_proposal_counts_against_the_limit_once(monkeypatch):
    txns = {LAST + n: files.txn(LAST + n, *files.delete(b"/a")) for n in (1, 2, 3)}
    monkeypatch.setattr(link, "BACKLOG_BYTES_LIMIT", 2 * len(txns[LAST + 1]))
    ends = Ends().begin()
    for zxid, txn in txns.items():
        ends.say(Kind.PROPOSAL, zxid, txn)
        assert ends.link.has_ended == (zxid == LAST + 3)
        ends.say(Kind.COMMIT, zxid)
    assert ends.link.backlog == 0


def test_a_link_for_a_comparison_only_fetches_the_snapshot_and_its_txns():
    dumps = []
    ends = Ends(take_dump=dumps.append).begin(Kind.SNAP, zxid=LAST + 5)
    assert ends.link.received_zxid == LAST + 5
    txn = ends.inform()
    ends.say(Kind.NEWLEADER)
    ends.say(Kind.UPTODATE)
    assert (dumps, ends.link.has_ended, ends.link.problem, ends.proposed) == (
        [((SNAPSHOT,), LAST + 5, [txn])],
        True,
        "",
        [],
    )


def test_a_snapshot_is_compared_with_a_copy_of_the_tree_which_may_be_ahead_only_after_an_unfinished_load():
    state = ZooKeeperState.new()
    for zxid, change in enumerate([*map(files.create, (b"/b", b"/a")), *[files.set_data(b"/a", b"", 1)] * 2], LAST - 1):
        nodes = to_tree(copy.deepcopy(state)).nodes
        state.replay(decode_txn(files.txn(zxid, *change)))
    for facts, expected in [
        ({}, (True, 0)),
        ({"phase": Phase.FROZEN}, (True, 0)),
        ({"is_loading": True}, (False, 0)),
        ({"phase": Phase.OWN}, (False, 1)),
    ]:
        ends = Ends(**facts)
        ends.snapshot, ends.tree.nodes = snapshot_of(state), dict(nodes)
        ends.sync(Kind.SNAP).tree.nodes.clear()
        result = ends.job()
        assert (bool(result.loss), result.stray_writes) == expected


def test_a_batch_ends_with_the_command_that_fills_it_and_a_command_has_a_limit(monkeypatch):
    monkeypatch.setattr(link, "MAX_PROPOSED_BYTES", 500)
    monkeypatch.setattr(link, "MAX_LINK_COMMAND_BYTES", 1_000)
    ends = Ends().sync(Kind.SNAP)
    ends.compared(Resync(LAST, [bytes(500), bytes(1_000)]))
    assert (len(ends.proposed), ends.link.has_ended) == (2, False)
    ends.link.applied()
    assert (len(ends.proposed), f" {link.MAX_CLUSTER_COMMAND_BYTES} bytes" in ends.link.problem) == (2, True)
