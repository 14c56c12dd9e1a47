"""The rules of `znoded migrate run` that keep a quorum and the data. The simulator runs whole migrations."""

from __future__ import annotations

from dataclasses import replace

import pytest

from znoded.migrate.in_place.steps import (
    FENCE_KEY,
    FREEZE_KEY,
    Action,
    Cluster,
    Fence,
    Freeze,
    Listens,
    Machine,
    Stage,
    freeze_of,
    next_step,
)
from znoded.tree.migration.state import Board

MODES = {1: "leader", 2: "follower", 3: "observer"}
MOVED = {"zookeeper": Listens.PRIVATE, "has_ports": True, "is_edited": True, "is_original": False}
FENCED = MOVED | {"zookeeper": Listens.NOWHERE, "is_disabled": True, "is_enabled": False, "has_data": False}
EXPORTED = FENCED | {"has_data": True, "first_zxid": 9}
STARTED = MOVED | {"first_zxid": 9}


def step(server, stages, phase="following", is_undo=False, turn=None, freeze=Freeze.FOREIGN, **seen):
    machine = replace(Machine(server, MODES, Listens.PUBLIC, member_runs=True, has_agreed=True), **seen)
    board = Board(5, is_undo, turn, dict(enumerate(stages, 1)) | {FREEZE_KEY: freeze})
    return next_step(machine, phase and Cluster(phase, 9, True, board), is_undo)


def action(*arguments, **seen):
    return step(*arguments, **seen).action


@pytest.mark.parametrize(
    ("stages", "chosen"),
    [
        ([Stage.AGREED, Stage.AGREED, Stage.AGREED], [2]),
        ([Stage.AGREED, Stage.MOVED, Stage.AGREED], [3]),
        ([Stage.AGREED, Stage.MOVED, Stage.MOVED], [1]),
    ],
)
def test_one_machine_takes_the_turn_and_the_leader_last(stages, chosen):
    seen = {server: MOVED if stage is Stage.MOVED else {} for server, stage in enumerate(stages, 1)}
    assert [server for server in MODES if action(server, stages, **seen[server]) is Action.SET_BOARD] == chosen


@pytest.mark.parametrize("mode", ["", "not serving"])
def test_no_turn_begins_while_a_server_is_not_in_the_quorum(mode):
    assert action(2, [Stage.AGREED] * 3, modes=MODES | {3: mode}) is Action.WAIT


def test_no_turn_begins_before_every_machine_has_agreed():
    assert action(2, [Stage.AGREED, Stage.AGREED, Stage.READY]) is Action.WAIT


def test_zookeeper_is_not_stopped_for_a_cluster_that_never_followed_it():
    assert action(1, [], "none", has_agreed=False) is Action.GIVE_UP
    assert action(1, [], "none") is Action.STOP_ZOOKEEPER


def test_the_freeze_waits_for_every_machine_and_zookeeper_for_every_export():
    def undo(stages, phase, seen, server=1):
        return action(server, stages, phase, is_undo=True, freeze=Freeze.PLANNED, **seen)

    assert undo([Stage.STANDBY, Stage.STANDBY, Stage.MOVED], "own", FENCED) is Action.WAIT
    assert undo([Stage.STANDBY] * 3, "own", FENCED | {"unattended": [3]}) is Action.WAIT
    assert [undo([Stage.STANDBY] * 3, "own", FENCED, server) for server in (1, 2)] == [Action.FREEZE, Action.WAIT]
    assert undo([Stage.STANDBY] * 3, "frozen", FENCED) is Action.EXPORT
    assert undo([Stage.STANDBY] * 3, "frozen", EXPORTED | {"first_zxid": 8}) is Action.SET_DATA_ASIDE
    assert undo([Stage.EXPORTED, Stage.EXPORTED, Stage.STANDBY], "frozen", EXPORTED) is Action.WAIT
    assert undo([Stage.EXPORTED] * 3, "frozen", EXPORTED) is Action.ENABLE_ZOOKEEPER
    assert undo([Stage.EXPORTED] * 3, "frozen", STARTED | {"zookeeper": Listens.NOWHERE}) is Action.RESTART_ZOOKEEPER


