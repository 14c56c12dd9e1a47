"""The operator's steps of a live migration, against a scripted ZooKeeper leader."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.admin.harness import SUPER, Admin
from tests.jute.factory import i4
from tests.migrate import zookeeper_files as files
from tests.migrate.scripted import CLIENT_PORT, LEADER, Migrating
from tests.server.harness import get_data, set_data
from tests.tree.following import EPOCH, OLD
from znoded.api.errors import ApiError
from znoded.config import parse
from znoded.config.schema import MigrateConfig
from znoded.daemon.server import api_backend
from znoded.jute.ops import Op
from znoded.migrate.checks.named import Check
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.first_start import take_over_zookeeper_data
from znoded.migrate.files.snapshot import read_snapshot
from znoded.migrate.live.control import DIGEST_CHECK_S, StepRefused
from znoded.migrate.live.packets import Kind
from znoded.migrate.live.routes import Migration
from znoded.migrate.live.status import GUESSABLE
from znoded.tree.migration.commands import set_board
from znoded.tree.migration.state import Board, Phase
from znoded.tree.sessions import zookeeper_password
from znoded.tree.txn_records import TxnRequest


def status(cell):
    return cell.step(cell.control.status())


def test_status_names_each_step_and_what_blocks_it():
    cell = Migrating()
    cell.open = {CLIENT_PORT}
    cell.hang_up()
    cell.run(500)
    assert (status(cell).step, "no quorum port is open" in status(cell).blockers[0]) == ("follow", True)
    cell.open.add(LEADER)
    cell.snap().inform((Op.CREATE_SESSION, i4(10_000)), cxid=0)
    report = status(cell)
    assert (report.step, report.sessions_elsewhere, report.open_ports) == ("move", [hex(OLD)], [CLIENT_PORT])
    with pytest.raises(StepRefused) as refused:
        cell.step(cell.control.cutover())
    assert refused.value.blockers == report.blockers
    cell.connect().shake(OLD, zookeeper_password(OLD))
    cell.answer()
    assert status(cell).step == "close"
    cell.open.remove(CLIENT_PORT)
    assert (status(cell).step, status(cell).blockers) == ("cutover", [])
    cell.step(cell.control.cutover(), cell.answer)
    assert (status(cell).step, GUESSABLE in status(cell).warnings) == ("finish", True)
    cell.step(cell.control.finish())
    assert (status(cell).step, status(cell).passwords_guessable) == ("none", False)
    client = cell.connect()
    client.shake()
    cell.commit_all()
    client.established()
    assert client.password != zookeeper_password(client.session_id)


def test_the_cutover_closes_no_connection_and_loses_no_write(cell):
    client = cell.client()
    client.send(set_data(1, b"/a"))

    def write_under_the_marker():
        if cell.migration.is_holding:
            client.send(set_data(2, b"/a"))
            cell.answer(files.set_data(b"/a", b"x", 1))

    assert cell.step(cell.control.cutover(), write_under_the_marker)["zxid"] == (EPOCH + 64 << 32) + 1
    assert (client.replies(), client.is_closed, cell.member.availability.ends_sessions) == (
        [(1, 0), (2, 0)],
        False,
        True,
    )


def test_a_cutover_whose_link_is_lost_says_so(cell):
    with pytest.raises(StepRefused, match="the link was lost"):
        cell.step(cell.control.cutover(), lambda: cell.migration.is_holding and cell.hang_up())
    assert cell.migration.phase is Phase.FOLLOWING


def test_no_waiver_cuts_over_during_an_undo(cell):
    cell.replica.propose([set_board(0, Board(1, is_undoing=True))])
    cell.commit_all()
    with pytest.raises(StepRefused, match="being undone"):
        cell.step(cell.control.cutover(waive=set(Check)), cell.answer)
    cell.step(cell.control.cutover(force=True), cell.answer)
    assert cell.migration.phase is Phase.OWN


def test_a_write_at_zookeeper_after_the_cutover_is_an_alarm_also_in_a_snapshot(own):
    own.inform(files.create(b"/stray"))
    assert "ALARM: ZooKeeper took 1 writes" in status(own).blockers[0]
    own.elect()
    own.commit(files.create(b"/unseen"))
    assert (own.snap().migration.stray_writes, b"/stray" in own.tree.nodes) == (2, False)


def test_a_digest_that_differs_blocks_the_cutover_and_ends_the_following_if_a_write_is_lost(cell):
    assert cell.step(cell.control.verify()).digest == "equal"
    cell.state.nodes[b"/a"] = i4(1) + b"!" + cell.state.nodes[b"/a"][4:]
    cell.inform(files.create(b"/b"))
    assert "has other data in '/a'" in status(cell).blockers[0]
    cell.clock.advance(DIGEST_CHECK_S)
    cell.commit_all()
    assert status(cell).step == "decide"
    with pytest.raises(StepRefused, match="--discard"):
        cell.step(cell.control.follow())
    cell.step(cell.control.follow(discard=True))
    cell.snap().inform(files.create(b"/d"))
    assert cell.step(cell.control.verify()).digest == "equal"


def test_force_takes_over_without_a_link_but_not_without_a_tree(cell):
    empty = Migrating()
    with pytest.raises(StepRefused, match="whole tree"):
        empty.step(empty.control.cutover(force=True))
    cell.hang_up()
    cell.step(cell.control.cutover(force=True))
    assert cell.tree.orders_writes


def test_client_addresses_that_the_leader_has_named_stay_known(cell):
    for config in (b"server.13=old3:2888:3888:participant;0.0.0.0:2181\nversion=1", b"server.13=old3:2888:3888\n"):
        cell.hang_up()
        cell.snap(config)
    cell.open.add("old3:2181")
    assert status(cell).open_ports == ["old3:2181"]


def test_the_way_back_keeps_connections_and_forwards_what_waited(cell):
    client = cell.client()
    cell.step(cell.control.cutover(), cell.answer)
    zxid = cell.step(cell.control.freeze())["zxid"]
    cell.state, _ = read_snapshot(cell.control.snapshot(zxid))
    cell.state.zxid = zxid
    client.send(get_data(1, b"/a"), set_data(2, b"/a"))
    assert (cell.greet(), client.replies(), status(cell).step) == (None, [(1, 0)], "start-zookeeper")
    cell.epoch = (zxid >> 32) + 1
    cell.greet()
    cell.state.zxid = cell.epoch << 32
    cell.say(Kind.DIFF, zxid)
    cell.say(Kind.NEWLEADER, cell.state.zxid, b"")
    cell.say(Kind.UPTODATE)
    cell.answer(files.set_data(b"/a", b"x", 1))
    assert (client.replies(), cell.tree.zxid) == ([(2, 0)], (cell.epoch << 32) + 1)
    with pytest.raises(StepRefused, match="phase following"):
        cell.step(cell.control.thaw())


def test_a_download_ends_when_the_cell_thaws(own):
    chunks = own.control.snapshot(own.step(own.control.freeze())["zxid"])
    own.step(own.control.thaw())
    with pytest.raises(StepRefused, match="not frozen"):
        next(chunks)


@pytest.mark.parametrize(
    ("method", "name", "body", "is_operator", "code"),
    [
        (b"GET", b"", b"", False, 200),
        (b"GET", b"verify", b"", False, 200),
        (b"GET", b"cutover", b"", True, 405),
        (b"GET", b"snapshot", b"", False, 401),
        (b"GET", b"snapshot", b"", True, 400),
        (b"POST", b"status", b"", True, 404),
        (b"POST", b"cutover", b'{"force": true}', False, 401),
        (b"POST", b"cutover", b'{"force": "no"}', True, 400),
        (b"POST", b"finish", b'{"force": true}', True, 400),
        (b"POST", b"finish", b"[" * 5_000, True, 400),
        (b"POST", b"finish", b"", True, 409),
        (b"POST", b"freeze", b"", True, 409),
    ],
)
def test_steps_are_for_operators_and_bad_requests_change_nothing(cell, method, name, body, is_operator, code):
    admin = Admin(Migration(cell.control), settle=lambda: cell.run(100))
    user = SUPER if is_operator else ""
    status, answer = admin.json(f"/migration/{name.decode()}", method=method.decode(), body=body, user=user)
    assert (status, type(answer)) == (code, dict)
    assert cell.migration.phase is Phase.FOLLOWING


def test_a_following_member_does_not_import_zookeepers_directory(tmp_path):
    data, _, _ = files.unpack("3.8.0-gz-torn-log", tmp_path)
    config = replace(parse({"data_dir": str(data)}), migrate=MigrateConfig("zoo.cfg"))
    with pytest.raises(MigrationError, match="must be a new one"):
        take_over_zookeeper_data(config, None).send(None)


def test_the_native_api_reads_and_says_why_it_does_not_write(cell):
    backend = api_backend(cell.parts)
    cell.step(backend.read_barrier())
    with pytest.raises(ApiError) as refused:
        cell.step(backend.write(TxnRequest(0, (), (), ()), ()))
    assert "until the cutover" in refused.value.body["message"]
