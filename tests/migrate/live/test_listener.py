"""What the events of a migration mean for a member's clients, and for the reads that wait for ZooKeeper."""

from __future__ import annotations

from tests.jute.factory import request, string
from tests.migrate import zookeeper_files as files
from tests.server.harness import close, set_data
from znoded.jute.ops import Op
from znoded.migrate.checks.named import Check


def test_reads_that_come_during_a_barrier_share_the_next_one(cell):
    listener, answers = cell.parts.migration, []
    for _ in range(3):
        listener.confirm(answers.append)
    listener.barrier_passed(-7)
    for count in (0, 1):
        assert answers == [True] * count
        cell.answer()
    assert (answers, cell.requests()) == ([True] * 3, [])


def test_a_barrier_that_has_failed_confirms_no_later_read(cell):
    listener, answers = cell.parts.migration, []
    for _ in range(2):
        listener.confirm(answers.append)
    [(session, cxid, op, _)] = cell.requests()
    listener.state_replaced()
    listener.confirm(answers.append)
    cell.inform((op, bytes(4)), session, cxid)
    assert answers == [False] * 2
    cell.hang_up()
    assert answers == [False] * 3
    cell.replica.writable = False
    listener.confirm(answers.append)
    assert answers == [False] * 4


def test_a_snapshot_of_the_cluster_without_the_link_ends_it(cell):
    cell.migration.link = 0
    cell.parts.migration.state_replaced()
    assert cell.wire.aborted


def test_a_lost_link_forgets_the_sessions_that_were_opening_and_keeps_those_that_were_closing(cell):
    closing, opening, new = cell.client(), cell.connect(), cell.connect()
    closing.send(close(1))
    opening.shake()
    cell.commit_all()
    cell.hang_up()
    assert [each.is_closed for each in (closing, opening, new)] == [True, True, False]
    assert ([each.closing for each in cell.member.sessions], len(cell.member.state.opening)) == ([False], 0)


def test_the_cutover_gives_sessions_a_full_timeout_and_ends_the_waiting_for_zookeeper(cell, levels_of):
    client, answers = cell.client(), []
    began_ms = cell.member.state.monotonic_ms() + 100
    cell.member.state.monotonic_ms = lambda: began_ms
    cell.parts.migration.confirm(answers.append)
    cell.requests()
    zxid = cell.step(cell.control.cutover(), cell.answer)["zxid"]
    assert cell.member.sessions.get(client.session_id).silent_since_ms >= began_ms
    client.send(request(1, Op.SYNC, string(b"/")))
    assert (client.replies(), answers, levels_of("this cluster", hex(zxid))) == ([(1, 0)], [True], ["info"])


def test_clients_reconnect_two_seconds_after_a_retreat_unless_it_has_ended(cell):
    client, new = cell.client(), cell.connect()
    cell.step(cell.control.retreat(set(Check)))
    cell.step(cell.control.follow())
    cell.run(2_000)
    cell.step(cell.control.retreat(set(Check)))
    cell.run(1_800)
    assert not client.is_closed
    cell.run(300)
    assert (client.is_closed, new.is_closed) == (True, False)


def test_a_member_without_a_link_of_its_own_applies_what_the_leaders_brings(cell):
    client, listener = cell.client(), cell.parts.migration
    listener.follower = None
    client.send(set_data(1, b"/a"))
    cell.inform(files.create(b"/b"))
    assert (cell.requests(), b"/b" in cell.tree.nodes) == ([], True)
    listener.follower = cell.follower
    cell.step(cell.control.cutover(), cell.answer)
    listener.follower = None
    cell.inform(files.create(b"/stray"))
    assert cell.migration.stray_writes == 1