def fenced_board(*fences):
    promises = {FENCE_KEY - server: fence for server, fence in enumerate(fences, 1)}
    return Board(stages=dict.fromkeys(MODES, Stage.MOVED) | promises)


def before_cutover(board, is_undo=False, **seen):
    ready = {"member_runs": True, "has_agreed": True, "is_proven": True, "is_fenced": True, "is_enabled": False}
    return next_step(Machine(1, MODES, **MOVED | ready | seen), Cluster("following", 9, True, board), is_undo)


def test_the_cutover_waits_for_a_fence_and_a_command_on_every_machine():
    board = fenced_board(Fence.UP, Fence.UP, Fence.UP)
    assert before_cutover(board).action is Action.CUT_OVER
    assert before_cutover(board, unattended=[2]).action is Action.WAIT
    assert before_cutover(board, is_fenced=False).action is Action.FENCE
    assert before_cutover(fenced_board(Fence.UP, Fence.UP, Fence.PLANNED)).action is Action.WAIT


@pytest.mark.parametrize("fence", [Fence.PLANNED, Fence.UP])
def test_a_fence_is_removed_only_while_the_cutover_is_barred(fence):
    board = before_cutover(fenced_board(fence, Fence.UP, Fence.UP), zookeeper=Listens.NOWHERE).board
    assert before_cutover(board, zookeeper=Listens.NOWHERE).action is Action.ENABLE_ZOOKEEPER
    assert before_cutover(before_cutover(board, is_undo=True).board).action is Action.GIVE_UP
    for promise in Fence:
        assert (board.is_undoing, board.stages[FENCE_KEY - 1]) == (True, promise)
        board = before_cutover(board).board
    assert (board.is_undoing, before_cutover(board).action) == (False, Action.CUT_OVER)


def test_commands_that_were_changed_or_never_tried_get_a_turn_before_the_cutover():
    moved = [Stage.MOVED] * 3
    assert step(1, moved, **MOVED).board.turn == 1
    assert action(1, moved, turn=1, **MOVED) is Action.TRY_COMMANDS
    assert action(1, moved, turn=1, modes=MODES | {2: ""}, **MOVED) is Action.WAIT
    assert step(1, moved, turn=1, is_proven=True, **MOVED).board.turn is None


@pytest.mark.parametrize(
    ("stages", "phase", "is_undo", "seen"),
    [
        ([Stage.MOVED] * 3, "following", False, MOVED),
        ([Stage.MOVED] * 3, "following", True, MOVED | {"zookeeper": Listens.NOWHERE}),
        ([Stage.STANDBY] * 3, "own", True, FENCED),
        ([Stage.EXPORTED] * 3, "frozen", True, EXPORTED),
    ],
)
def test_a_file_that_was_put_back_is_edited_again_whatever_the_stage(stages, phase, is_undo, seen):
    assert action(1, stages, phase, is_undo, **seen | {"is_edited": False}) is Action.EDIT_FILES


def test_a_zookeeper_that_has_its_ports_again_after_a_reboot_gets_another_turn():
    rebooted = {"has_ports": True, "member_runs": False, "is_original": False}
    assert action(1, [], None, **rebooted) is Action.FORGET_PORTS
    assert action(1, [], None, **rebooted | {"has_ports": False}) is Action.START_MEMBER
    assert step(1, [Stage.MOVED] * 3, is_original=False).board.stages[1] == Stage.AGREED


