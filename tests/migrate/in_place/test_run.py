"""Whole runs of `znoded migrate run` on one modelled machine: what it does, in which order, and after which failure."""

from __future__ import annotations

import errno
from dataclasses import replace
from http.client import IncompleteRead
from pathlib import Path

import pytest

from tests.migrate.in_place.host import LINES, OPTIONS, TIMEOUT_S, ZXID, interrupt, lacking
from znoded.migrate.checks.named import CHECKS
from znoded.migrate.errors import RequestFailed
from znoded.migrate.in_place import interface
from znoded.migrate.in_place.failure import FENCED_TEXT
from znoded.migrate.in_place.rendezvous import Status
from znoded.migrate.in_place.steps import FREEZE_KEY, Freeze, Listens, Stage
from znoded.migrate.in_place.work_dir import Mark
from znoded.tree.migration.state import Board

MOVE = ["restart", "take-ports", "stop", "restart"]
RETURN = ["release-ports", "restart", "leave"]


@pytest.fixture(autouse=True)
def early_reminders(monkeypatch):
    monkeypatch.setattr(interface, "REMINDER_S", 1.0)


def test_a_migration_and_its_undo_leave_zookeeper_with_its_files_and_the_clusters_tree(host):
    original, console = host.zoo_cfg.read_bytes(), host.console
    assert host.run() == ["start", "verify", *MOVE, "cutover", "stop"]
    assert (host.files.is_disabled, host.files.data_files, console.done) == (True, [], ([], True, False))
    assert [console.count(text) for text in (hex(ZXID), "437 ms", host.plan.config_path)] == [1, 1, 1]
    assert (host.work_dir.read_plan(), host.work_dir.read_offers()) == (host.plan, host.offers)
    restarted_s = host.times["restart"][-1]
    assert min(each for each in host.times["board"] if each >= restarted_s) == restarted_s + 1  # for its log's fsync
    assert (host.run(), console.done) == ([], (["--restart-command", "--stop-command"], True, False))

    assert host.run(is_undo=True) == ["freeze", "export", "restart", *RETURN]
    assert {path.name: path.read_text() for path in host.folder.iterdir()} == {f"snapshot.{ZXID:x}": "new tree"}
    assert [path.read_text() for path in host.home.glob("version-2.*/*")] == ["old tree"]
    assert (host.zoo_cfg.read_bytes(), host.zookeeper, host.pid) == (original, Listens.PUBLIC, None)
    assert console.undone == (host.work_dir.path, *host.home.glob("znoded*"))
    assert (console.count("the report"), console.questions, console.warned) == (1, [], [])


def test_nothing_starts_before_every_machine_has_answered(host):
    del host.others[8]
    assert host.interrupted(2) == []
    assert [bool(host.console.count(each)) for each in ("server.5", "server.8", "--first-port")] == [False, True, True]
    assert (host.answer(), len(host.console.warned)) == (Status(host.plan.offer, "follower", False, False), 1)
    host.after(1, lambda: host.work_dir.record(Mark.UNDO))
    assert "--undo" in host.fails()
    assert (host.run(is_undo=True), host.work_dir.path.exists()) == ([], False)


def test_a_failed_check_stops_the_run_and_the_member_once_the_others_have_their_verdicts(host):
    pending = {"sessions": ["a"], "ports-closed": ["b"]}
    host.failed_checks = {"status": pending | {"addresses": ["c"], "link": ["d"]}, "verify": {"digest": ["e", "f"]}}
    host.others[8]["has_verified"] = False
    host.after(1, lambda: host.others[8].update(has_verified=True))
    assert lacking(host.fails(start_command=None), host.plan.config_path, "--waive", "--undo") == ["--undo"]
    assert host.console.count("--waive") == 0  # the error is not shown twice
    failed = {"addresses": ["c"], "link": ["d"], "digest": ["e", "f"]}
    assert host.console.verdicts == [{"failed_checks": failed, "problems": list("cdef")}]
    assert (host.events, int(host.took_s), host.answer().has_verified) == (["spawn", "verify", "terminate"], 1, True)
    host.others[8]["has_verified"] = False
    host.fails(start_command=None)
    assert TIMEOUT_S < host.took_s < TIMEOUT_S + 1
    host.fails()
    assert (host.events, host.took_s, host.files.is_original, host.board) == (["start", "verify"], 0, True, Board())


