"""The rules of `znoded migrate run` that keep a quorum and the data. The simulator runs whole migrations."""

from __future__ import annotations

import re
from functools import partial

from znoded.migrate.in_place.steps import (
    Action,
    Cluster,
    Fence,
    Freeze,
    Listens,
    Machine,
    Stage,
    is_freeze_active,
    is_urgent,
    next_step,
)
from znoded.tree.migration.state import Board

NEW, READY, AGREED, MOVED, STANDBY, EXPORTED, RETURNED, LEAVING = map(Stage, range(8))
MODES = {3: "follower", 5: "leader", 8: "observer"}
#: The stored keys of the freeze and of each server's fence.
FREEZE, FENCES = -1, (-5, -7, -10)
ZXID = 90
ALL_MOVED = dict.fromkeys(MODES, MOVED)

DOWN = {"zookeeper": Listens.NOWHERE}
EDITED = {"is_edited": True, "is_original": False}
PRIVATE = EDITED | {"zookeeper": Listens.PRIVATE, "has_ports": True, "is_proven": True}
RETIRED = PRIVATE | DOWN | {"is_fenced": True, "is_disabled": True, "is_enabled": False, "has_data": False}
WITH_EXPORT = RETIRED | {"has_data": True, "first_zxid": ZXID, "last_zxid": ZXID}
STARTED = PRIVATE | {"first_zxid": ZXID, "last_zxid": ZXID}


def step(*stages, phase="following", undo=False, barred=None, turn=None, freeze=None, fences=(), linked=True, **seen):
    """Return what server 3 does: an action, the list of the servers that it waits for, or its changes to the board.

    The last of `stages` stands for the remaining servers too. `barred` is the board's flag, by default `undo`.
    """
    entries = dict(zip(MODES, stages + stages[-1:] * 2, strict=False)) | dict(zip(FENCES, fences, strict=False))
    board = Board(40, undo if barred is None else barred, turn, entries | ({FREEZE: freeze} if freeze else {}))
    usual = {"server": 3, "modes": MODES, "zookeeper": Listens.PUBLIC, "member_runs": True, "has_agreed": True}
    taken = next_step(Machine(**usual | seen), phase and Cluster(phase, ZXID, linked, board), undo)
    if taken.action is Action.WAIT:
        return [int(number) for number in re.findall(r"server\.(\d+)", taken.text)]
    if taken.action is not Action.SET_BOARD:
        return taken.action
    assert taken.board.version == 41
    old, new = ({"barred": each.is_undoing, "turn": each.turn, **each.stages} for each in (board, taken.board))
    return {key: new.get(key) for key in old | new if old.get(key) != new.get(key)}


def test_no_step_is_taken_without_a_member_and_a_settled_phase():
    for undo in (False, True):
        at = partial(step, AGREED, undo=undo, turn=3)
        assert at(phase=None, member_runs=False) is Action.START_MEMBER
        assert at(phase=None, member_runs=False, **PRIVATE) is Action.START_MEMBER
        assert at(phase=None, member_runs=False, has_ports=True) is Action.FORGET_PORTS
        assert at(phase=None, has_ports=True) == at(phase="switching") == []
        assert at(phase="diverged") is Action.GIVE_UP


def test_a_machine_agrees_once_all_are_verified_and_confirmed():
    at = partial(step, has_agreed=False)
    assert at(linked=False) == []
    for mode in ("", "not serving", "standalone", "read-only"):
        assert at(modes=MODES | {3: mode}) == at(modes=MODES | {3: mode}, is_confirmed=True) == []
    assert at() is Action.CONFIRM
    assert at(is_confirmed=True) == {3: READY}
    assert at(READY, NEW) == [5, 8]
    assert at(READY, READY, NEW) == [8]
    assert at(READY) is Action.RECORD_AGREED
    assert step(READY) == {3: AGREED}
    assert step(AGREED, AGREED, READY) == [8]


def test_one_machine_has_the_turn_at_a_time_and_the_leader_last():
    assert [step(AGREED, server=each) for each in MODES] == [{"turn": 3}, [3], [3]]
    assert [step(MOVED, AGREED, server=each) for each in (5, 8)] == [[8], {"turn": 8}]
    assert step(MOVED, AGREED, MOVED, server=5) == {"turn": 5}
    assert step(MOVED, AGREED, MOVED, **PRIVATE) == [5]
    assert step(AGREED, turn=8) == [8]
    assert step(AGREED, linked=False) == []
    assert step(AGREED, modes=MODES | {3: "", 8: "not serving"}) == [3, 8]