def test_a_turn_that_began_long_ago_stops_no_server_that_the_quorum_needs():
    down = {"modes": MODES | {2: ""}, "turn": 1}
    assert action(1, [Stage.AGREED] * 3, **down) is action(1, [Stage.MOVED] * 3, is_undo=True, **down | MOVED)
    assert action(1, [Stage.AGREED] * 3, **down) is Action.WAIT
    assert action(1, [Stage.AGREED] * 3, zookeeper=Listens.NOWHERE, **down) is Action.EDIT_FILES


def test_a_turn_that_fails_gives_the_ports_to_their_last_owner_or_else_to_the_member():
    down = MOVED | {"zookeeper": Listens.NOWHERE, "has_ports": False, "turn": 1}
    restored = down | {"is_edited": False, "is_original": True}
    assert action(1, [Stage.AGREED] * 3, failures=1, **down) is Action.RESTORE_FILES
    assert action(1, [Stage.AGREED] * 3, failures=1, **restored) is Action.RESTART_ZOOKEEPER
    assert action(1, [Stage.AGREED] * 3, failures=2, **restored) is Action.TAKE_PORTS
    assert action(1, [Stage.AGREED] * 3, failures=2, **down | {"has_ports": True}) is Action.GIVE_UP
    assert action(1, [Stage.MOVED] * 3, is_undo=True, failures=1, **restored) is Action.TAKE_PORTS


def test_a_failed_undo_thaws_only_when_every_export_is_fenced_and_none_has_served():
    def failed(stages, freeze, seen):
        return step(1, stages, "frozen", is_undo=True, freeze=freeze, failures=1, **seen)

    exported, fenced = [Stage.EXPORTED] * 3, [Stage.STANDBY] * 3
    assert failed(exported, Freeze.FOREIGN, STARTED).action is Action.GIVE_UP
    assert freeze_of(failed(exported, Freeze.PLANNED, STARTED).board) is Freeze.CALLED_OFF
    assert failed(exported, Freeze.CALLED_OFF, STARTED).action is Action.STOP_ZOOKEEPER
    assert failed(exported, Freeze.CALLED_OFF, EXPORTED).board.stages[1] == Stage.STANDBY
    assert freeze_of(failed(exported, Freeze.CALLED_OFF, EXPORTED | {"last_zxid": 10}).board) is Freeze.SERVED
    assert failed(exported, Freeze.SERVED, EXPORTED).action is Action.GIVE_UP
    assert failed([*fenced[1:], Stage.EXPORTED], Freeze.CALLED_OFF, EXPORTED).action is Action.WAIT
    assert freeze_of(failed(fenced, Freeze.CALLED_OFF, EXPORTED).board) is Freeze.THAWING
    assert failed(fenced, Freeze.THAWING, EXPORTED).action is Action.THAW


@pytest.mark.parametrize(("observers", "then"), [((), Action.WAIT), ((3,), Action.STOP_ZOOKEEPER)])
def test_servers_that_have_started_run_on_if_they_can_have_a_quorum_without_the_one_that_failed(observers, then):
    stages = [Stage.EXPORTED, Stage.STANDBY, Stage.EXPORTED]
    assert action(1, stages, "frozen", True, freeze=Freeze.CALLED_OFF, observers=observers, **STARTED) is then


def test_an_undo_that_sees_its_freeze_end_fences_its_export_and_does_not_freeze_again():
    def thawed(seen):
        return action(1, [Stage.MOVED] * 3, "own", is_undo=True, has_seen_freeze=True, **seen)

    assert [thawed(STARTED), thawed(FENCED)] == [Action.STOP_ZOOKEEPER, Action.GIVE_UP]


@pytest.mark.parametrize("seen", [{"failures": 1}, {"has_seen_freeze": True}])
def test_an_undo_that_has_thawed_leaves_nothing_that_would_thaw_a_later_freeze_by_hand(seen):
    board = step(1, [Stage.STANDBY] * 3, "own", True, freeze=Freeze.THAWING, **FENCED, **seen).board
    machine = Machine(1, MODES, member_runs=True, has_agreed=True, **FENCED)
    assert next_step(replace(machine, **seen), Cluster("own", 9, False, board), True).action is Action.GIVE_UP
    assert next_step(machine, Cluster("frozen", 10, False, board), False).action is Action.GIVE_UP