def test_a_verification_without_a_verdict_is_repeated(host):
    def leave_the_quorum():
        host.mode = "read-only"
        host.after(1, mode="follower")
        return {"failed_checks": {}}

    passing = {"failed_checks": {"link": ["no link"], "members": ["no member"]}}
    host.instead["verify"] = [RequestFailed("busy", 503), lambda: passing, leave_the_quorum]
    host.keeps_pace = False
    assert host.interrupted(3.5) == ["start", *["verify"] * 4]
    assert (len(host.console.verdicts), host.board.stages) == (1, {3: Stage.READY})
    assert [host.console.count(text) for text in ("busy", "no link", "no member")] == [1, 1, 1]
    assert (host.interrupted(0.5), host.answer().has_verified) == ([], True)


def test_the_operator_is_asked_between_two_verifications(host):
    host.console.answers, host.keeps_pace = [False, True, True, True], False
    host.fails(is_confirmed=False)
    assert (host.events, host.board) == (["start", "verify"], Board())
    assert not lacking(host.console.questions[0], host.zoo_cfg, "127.0.0.3:2883", "127.0.0.5:2885", "127.0.0.8:2888")
    host.instead["verify"] = [None, lambda: {"failed_checks": {"rehearsal": ["refused"]}}]
    host.fails(is_confirmed=False)
    assert host.board == Board()
    host.instead["verify"] = [None, RequestFailed("busy", 503), RequestFailed("busy", 503)]
    assert host.interrupted(2.5, is_confirmed=False) == ["verify"] * 5
    assert (host.board.stages, host.console.answers) == ({3: Stage.READY}, [])


def test_a_zoo_cfg_that_changed_since_the_plan_is_not_verified(host):
    path = host.plan.zoo_cfg
    host.configure(f"clientPort=2181\nmaxClientCnxns=9\n{LINES}")
    host.others[8]["has_verified"] = False
    assert (path in host.fails(start_command=None), host.events, host.took_s < 1) == (
        True,
        ["spawn", "terminate"],
        True,
    )


def test_a_long_wait_is_shown_again_with_the_links_problem(host):
    host.agreed().is_linked = False
    host.failed_checks = {"status": {"link": ["wrong password"]}}
    host.instead["status"] = [RequestFailed("busy", 503)]
    assert host.interrupted(3.5) == ["start"]
    assert [line.split("\n  ")[1:] for line in host.console.said[1:]] == [[], ["busy"], *[["wrong password"]] * 2]


def test_zookeeper_restarts_only_while_the_others_serve_and_the_cutover_needs_their_commands(host):
    host.agreed().others[8]["mode"] = "not serving"
    assert host.interrupted(0.5) == ["start"]
    del host.others[8]
    host.public = {8: "follower"}
    assert (host.interrupted(0.5), len(host.console.warned)) == ([], 2)
    host.others[8] = host.others[5]
    host.instead["cutover"] = [KeyboardInterrupt()]
    with pytest.raises(KeyboardInterrupt):
        host.run()
    assert (host.events, FENCED_TEXT in host.console.warned) == ([*MOVE, "cutover"], True)
    del host.others[8]
    assert host.interrupted(0.5) == []


def test_requests_that_may_yet_succeed_are_repeated(host):
    def cut_over_elsewhere():
        host.phase = "own"
        raise RequestFailed("too late", 409)

    host.agreed().instead = {
        "look": [RequestFailed("down", 0), RequestFailed("starting", 503)],
        "board": [RequestFailed("disk full", 409)],
        "take-ports": [RequestFailed("no answer", 0)],
        "cutover": [*[RequestFailed("[sessions]", 409)] * 2, cut_over_elsewhere],
    }
    assert host.run() == ["start", "restart", "take-ports", *MOVE[1:], *["cutover"] * 3, "stop"]
    shown = "disk full", "no answer", "[sessions]", f"--waive NAME {host.plan.admin_options}", "too late"
    assert [host.console.count(text) for text in shown] == [1, 1, 2, 1, 0]
    host.instead = {
        "freeze": [RequestFailed("[stray-writes]", 409)] * 2,
        "export": [IncompleteRead(b""), TimeoutError()],
    }
    assert host.run(is_undo=True) == [*["freeze"] * 3, *["export"] * 3, "restart", *RETURN]
    assert [host.console.count(text) for text in ("[stray-writes]", "--waive NAME", "IncompleteRead")] == [2, 2, 1]