def test_a_turn_moves_the_ports_and_then_tries_the_commands():
    at = partial(step, AGREED, turn=3)
    assert at() is Action.EDIT_FILES
    assert at(**EDITED) is at(**EDITED, **DOWN) is Action.RESTART_ZOOKEEPER
    assert at(**EDITED, is_enabled=False) is Action.ENABLE_ZOOKEEPER
    assert at(**EDITED, has_data=False) is Action.RESTART_ZOOKEEPER
    assert at(**EDITED, is_enabled=False, has_data=False) is Action.GIVE_UP
    at = partial(at, **PRIVATE | {"is_proven": False})
    assert at(has_ports=False) is Action.TAKE_PORTS
    assert at(modes=MODES | {3: "not serving"}) == at(linked=False) == []
    assert at(is_enabled=False) is Action.ENABLE_ZOOKEEPER
    assert at() is Action.TRY_COMMANDS
    assert at(is_proven=True, modes=MODES | {3: ""}) == []
    assert at(is_proven=True) == {3: MOVED, "turn": None}


def test_a_turn_that_began_long_ago_stops_no_server_that_the_quorum_needs():
    at = partial(step, MOVED, turn=3, modes=MODES | {5: ""})
    assert at() == at(**PRIVATE | {"is_proven": False}) == at(undo=True, **PRIVATE) == [5]
    assert at(undo=True, **PRIVATE | {"has_ports": False}) is Action.TAKE_PORTS
    assert at(**DOWN) is at(modes=MODES | {3: "not serving"}) is Action.EDIT_FILES
    assert at(undo=True, **PRIVATE | DOWN) is Action.RESTORE_FILES


def test_a_moved_machine_repairs_what_a_reboot_or_a_replaced_file_has_changed():
    for undo in (False, True):
        at = partial(step, MOVED, undo=undo, turn=8, linked=False, **PRIVATE)
        assert at(has_ports=False) is Action.TAKE_PORTS
        assert at(is_edited=False) is at(is_edited=False, **DOWN) is Action.EDIT_FILES
        assert at(**DOWN) is Action.RESTART_ZOOKEEPER
        assert at(is_enabled=False, **DOWN) is Action.ENABLE_ZOOKEEPER
    assert step(MOVED) == {3: AGREED}


def test_the_cutover_waits_for_a_fence_and_tried_commands_on_every_machine():
    at, up = partial(step, MOVED, **PRIVATE), [Fence.UP] * 3
    assert at() == at(is_fenced=True) == {FENCES[0]: Fence.PLANNED}
    assert at(fences=[Fence.PLANNED]) is at(fences=up) is Action.FENCE
    at = partial(at, is_fenced=True, is_enabled=False, fences=up)
    assert at(fences=[Fence.PLANNED]) == {FENCES[0]: Fence.UP}
    assert at(fences=[Fence.UP, Fence.PLANNED]) == [5, 8]
    assert at(unattended=[8]) == at(turn=8) == [8]
    assert at(is_proven=False) == {"turn": 3}
    assert at(linked=False) == []
    assert at(barred=True) == {"barred": False}
    assert at() is Action.CUT_OVER


def test_a_fence_is_removed_only_while_the_cutover_is_barred():
    at = partial(step, MOVED, is_enabled=False, **PRIVATE | DOWN)
    for fence in (Fence.PLANNED, Fence.UP):
        assert at(fences=[fence, Fence.UP]) == {FENCES[0]: Fence.LIFTED, "barred": True}
    assert at(fences=[Fence.LIFTED, Fence.UP], barred=True) is Action.ENABLE_ZOOKEEPER
    assert at(barred=True) is Action.GIVE_UP
    assert not Cluster("following", ZXID, True, Board(is_undoing=True, stages={-2: Fence.UP})).is_undoing  # server 0


def test_after_the_cutover_zookeeper_is_stopped_before_its_data_is_set_aside():
    for phase in ("own", "none"):
        at = partial(step, MOVED, phase=phase, **RETIRED | {"has_data": True})
        assert at(has_agreed=False, is_disabled=False) is Action.GIVE_UP
        assert at(zookeeper=Listens.PRIVATE) is at(zookeeper=Listens.PUBLIC) is Action.STOP_ZOOKEEPER
        assert at(is_disabled=False) is Action.STOP_ZOOKEEPER
        assert at(has_ports=False) is Action.TAKE_PORTS
        assert at() is Action.SET_DATA_ASIDE
        assert at(has_data=False) is at(has_data=False, barred=True) is Action.DONE


