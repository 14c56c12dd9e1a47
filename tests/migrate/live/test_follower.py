"""When a member dials ZooKeeper's servers, which connection it keeps, and what it reports of them."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from unittest.mock import patch

import pytest
from twisted.internet.defer import Deferred, fail
from twisted.internet.error import ConnectionLost, ConnectionRefusedError
from twisted.python.failure import Failure

from tests.jute.factory import i4
from tests.migrate import zookeeper_files as files
from tests.migrate.scripted import ENSEMBLE, LEADER, Migrating
from tests.server.harness import Transport, create, set_data
from znoded.config.old_ensemble import MAX_BUFFER_BYTES
from znoded.daemon.member import _migration
from znoded.jute.ops import Op
from znoded.jute.txns import decode_txn
from znoded.migrate.live.listener import RETREAT_S, SEND_BACK_MS
from znoded.migrate.live.packets import Kind, encode_packet
from znoded.tree.commands import encode_command

MORE = b"server.13=old3:2888:3888\nserver.14=old4:2888:3888:observer"


def hold_dials(cell):
    """End the link, and return the list that gets the address, protocol and Deferred of each dial."""
    dials = []
    cell.follower.connect = lambda *dial: dials.append((*dial, Deferred())) or dials[-1][2]
    cell.hang_up()
    return dials


def accept(dial):
    dial[1].makeConnection(wire := Transport())
    return wire


def test_all_known_voters_are_dialled_once_and_the_first_leader_is_kept():
    cell = Migrating().snap(MORE)
    former, dials = cell.follower.link, hold_dials(cell)
    cell.run(600)
    silent, leader, slow = dials = sorted(dials)
    assert [each[0] for each in dials] == ["old1:2888", LEADER, "old3:2888"]
    wires = [accept(silent), accept(leader)]
    assert (cell.follower.address, former.has_ended, wires[0].value()[23]) == ("", True, cell.member.config.member)
    leader[1].dataReceived(encode_packet(Kind.LEADERINFO, cell.epoch << 32))
    assert (cell.follower.address, cell.follower.link_count, slow[2].called) == (LEADER, 1, True)
    assert (cell.follower.link.id > former.id, "old3" in cell.follower.problem) == (True, False)
    assert [each.aborted for each in (*wires, accept(slow))] == [True, False, True]
    cell.follower.connect = lambda *dial: dials.append(dial)
    cell.run(600)
    assert len(dials) == 3


def test_a_connection_that_comes_too_late_is_closed(cell):
    dials = hold_dials(cell)
    cell.run(300)
    cell.replica.leads = False
    assert accept(dials[0]).aborted
    cell.run()
    cell.replica.leads = True
    cell.run(300)
    assert [accept(each).aborted for each in dials[1:]] == [True, False, False]


@pytest.mark.parametrize(("fixture", "pause_ms", "level"), [("cell", 200, "warn"), ("own", 2_000, "info")])
def test_a_failing_address_is_dialled_at_intervals_and_logged_once(request, levels_of, fixture, pause_ms, level):
    cell, times_ms = request.getfixturevalue(fixture), []

    def connect(address, _protocol):
        times_ms.extend([round(cell.clock.seconds() * 1000)] * (address == LEADER))
        return fail(OSError("no route") if address == LEADER else ConnectionRefusedError())

    assert cell.follower.problem == ""
    cell.follower.connect = connect
    cell.link.connectionLost(Failure(ConnectionLost("reset by peer")))
    cell.run(2 * pause_ms + 300)
    assert times_ms[1] - times_ms[0] == pytest.approx(pause_ms, abs=50)
    assert (levels_of(LEADER, "reset by peer"), levels_of(LEADER, "no route"), levels_of("old1")) == (
        [level],
        [level],
        [],
    )
    assert cell.follower.problem == f"{LEADER}: no route"


def test_the_pause_doubles_while_links_end_early_and_not_after_one_that_lasted_or_an_election(levels_of, cell):
    def pause_ms():
        began_s = cell.clock.seconds()
        cell.hang_up()
        cell.snap()
        return (cell.clock.seconds() - began_s) * 1000

    assert [pause_ms() for _ in range(5)] == pytest.approx([200, 200, 200, 400, 800], abs=51)
    cell.run(10_200)
    assert [pause_ms() for _ in range(6)] == pytest.approx([200, 200, 200, 200, 400, 800], abs=51)
    cell.hang_up()
    cell.replica.leads = False
    cell.run(100)
    cell.replica.leads = True
    assert [pause_ms(), pause_ms()] == pytest.approx([100, 200], abs=51)
    assert (cell.follower.link_count, levels_of(LEADER, f"epoch {cell.epoch}")) == (14, ["info"] * 14)


def test_only_a_serving_leader_of_the_applied_term_keeps_a_link():
    for change in (
        lambda cell: setattr(cell.replica, "leads", False),
        lambda cell: setattr(cell.replica, "term", 2),
        lambda cell: setattr(cell.member.availability, "serving", False),
        lambda cell: setattr(cell.tree, "migration", None),
        lambda cell: cell.control.stop(),
    ):
        cell = Migrating().snap()
        change(cell)
        cell.run(400)
        assert (cell.wire.aborted, cell.follower.link, LEADER in cell.follower.problem) == (True, None, True)


def test_a_diverged_cluster_dials_nobody(cell, levels_of):
    cell.inform(files.delete(b"/missing"))
    assert (cell.wire.aborted, levels_of("DIVERGED", "/missing")) == (True, ["error"])
    dials = hold_dials(cell)
    cell.run(400)
    assert dials == []


def test_a_lost_link_sends_clients_away_also_with_a_full_disk_and_is_logged_once_before_the_next(cell):
    client, cell.replica.writable = cell.client(), False
    dials = hold_dials(cell)
    cell.run(300)
    assert (client.is_closed, cell.migration.is_up) == (True, True)
    cell.replica.writable = True
    cell.clock.pump([0.05] * 6)
    assert (len(cell.replica.collected), dials) == (1, [])
    cell.run(100)
    assert (cell.migration.is_up, len(dials)) == (False, 2)


def test_after_the_cutover_a_lost_link_costs_no_connection_and_a_stray_write_is_logged(cell, levels_of):
    client, other_link = cell.client(), cell.migration.link + 1
    cell.follower.forward(other_link, 7, encode_command(0, 41, 0, 0, Op.CLOSE_SESSION, b"", b""))
    cell.run()
    assert cell.requests() == []
    cell.step(cell.control.cutover(), cell.answer)
    cell.inform(files.create(b"/stray"), session=-2)
    for _ in range(2):
        cell.follower.stray_write(other_link, decode_txn(files.txn(7, *files.delete(b"/a"))))
        cell.hang_up()
    assert levels_of("ALARM") == levels_of("0xfffffffffffffffe", hex(cell.state.zxid), "/stray") == ["error"]
    assert (client.is_closed, cell.migration.is_up) == (False, False)


@pytest.mark.parametrize(
    ("tick_ms", "timeouts_ms", "limit_ms"),
    [(100, [], 500), (100, [4_000], 500), (500, [9_000, 4_400], 2_200), (2_300, [4_000], 2_300)],
)
def test_the_leader_may_be_silent_for_half_the_shortest_timeout_between_a_tick_and_the_sync_limit(
    tick_ms, timeouts_ms, limit_ms
):
    cell = Migrating(replace(ENSEMBLE, tick_ms=tick_ms)).snap()
    cell.inform((Op.CREATE_SESSION, i4(300)), cxid=0)
    for timeout_ms in timeouts_ms:
        cell.client(timeout_ms)
    cell.say(Kind.PING)
    cell.pings = False
    cell.run(limit_ms + 150)
    assert f" {limit_ms} ms" in cell.follower.problem


def test_a_session_is_reported_once_for_each_time_that_it_is_heard(cell):
    client, cell.pings, reported = cell.client(), False, []
    live = cell.member.sessions.get(client.session_id)
    began_ms = cell.member.state.monotonic_ms()
    for elapsed_ms, heard_ms in [(10, 5), (20, 9), (30, 20)]:
        cell.member.state.monotonic_ms, live.contact_ms = partial(int, began_ms + elapsed_ms), began_ms + heard_ms
        cell.run(cell.member.config.session_timeout_min_ms // 3 + 100)
        reported.append([bool(each.data) for each in cell.packets()])
    assert reported == [[True], [False], [True]]


def test_the_size_of_requests_is_lowered_after_one_above_twice_the_proven_size(levels_of):
    follower = Migrating(replace(ENSEMBLE, max_buffer_bytes=9_000_000)).follower
    for size_bytes, limit_bytes in [(2 * MAX_BUFFER_BYTES, 9_000_000), (2 * MAX_BUFFER_BYTES + 1, MAX_BUFFER_BYTES)]:
        follower.lower_max_buffer(size_bytes)
        assert follower.ensemble.max_buffer_bytes == limit_bytes
    assert levels_of(f"of {size_bytes} ", f"above {limit_bytes} ") == ["error"]


def test_after_a_gap_a_snapshot_is_asked_for_until_one_has_come(cell):
    cell.open.add("old1:2888")
    cell.commit(files.create(b"/missed"))
    cell.inform(files.create(b"/b"))
    assert cell.greet() == -1
    cell.hang_up()
    cell.snap().hang_up()
    assert cell.greet() == cell.state.zxid


def test_a_snapshot_that_cannot_be_read_ends_the_link(cell, monkeypatch):
    monkeypatch.setattr("znoded.migrate.live.link.resync", lambda *_: {}["unreadable"])
    cell.hang_up()
    assert (cell.snap().wire.aborted, "unreadable" in cell.follower.problem) == (True, True)


def test_a_new_link_allows_one_tick_of_silence():
    cell = Migrating(replace(ENSEMBLE, tick_ms=300)).snap()
    cell.pings = False
    cell.run(450)
    assert " 300 ms" in cell.follower.problem


def test_a_server_that_only_accepts_the_connection_keeps_no_other_from_being_dialled():
    cell = Migrating(replace(ENSEMBLE, login=("ann", "secret")))
    cell.open.add("old1:2888")
    cell.run(300)
    assert (cell.follower.address, cell.wire.aborted) == ("", False)


def test_a_write_that_is_applied_just_after_the_link_has_ended_is_not_sent(cell):
    client = cell.client()
    client.send(set_data(1, b"/a"))
    cell.link.connectionLost()
    assert (cell.requests(), client.replies()) == ([], [])


def retreat(cell):
    cell.parts.migration.retreated()
    cell.run(int(RETREAT_S * 1000))


def stop_member(cell):
    with patch("znoded.daemon.member.make_control", return_value=cell.control):
        Deferred.fromCoroutine(_migration(cell.member, cell.parts.migration).stop())


@pytest.mark.parametrize("send_back", [retreat, stop_member])
def test_a_client_is_sent_back_to_zookeeper_only_when_its_write_is_answered(cell, send_back):
    writer, idle = cell.client(), cell.client()
    writer.send(create(1, b"/lock"))
    cell.migration.own_config = b""  # as a retreat leaves it
    send_back(cell)
    cell.run(1_000)
    assert (writer.is_closed, idle.is_closed) == (False, True)
    cell.answer(files.create(b"/lock"))
    cell.run()
    assert (writer.replies(), writer.is_closed, writer.transport.aborted) == ([(1, 0)], True, False)


def test_a_client_whose_write_is_never_answered_is_sent_back_too_and_a_later_one_stays(cell):
    writer = cell.client()
    writer.send(create(1, b"/lock"))
    done = cell.parts.migration.send_clients_back()
    later = cell.connect()
    cell.run(SEND_BACK_MS + 100)
    assert (done.called, writer.transport.aborted, later.is_closed) == (True, True, False)