def test_a_failed_turn_leaves_the_client_ports_with_an_owner(host):
    host.agreed().instead["take-ports"] = [RequestFailed("port in use\nsecond line", 409)]
    assert not lacking(host.fails(), "port in use", "--undo")
    assert (host.events, host.zookeeper) == (["start", "restart", "take-ports", "restart"], Listens.PUBLIC)
    assert (host.board.turn, host.console.count("port in use"), host.console.count("second line")) == (None, 1, 0)
    host.instead["restart"] = [lambda: host.stop() + 17, lambda: 19]
    assert lacking(host.fails(), "status 17", "status 19", "DOWN", "NOBODY") == ["NOBODY"]
    assert host.events == ["restart", "restart", "take-ports"]


def test_a_run_ends_after_its_third_failure(host):
    host.agreed().instead["look"] = [RequestFailed(f"denied {n}", 401) for n in range(5)]
    assert lacking(host.fails(), *(f"denied {n}" for n in range(4)), host.plan.admin_options) == ["denied 3"]
    host.instead["look"] = [None, *[OSError("reset")] * 2]
    host.phase, host.instead["stop"] = "own", [lambda: setattr(host, "phase", "frozen") or 17]
    assert "FROZEN" in host.fails()  # by a look after the last failure


def test_a_zookeeper_that_took_its_ports_back_at_a_reboot_is_moved_again(host):
    host.moved().files.restore()
    host.zookeeper = Listens.PUBLIC
    assert host.run() == ["start", *MOVE, "cutover", "stop"]


def test_a_run_gives_way_to_an_undo_on_its_machine(host):
    host.agreed().is_linked = False
    host.after(0.5, lambda: host.work_dir.record(Mark.UNDO))
    assert ("--undo" in host.fails(), "--undo" in host.fails(), host.took_s) == (True, True, 0)
    assert host.run(is_undo=True, start_command="another") == ["leave"]


def test_an_undo_that_cannot_export_thaws_the_cluster(host):
    host.migrated().instead["export"] = [OSError(errno.ENOSPC, "No space left")]
    assert lacking(host.fails(is_undo=True), "No space left", "export", "without --undo", "FROZEN") == ["FROZEN"]
    assert host.events == ["start", "freeze", "export", "thaw"]
    host.instead["export"] = [RequestFailed("busy", 503), ConnectionResetError()] * 9
    assert "--command-timeout" in host.fails(is_undo=True)
    assert host.events == ["freeze", *["export"] * 3, "thaw"]
    host.instead = {"restart": [lambda: 17]}
    host.fails(is_undo=True)
    assert host.events == ["freeze", "export", "restart", "stop", "thaw"]
    assert (host.run(), host.files.data_files, host.work_dir.has(Mark.UNDO)) == ([], [], False)


def test_an_undo_does_not_thaw_the_cluster_after_zookeeper_has_taken_a_write(host):
    host.migrated().instead["restart"] = [lambda: (host.folder / "log.4800000001").touch() or 17]
    assert lacking(host.fails(is_undo=True), "FROZEN", "--abort") == ["--abort"]
    assert (host.events, host.phase) == (["start", "freeze", "export", "restart"], "frozen")
    assert ("FROZEN" in host.fails(), host.events) == (True, [])
    assert (host.run(is_undo=True), len(list(host.folder.iterdir()))) == (["restart", *RETURN], 2)


def test_an_undo_whose_freeze_was_ended_elsewhere_does_not_freeze_again(host):
    host.migrated().instead["export"] = [interrupt, RequestFailed("not frozen", 409)]
    with pytest.raises(KeyboardInterrupt):
        host.run(is_undo=True)
    assert not lacking(host.console.warned[0], "FROZEN", host.plan.admin_options)
    host.after(0.5, phase="own", board=Board(50, stages=dict.fromkeys(host.offers, Stage.MOVED)))
    assert host.work_dir.has(Mark.UNDO)
    host.fails(is_undo=True)
    assert (host.events, host.work_dir.has(Mark.UNDO)) == (["export"], False)


def test_an_observer_does_not_count_for_the_quorum_of_an_export(host):
    host.configure(f"clientPort=2181\n{LINES.rstrip()}:observer\n")
    stages = {3: Stage.EXPORTED, 5: Stage.STANDBY, 8: Stage.EXPORTED, FREEZE_KEY: Freeze.CALLED_OFF}
    host.moved().phase, host.board = "frozen", Board(7, True, None, stages)
    board, host.keeps_pace = host.board, False
    host.board = replace(board, stages=stages | {5: Stage.EXPORTED})
    assert host.interrupted(0.25) == ["start"]
    host.board, host.keeps_pace = board, True
    assert (host.run(), host.times["stop"]) == (["stop", "thaw"], [host.began_s])