def test_the_command_without_undo_calls_off_the_freeze_of_an_undo_and_no_other():
    board = step(1, [Stage.STANDBY] * 3, "frozen", **EXPORTED).board
    assert board.stages == dict.fromkeys(MODES, Stage.EXPORTED) | {FREEZE_KEY: Freeze.CALLED_OFF}
    assert action(1, [Stage.EXPORTED] * 3, "frozen", freeze=Freeze.SERVED, **STARTED) is Action.GIVE_UP
    assert action(1, [Stage.MOVED] * 3, "frozen", **FENCED) is Action.GIVE_UP


def test_zookeeper_does_not_start_from_an_export_that_was_aborted():
    assert action(1, [Stage.EXPORTED] * 3, "own", is_undo=True, zookeeper=Listens.NOWHERE) is Action.SET_BOARD


def test_an_undo_without_a_cluster_leaves_only_if_no_machine_can_need_this_one():
    assert action(1, [], None, is_undo=True) is Action.WAIT
    assert action(1, [], None, is_undo=True, is_all_public=True, is_enabled=False) is Action.WAIT
    put_back = {"is_undo": True, "is_all_public": True, "is_original": False}
    assert action(1, [], None, **put_back) is Action.WAIT
    assert action(1, [], None, is_stalled=True, **put_back) is Action.RESTORE_FILES
    assert action(1, [], None, is_undo=True, is_all_public=True) is Action.LEAVE
    assert action(1, [], None, is_undo=True, has_agreed=False) is Action.LEAVE


def test_an_undo_goes_on_without_a_machine_that_has_left_in_its_turn():
    stages, seen = [Stage.MOVED, Stage.MOVED, Stage.RETURNED], MOVED | {"is_undo": True, "unattended": [2]}
    assert action(1, stages, turn=2, **seen) is Action.WAIT
    assert action(1, stages, turn=2, is_stalled=True, modes=MODES | {2: ""}, **seen) is Action.WAIT
    assert step(1, stages, turn=2, is_stalled=True, **seen).board.turn is None
    assert step(1, stages, is_stalled=True, **seen).board.turn == 1


def test_an_undo_waits_only_for_machines_whose_command_runs():
    stages = [Stage.LEAVING, Stage.LEAVING, Stage.RETURNED]
    assert action(1, stages, is_undo=True, may_leave=True) is Action.WAIT
    assert action(1, stages, is_undo=True, may_leave=True, modes=MODES | {3: ""}) is Action.LEAVE
    assert action(1, stages, is_undo=True, may_leave=True, unattended=[3]) is Action.LEAVE


@pytest.mark.parametrize("mode", ["", "not serving"])
@pytest.mark.parametrize(("is_confirmed", "otherwise"), [(False, Action.CONFIRM), (True, Action.SET_BOARD)])
def test_a_machine_is_not_verified_or_ready_while_its_zookeeper_is_down(mode, is_confirmed, otherwise):
    new = {"has_agreed": False, "is_confirmed": is_confirmed}
    assert action(2, [], modes=MODES | {2: mode}, **new) is Action.WAIT
    assert action(2, [], **new) is otherwise


def test_an_undo_after_a_cutover_by_hand_edits_the_files_that_zookeeper_could_not_start_from():
    def undo(**seen):
        return action(1, [Stage.AGREED] * 3, "own", is_undo=True, **FENCED | seen)

    assert undo(is_edited=False) is undo(is_edited=False, is_original=True) is Action.EDIT_FILES
    assert undo(has_data=True) is Action.SET_DATA_ASIDE
    assert undo() is Action.SET_BOARD