def test_the_command_without_undo_calls_off_an_undo_and_its_freeze_but_no_other():
    assert step(STANDBY, phase="own", barred=True, **RETIRED) == ALL_MOVED | {"barred": False}
    assert step(STANDBY, phase="own", **RETIRED) is Action.DONE
    at = partial(step, phase="frozen", barred=True, **WITH_EXPORT)
    assert at(STANDBY) == dict.fromkeys(MODES, EXPORTED) | {FREEZE: Freeze.CALLED_OFF}
    assert at(STANDBY, freeze=Freeze.PLANNED) == {FREEZE: Freeze.CALLED_OFF}
    assert at(EXPORTED, freeze=Freeze.SERVED) is at(EXPORTED, phase="following") is Action.GIVE_UP
    assert at(MOVED) is at(MOVED, barred=False) is Action.GIVE_UP


def test_an_undo_first_bars_the_cutover_and_drops_the_promises_of_fences():
    at = partial(step, MOVED, undo=True, barred=False, **PRIVATE)
    assert at(fences=[Fence.UP] * 3, freeze=Freeze.PLANNED) == dict.fromkeys(FENCES) | {"barred": True}
    assert at(fences=[Fence.LIFTED], barred=True) == {FENCES[0]: None}
    assert at(phase="own") == {"barred": True}
    assert at(phase="none") is Action.GIVE_UP


def test_an_undo_gives_a_turn_to_each_machine_that_has_moved():
    at = partial(step, undo=True, has_seen_freeze=True)
    assert at(MOVED, **PRIVATE) == at(EXPORTED, **PRIVATE) == at(MOVED) == {"turn": 3}
    assert at(MOVED, is_enabled=False, **PRIVATE) is Action.ENABLE_ZOOKEEPER
    assert at(RETURNED, MOVED) == at(AGREED, turn=8) == at(AGREED, turn=8, **DOWN) == [8]
    assert at(RETURNED, MOVED, zookeeper=Listens.PRIVATE) == [8]
    assert at(RETURNED, MOVED, **DOWN) is Action.RESTART_ZOOKEEPER
    assert at(RETURNED, AGREED, NEW) is Action.RECORD_MAY_LEAVE


def test_a_turn_of_an_undo_closes_the_members_ports_just_before_zookeeper_restarts():
    at = partial(step, MOVED, undo=True, turn=3)
    assert at(is_enabled=False, **PRIVATE) is Action.ENABLE_ZOOKEEPER
    assert at(**PRIVATE) is Action.RESTORE_FILES
    assert at(zookeeper=Listens.PRIVATE, has_ports=True) is Action.RELEASE_PORTS
    assert at(zookeeper=Listens.PRIVATE) is at(**DOWN) is Action.RESTART_ZOOKEEPER
    assert at(modes=MODES | {3: "not serving"}) == []
    assert at() == {3: RETURNED, "turn": None}


def test_an_undo_goes_on_without_a_machine_that_has_left_in_its_turn():
    at = partial(step, RETURNED, EXPORTED, RETURNED, undo=True, unattended=[5])
    assert at() == at(turn=5) == at(turn=5, is_stalled=True, modes=MODES | {5: ""}) == [5]
    assert at(turn=8, is_stalled=True) == [8]
    assert at(turn=5, is_stalled=True) == {5: MOVED, "turn": None}
    assert at(is_stalled=True) is Action.RECORD_MAY_LEAVE


def test_a_machine_leaves_after_those_that_have_agreed_and_whose_command_runs():
    at = partial(step, undo=True, may_leave=True)
    assert at(RETURNED) == {3: LEAVING}
    assert at(LEAVING, AGREED, RETURNED) == [5, 8]
    assert at(LEAVING, READY, RETURNED) == [8]
    assert at(LEAVING, RETURNED, modes=MODES | {5: ""}, unattended=[8]) is at(LEAVING) is Action.LEAVE
    assert at(LEAVING, failures=1) is Action.GIVE_UP


def test_a_machine_that_has_not_agreed_leaves_unless_the_cluster_has_the_only_data():
    at = partial(step, READY, undo=True, has_agreed=False)
    assert at(barred=False) == {"barred": True}
    assert at() is at(phase="diverged", barred=False) is at(phase="none", barred=False) is Action.LEAVE
    assert at(phase="own") is at(phase="frozen") is Action.GIVE_UP