def test_an_undo_waits_one_timeout_for_a_machine_whose_zookeeper_has_its_ports(host):
    host.board = replace(host.moved().board, turn=8)
    del host.others[8]
    host.after(3, public={8: "follower"})
    assert host.run(is_undo=True) == ["start", *RETURN]
    assert host.times["release-ports"][0] - host.began_s == pytest.approx(3 + TIMEOUT_S + 1, abs=0.3)


def test_an_undo_without_a_leader_ends_only_if_every_zookeeper_serves_at_an_address_of_its_own(host):
    host.agreed().phase, host.public = None, {5: "leader", 8: "standalone"}
    assert host.interrupted(0.5, is_undo=True) == ["start"]
    host.public[8] = "follower"
    host.work_dir.write_member(
        host.plan, {n: replace(each, plain=("127.0.0.1", 2181)) for n, each in host.offers.items()}
    )
    assert host.interrupted(0.5, is_undo=True) == []
    host.work_dir.write_member(host.plan, host.offers)
    host.instead["leave"] = [lambda: None]
    assert ("--command-timeout" in host.fails(is_undo=True), Path(host.plan.config_path).exists()) == (True, True)
    host.end_member()
    host.start_detached()
    host.is_listening = False
    assert (host.run(is_undo=True), host.work_dir.path.exists()) == (["terminate"], False)


def test_one_run_and_one_command_are_at_work_at_a_time(host):
    with host.migrated().work_dir.lock("run"):
        assert (f"{host.work_dir.path}/run.lock" in host.fails(timeout_s=9), int(host.took_s)) == (True, 2)
        assert ("run.lock" in host.fails(timeout_s=9, is_undo=True), int(host.took_s)) == (True, 9)
    assert host.console.said
    with host.work_dir.lock("command") as lock:
        assert (f"{host.work_dir.path}/command.lock" in host.fails(), host.events) == (True, [])
        host.console.said.clear()
        host.after(1, lock.close)
        assert (host.run(), host.took_s, len(host.console.said)) == (["start"], 1, 3)


def test_an_undo_without_a_leader_waits_one_timeout_if_somebody_else_gave_zookeeper_its_ports(host):
    host.agreed().work_dir.record(Mark.EDITING)
    host.phase, host.public = None, {5: "leader", 8: "follower"}
    assert (host.run(is_undo=True), TIMEOUT_S < host.took_s < TIMEOUT_S + 1) == (["start", "leave"], True)


def test_the_freeze_waits_for_every_command_and_each_step_in_it_has_its_own_timeout(host):
    host.migrated().board = Board(7, True, None, dict.fromkeys(host.offers, Stage.STANDBY))
    host.after(3, others=dict(host.others))
    del host.others[8]
    host.instead = {
        "export": [TimeoutError()] * 2,
        "restart": [lambda: host.restart() or setattr(host, "phase", "frozen") or 0],
    }
    host.after(7.5, phase="diverged")
    assert lacking(host.fails(is_undo=True), "diverged", "--command-timeout") == ["--command-timeout"]
    assert (host.times["freeze"], host.work_dir.has(Mark.UNDO)) == ([host.began_s + 3], True)


def test_a_zookeeper_that_cannot_be_stopped_after_the_cutover_keeps_its_data_and_fails_the_run(host):
    host.moved().start_detached()
    host.phase, host.instead["stop"], host.others[8]["has_verified"] = "own", [lambda: 17], False
    assert lacking(host.fails(), "status 17", "--undo") == ["--undo"]
    assert (host.events, host.took_s, len(host.files.data_files), host.console.done) == (["stop"], 0, 1, None)


def test_no_other_machine_is_asked_in_its_turn_or_between_the_cutover_and_the_stop_of_zookeeper(host):
    host.board = replace(host.moved().board, turn=8)
    host.after(0.5, phase="own", board=replace(host.board, turn=None))
    assert (host.run(), host.probed_in) == (["start", "stop"], set())


def test_each_check_that_neither_time_nor_the_handover_mends_stops_the_run_by_itself(host):
    for name in sorted(CHECKS.keys() - {"link", "members", "sessions", "ports-closed", *OPTIONS.waive}):
        host.failed_checks = {"status": {name: ["why"]}}
        host.fails()
        assert (list(host.console.verdicts.pop()["failed_checks"]), host.board) == ([name], Board())
