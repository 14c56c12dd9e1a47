"""The routes by which `znoded migrate run` reads the board and hands a member the client ports, in memory."""

from __future__ import annotations

import pytest
from twisted.internet.defer import Deferred, succeed
from twisted.internet.error import CannotListenError

from tests.admin.harness import SUPER, Admin
from tests.migrate.scripted import Migrating
from znoded.common.feature_level import Level
from znoded.migrate.in_place.handover import PORTS_TAKEN, BoardAccess, Handover, InPlace
from znoded.net.tls.contexts import TlsFilesError
from znoded.tree.migration.state import Board, Phase
from znoded.zab_raft.storage.files import Files

BOARD = Board(1, True, 5, {3: 2, 5: 4}).encode().hex()


class Port:
    is_open, error = True, None

    async def withhold(self):
        self.is_open = False

    async def resume(self):
        assert not self.is_open
        if self.error:
            raise self.error
        self.is_open = True


class Member(Migrating):
    def start(self, data_dir=None):
        self.listeners, self.done, self.files = [Port(), Port()], [], Files()
        self.synced = []
        self.files.sync_directory = self.synced.append
        handover = data_dir and Handover(
            str(data_dir), self.listeners, lambda: succeed(self.done.append("drop")), self.files
        )
        if handover:
            self.step(handover.start())
        self.boards = BoardAccess(self.tree, self.member.availability, self.replica, self.clock)
        self.admin = Admin(InPlace(self.boards, handover, lambda: self.done.append("stop")), settle=self.commit_all)
        return self

    def post(self, route):
        status, self.body = self.admin.json(f"/migration/in-place/{route}", method="POST", user=SUPER)
        return status

    def read_state(self):
        assert self.post("look") == 200
        return self.body["cluster"]

    @property
    def open_count(self):
        return sum(each.is_open for each in self.listeners)


@pytest.fixture
def member():
    return Member().snap().start()


def test_a_look_shows_the_phase_and_the_board(member):
    for wrong in ("zz", "00"):
        assert (member.post(f"board?board={wrong}"), "'field': 'board'" in str(member.body)) == (400, True)
    assert member.post(f"board?board={BOARD}") == 200
    assert member.read_state() == {"phase": "following", "zxid": member.tree.zxid, "is_linked": True, "board": BOARD}
    member.migration.is_holding = True
    assert member.read_state()["phase"] == "switching"
    member.migration.phase, member.migration.is_up = Phase.FROZEN, False
    assert (member.read_state()["phase"], member.read_state()["is_linked"]) == ("frozen", False)
    member.tree.migration, empty = None, Board().encode().hex()
    assert member.read_state() == {"phase": "none", "zxid": member.tree.zxid, "is_linked": False, "board": empty}
    assert member.post(f"board?board={BOARD}") == 409


def test_the_board_needs_a_serving_member_its_feature_level_and_a_log(member, monkeypatch):
    for owner, name, value, expected in [
        (member.member.availability, "serving", False, (False, 409)),
        (member.tree, "level", Level.SAFETY - 1, (False, 409)),
        (member.replica, "writable", False, (True, 409)),
        (member.tree, "level", Level.SAFETY, (True, 200)),
    ]:
        with monkeypatch.context() as patch:
            patch.setattr(owner, name, value)
            assert (bool(member.read_state()), member.post(f"board?board={BOARD}")) == expected


def test_a_look_in_a_cluster_waits_five_seconds_for_the_leader(member):
    member.control.stop()
    rounds, seen = [], []
    member.replica.standalone, member.replica.confirm_reads = False, rounds.append
    for delay_s, is_confirmed in [(4.9, True), (0, False), (5.1, True)]:
        Deferred.fromCoroutine(member.boards.read_state()).addBoth(seen.append)
        member.clock.advance(delay_s)
        rounds.pop()(is_confirmed)
    assert [each and each.phase for each in seen] == ["following", None, None]


def test_the_ports_are_open_from_their_handover_to_their_release_also_after_a_restart(member, tmp_path):
    assert [member.post(route) for route in ("take-ports", "release-ports", "stop")] == [409] * 3
    assert (member.start(tmp_path).post("release-ports"), member.open_count, member.done) == (200, 0, [])
    assert (member.post("take-ports"), member.open_count, member.post("stop")) == (200, 2, 409)
    (tmp_path / PORTS_TAKEN).unlink()
    assert (member.post("take-ports"), member.start(tmp_path).open_count) == (200, 2)
    assert (member.post("release-ports"), member.open_count, member.synced) == (200, 0, [str(tmp_path)])
    assert (member.post("stop"), member.done) == (200, ["drop", "stop"])
    assert member.start(tmp_path).open_count == 0


def test_a_handover_that_fails_leaves_all_ports_as_they_were(member, tmp_path):
    member.start(tmp_path)
    for error in (CannotListenError("", 2181, "in use"), TlsFilesError("no key")):
        member.listeners[1].error = error
        assert (member.post("take-ports"), member.open_count, list(tmp_path.iterdir())) == (409, 0, [])
        assert str(error) in str(member.body)
    (tmp_path / PORTS_TAKEN).mkdir()
    member.listeners[1].error = None
    assert (member.post("take-ports"), member.open_count) == (409, 0)
    member.start(tmp_path)
    assert (member.post("take-ports"), member.post("release-ports"), member.open_count) == (409, 409, 2)
    assert str(tmp_path / PORTS_TAKEN) in str(member.body)


def test_clients_are_dropped_only_when_no_port_would_take_them_again(member, quick_path):
    open_counts = []
    handover = Handover(
        str(quick_path), member.listeners, lambda: succeed(open_counts.append(member.open_count)), member.files
    )
    for step in (handover.start, handover.take_ports, handover.release_ports):
        member.step(step())
    assert open_counts == [0]
