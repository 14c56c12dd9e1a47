"""The rules of `znoded migrate run` that keep a quorum and the data. The simulator runs whole migrations."""

from __future__ import annotations

from dataclasses import replace

import pytest

from znoded.migrate.in_place.steps import Action, Cluster, Listens, Machine, Stage, next_step
from znoded.tree.migration.board import Board

MODES = {1: "leader", 2: "follower", 3: "observer"}


def action(server, stages, phase="following", is_undo=False, turn=None, **seen):
    machine = replace(Machine(server, MODES, Listens.PUBLIC, member_runs=True, has_agreed=True), **seen)
    cluster = phase and Cluster(phase, 9, True, Board(5, is_undo, turn, dict(enumerate(stages, 1))))
    return next_step(machine, cluster, is_undo).action


@pytest.mark.parametrize(
    ("stages", "chosen"),
    [
        ([Stage.AGREED, Stage.AGREED, Stage.AGREED], [2]),
        ([Stage.AGREED, Stage.MOVED, Stage.AGREED], [3]),
        ([Stage.AGREED, Stage.MOVED, Stage.MOVED], [1]),
    ],
)
def test_one_machine_takes_the_turn_and_the_leader_last(stages, chosen):
    assert [server for server in MODES if action(server, stages) is Action.SET_BOARD] == chosen


@pytest.mark.parametrize("mode", ["", "not serving"])
def test_no_turn_begins_while_a_server_is_not_in_the_quorum(mode):
    assert action(2, [Stage.AGREED] * 3, modes=MODES | {3: mode}) is Action.WAIT


def test_no_turn_begins_before_every_machine_has_agreed():
    assert action(2, [Stage.AGREED, Stage.AGREED, Stage.READY]) is Action.WAIT


def test_zookeeper_is_not_stopped_for_a_cluster_that_never_followed_it():
    assert action(1, [], "none", has_agreed=False) is Action.GIVE_UP
    assert action(1, [], "none") is Action.STOP_ZOOKEEPER


def test_the_freeze_waits_for_every_machine_and_zookeeper_for_every_export():
    stopped = {"is_undo": True, "zookeeper": Listens.NOWHERE, "is_disabled": True}
    assert action(1, [Stage.STANDBY, Stage.STANDBY, Stage.MOVED], "own", **stopped) is Action.WAIT
    assert action(1, [Stage.STANDBY] * 3, "own", exported_zxid=9, **stopped) is Action.EXPORT
    assert action(1, [Stage.STANDBY] * 3, "frozen", exported_zxid=8, **stopped) is Action.EXPORT
    assert action(1, [Stage.EXPORTED, Stage.EXPORTED, Stage.STANDBY], "frozen", **stopped) is Action.WAIT
    assert action(1, [Stage.EXPORTED] * 3, "frozen", **stopped) is Action.RESTART_ZOOKEEPER


def test_zookeeper_does_not_start_from_an_export_that_was_aborted():
    assert action(1, [Stage.EXPORTED] * 3, "own", is_undo=True, zookeeper=Listens.NOWHERE) is Action.SET_BOARD


def test_an_undo_without_a_cluster_leaves_only_if_no_machine_can_need_this_one():
    assert action(1, [], None, is_undo=True) is Action.WAIT
    assert action(1, [], None, is_undo=True, is_all_public=True, is_disabled=True) is Action.WAIT
    assert action(1, [], None, is_undo=True, is_all_public=True) is Action.LEAVE
    assert action(1, [], None, is_undo=True, has_agreed=False) is Action.LEAVE


def test_an_undo_waits_only_for_machines_whose_command_runs():
    stages = [Stage.LEAVING, Stage.LEAVING, Stage.RETURNED]
    assert action(1, stages, is_undo=True, may_leave=True) is Action.WAIT
    assert action(1, stages, is_undo=True, may_leave=True, modes=MODES | {3: ""}) is Action.LEAVE


@pytest.mark.parametrize("mode", ["", "not serving"])
@pytest.mark.parametrize(("is_confirmed", "otherwise"), [(False, Action.CONFIRM), (True, Action.SET_BOARD)])
def test_a_machine_is_not_verified_or_ready_while_its_zookeeper_is_down(mode, is_confirmed, otherwise):
    new = {"has_agreed": False, "is_confirmed": is_confirmed}
    assert action(2, [], modes=MODES | {2: mode}, **new) is Action.WAIT
    assert action(2, [], **new) is otherwise


def test_an_undo_after_a_cutover_by_hand_edits_the_files_that_zookeeper_could_not_start_from():
    def undo(**seen):
        return action(1, [Stage.AGREED] * 3, "own", is_undo=True, zookeeper=Listens.NOWHERE, is_disabled=True, **seen)

    assert undo(has_ports=True) is undo(is_original=False) is Action.EDIT_FILES
    assert undo(has_ports=True, is_edited=True, is_original=False) is undo() is Action.SET_DATA_ASIDE