def test_an_undo_without_a_cluster_leaves_only_if_no_machine_can_need_this_one():
    at = partial(step, phase=None, undo=True)
    assert at() == at(is_stalled=True) == at(is_all_public=True, is_enabled=False) == []
    assert at(is_all_public=True, is_original=False) == []
    assert at(is_all_public=True, is_original=False, is_stalled=True) is Action.RESTORE_FILES
    assert at(is_all_public=True) is at(has_agreed=False) is at(may_leave=True) is Action.LEAVE


def test_one_machine_freezes_the_cluster_when_all_stand_by():
    at = partial(step, phase="own", undo=True, **RETIRED)
    assert at(AGREED, turn=8) == ALL_MOVED | {"turn": None}
    assert at(STANDBY, zookeeper=Listens.PUBLIC) is Action.STOP_ZOOKEEPER
    assert at(STANDBY, has_data=True) is Action.SET_DATA_ASIDE
    assert at(STANDBY, is_edited=False) is at(AGREED, is_edited=False, is_original=True) is Action.EDIT_FILES
    assert at(AGREED) == at(MOVED) == {3: STANDBY}
    assert at(STANDBY, STANDBY, MOVED) == at(STANDBY, unattended=[8]) == [8]
    assert at(STANDBY) == {FREEZE: Freeze.PLANNED}
    assert [at(STANDBY, freeze=Freeze.PLANNED, server=each) for each in MODES] == [Action.FREEZE, [3], [3]]


def test_zookeeper_starts_only_from_the_export_of_this_freeze_and_when_every_machine_has_it():
    at = partial(step, phase="frozen", undo=True, freeze=Freeze.PLANNED, has_seen_freeze=True, **WITH_EXPORT)
    assert at(STANDBY, MOVED) == [5, 8]
    for stage in (STANDBY, EXPORTED):
        assert at(stage, has_data=False, first_zxid=None, last_zxid=0) is Action.EXPORT
        assert at(stage, first_zxid=ZXID - 1) is Action.SET_DATA_ASIDE
    assert at(STANDBY) == {3: EXPORTED}
    assert at(EXPORTED, EXPORTED, STANDBY) == [8]
    assert at(EXPORTED, is_edited=False) is Action.EDIT_FILES
    assert at(EXPORTED) is at(EXPORTED, STANDBY, freeze=Freeze.SERVED) is Action.ENABLE_ZOOKEEPER
    assert at(EXPORTED, is_enabled=True) is Action.RESTART_ZOOKEEPER
    assert at(EXPORTED, is_enabled=True, zookeeper=Listens.PRIVATE) == []
    purged = {"first_zxid": ZXID + 4, "last_zxid": ZXID + 7}
    assert (at(EXPORTED, **purged), at(STANDBY, **purged)) == (Action.ENABLE_ZOOKEEPER, Action.SET_DATA_ASIDE)


def test_a_command_that_has_failed_begins_nothing_new():
    at = partial(step, AGREED, turn=3, failures=1, **EDITED)
    assert at() is at(failures=2) is Action.RESTORE_FILES
    for change in ({"failures": 3}, {"member_runs": False}, {"has_agreed": False}, {"turn": None}, {"phase": "own"}):
        assert at(**change) is Action.GIVE_UP, change


def test_a_turn_that_fails_gives_the_ports_to_their_last_owner_or_else_to_the_member():
    at = partial(step, READY, turn=3, failures=1)
    assert at() == {3: AGREED, "turn": None}
    assert at(undo=True) == {3: RETURNED, "turn": None}
    assert at(**EDITED, **DOWN) is Action.RESTORE_FILES
    assert at(**DOWN) is at(**PRIVATE | DOWN) is Action.RESTART_ZOOKEEPER
    assert at(failures=2, **DOWN) is at(undo=True, **DOWN) is Action.TAKE_PORTS
    assert at(failures=2, **PRIVATE | DOWN) is Action.GIVE_UP
    assert at(**PRIVATE) == at(failures=2, **PRIVATE) == {3: MOVED, "turn": None}


def test_a_failed_undo_thaws_only_when_every_export_is_fenced_and_none_has_served():
    at = partial(step, phase="frozen", undo=True, failures=1, **WITH_EXPORT)
    assert at(EXPORTED) is at(EXPORTED, freeze=Freeze.SERVED) is Action.GIVE_UP
    assert at(EXPORTED, STANDBY, freeze=Freeze.PLANNED) == {FREEZE: Freeze.CALLED_OFF}
    assert at(EXPORTED, freeze=Freeze.CALLED_OFF, zookeeper=Listens.PRIVATE) is Action.STOP_ZOOKEEPER
    for failures in (0, 1):
        at = partial(at, freeze=Freeze.CALLED_OFF, failures=failures)
        assert at(EXPORTED, is_disabled=False) is Action.STOP_ZOOKEEPER
        assert at(EXPORTED) == {3: STANDBY}
        assert at(EXPORTED, last_zxid=ZXID + 1) == {FREEZE: Freeze.SERVED}
        assert at(STANDBY, STANDBY, EXPORTED) == [8]
        assert at(STANDBY) == {FREEZE: Freeze.THAWING}
        assert at(STANDBY, freeze=Freeze.THAWING) is Action.THAW


def test_servers_that_have_started_run_on_if_they_can_have_a_quorum_without_the_one_that_failed():
    at = partial(step, EXPORTED, STANDBY, EXPORTED, phase="frozen", undo=True, freeze=Freeze.CALLED_OFF, **STARTED)
    assert (at(), at(observers=[8])) == ([], Action.STOP_ZOOKEEPER)


def test_a_zookeeper_that_was_stopped_for_a_thaw_that_came_too_late_is_started_again():
    at = partial(step, STANDBY, undo=True, failures=1, freeze=Freeze.CALLED_OFF, linked=False, **WITH_EXPORT)
    assert at() is Action.ENABLE_ZOOKEEPER
    assert at(linked=True) is at(freeze=Freeze.PLANNED) is at(is_enabled=True, **PRIVATE) is Action.GIVE_UP


def test_a_thaw_clears_the_board_and_ends_the_undo_with_its_export_fenced():
    for seen in ({}, {"failures": 1}, {"undo": False, "barred": True}):
        at = partial(step, phase="own", **{"undo": True} | STARTED | seen)
        assert at(STANDBY, freeze=Freeze.CALLED_OFF) == ALL_MOVED | {FREEZE: None, "barred": False}
        assert at(STANDBY, EXPORTED) == ALL_MOVED | {"barred": False}
    at = partial(step, MOVED, phase="own", undo=True, barred=False, has_seen_freeze=True)
    assert (at(**STARTED), at(**RETIRED)) == (Action.STOP_ZOOKEEPER, Action.GIVE_UP)


def test_steps_are_urgent_in_a_freeze_and_after_a_failure():
    well, failed = (Machine(3, MODES, Listens.PUBLIC, failures=count) for count in (0, 1))
    frozen = [Cluster("frozen", ZXID, False, Board(stages={FREEZE: each})) for each in range(5)]
    assert [is_freeze_active(each) for each in frozen] == [True, True, False, False, False]
    assert all(is_urgent(well, each) for each in frozen)
    for cluster in (None, Cluster("own", ZXID, False, Board())):
        assert (is_freeze_active(cluster), is_urgent(well, cluster), is_urgent(failed, cluster)) == (False, False, True)


def test_an_observer_is_waited_for_like_a_voter():
    at = partial(step, observers=[8])
    assert at(READY, READY, NEW) == [8]
    assert at(MOVED, fences=[Fence.UP, Fence.UP, Fence.PLANNED], is_fenced=True, **PRIVATE) == [8]
    at = partial(at, phase="frozen", undo=True, **WITH_EXPORT)
    assert at(EXPORTED, EXPORTED, STANDBY, freeze=Freeze.PLANNED) == [8]
    for seen in ({}, {"unattended": [8], "is_stalled": True, "modes": MODES | {8: ""}}):
        assert at(STANDBY, STANDBY, EXPORTED, freeze=Freeze.CALLED_OFF, **seen) == [8]


def test_the_turn_of_server_0_is_a_turn():
    at = partial(step, MOVED, turn=0, **PRIVATE)
    assert at() == at(undo=True) == step(AGREED, turn=0) == step(RETURNED, undo=True, turn=0) == [0]


def test_a_fence_alone_does_not_count_as_a_stopped_zookeeper_for_a_thaw():
    at = partial(step, EXPORTED, STANDBY, phase="frozen", undo=True, freeze=Freeze.CALLED_OFF, **WITH_EXPORT)
    assert at(zookeeper=Listens.PUBLIC) is Action.STOP_ZOOKEEPER
    assert at(zookeeper=Listens.PUBLIC, last_zxid=ZXID + 1) == {FREEZE: Freeze.SERVED}
