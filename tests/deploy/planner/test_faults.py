"""Scripted roll-outs that could take a cluster down. The model checks its invariants after each of their steps."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from random import Random

import pytest

from tests.deploy.planner import advice, edits, histories, installer
from tests.deploy.planner.directory import CRASHES, SERVES_NOBODY, number_of
from tests.deploy.planner.fleet import EMPTY, RESTORED, Fleet, StepFailed
from tests.deploy.planner.invariants import footprint
from tests.deploy.planner.operator import Operator
from tests.deploy.planner.playbook import Flags, Run
from znoded.deploy.installer.changes import Options
from znoded.deploy.installer.facts import LEARNER, VOTER, InstallError
from znoded.deploy.planner.planner import plan
from znoded.deploy.planner.state import LiveMember
from znoded.deploy.planner.steps import Action


def deployed(members: int = 3, proxies: int = 1) -> Operator:
    operator = Operator.init(Fleet(), Random(0), members, proxies)
    operator.finish()
    return operator


def assert_refused(operator: Operator, message: str) -> None:
    with pytest.raises(InstallError, match=message):
        next(operator.steps())


def servers_of(action: Action, operator: Operator) -> list[str]:
    """Roll out, and return the servers of all steps with this action."""
    return [name for step in operator.roll_out() if step.action is action for name in step.servers]


def kill_after(action: Action, operator: Operator) -> None:
    assert any(step.action is action for step in operator.steps())
    advice.wait_for_claims(operator)


def test_no_member_is_restarted_while_one_runs_without_its_files(monkeypatch):
    operator = deployed()
    with monkeypatch.context() as patch:
        patch.setattr("tests.deploy.planner.playbook.LiveMember", partial(LiveMember, has_lost_files=True))
        assert_refused(operator, "could lose the last copy")
        with pytest.raises(InstallError, match="could lose the last copy"):
            next(operator.steps(flags=Flags(without=["member-1", "member-3"])))
        assert list(operator.steps(flags=Flags(without=list(operator.directory.members))))
    operator.finish()


def deployed_with(release: str) -> Operator:
    """Return the operator of a cluster that runs `release`, and whose directory has a newer program."""
    operator = deployed()
    for name in operator.directory.lines:
        operator.host(name).program = release
    return operator


@pytest.mark.parametrize("release", ["0.10.0", "0.11.0", "1.0.0"])
def test_members_of_the_last_release_are_upgraded_one_at_a_time(release):
    assert sorted(servers_of(Action.RESTART, deployed_with(release))) == ["member-1", "member-2", "member-3", "proxy-1"]


def test_older_members_are_upgraded_only_once_all_are_stopped():
    operator = deployed_with("0.9.0")
    members, before = list(operator.directory.members), footprint(operator.fleet)
    for flags in Flags(), Flags(force=True), Flags(without=members):
        with pytest.raises(InstallError, match=r"member-1 has znoded 0\.9\.0.* stop all .* upgrade to 0\.10\.0"):
            next(operator.steps(flags=flags))
    assert footprint(operator.fleet) == before
    for name in "member-1", "member-2", "proxy-1":
        operator.host(name).stop()
    assert_refused(operator, "member-3 has znoded 0.9.0")
    operator.host("member-3").stop()
    assert sorted(servers_of(Action.START, operator)) == [*members, "proxy-1"]
    assert {operator.host(name).program for name in operator.directory.lines} == {operator.directory.program}
    operator.finish()


@pytest.mark.parametrize("release", [histories.nothing, histories.leave_as_last_release])
@pytest.mark.parametrize("is_proxy_stopped", [False, True])
def test_a_rehearsal_in_a_copy_leaves_production_alone(release, is_proxy_stopped):
    production = deployed()
    release(production)
    if is_proxy_stopped:
        production.host("proxy-1").stop()
    rehearser = histories.copy_for_rehearsal(production)
    assert_refused(rehearser, "proxy-1 .* belongs to another cluster")
    del rehearser.directory.lines["proxy-1"]
    assert servers_of(Action.UNINSTALL, rehearser) == []
    assert (rehearser.cluster.origin, len(production.cluster.connected)) == (RESTORED, 3)


def test_deleted_servers_of_the_own_cluster_are_uninstalled():
    operator = deployed()
    del operator.directory.lines["proxy-1"], operator.directory.lines["member-3"]
    assert sorted(servers_of(Action.UNINSTALL, operator)) == ["member-3", "proxy-1"]


def test_a_clone_without_the_file_deployed_starts_no_empty_cluster():
    operator = deployed()
    operator.directory.record(None)
    for line in operator.directory.members.values():
        operator.fleet.rebuild(line.peer)
    operator.host("member-2").has_backups = True
    assert_refused(operator, "none of these members has data")


@pytest.mark.parametrize(("flag", "origin"), [("restore", RESTORED), ("bootstrap", EMPTY)])
def test_members_that_lost_all_data_wait_for_the_operators_choice(flag, origin):
    operator = deployed()
    histories.leave_as_last_release(operator)
    assert servers_of(Action.RESTART, operator) == []
    operator.directory.record(None)
    for name in operator.directory.members:
        operator.host(name).lose_data()
    assert_refused(operator, "none of these members has data")
    setattr(operator.flags, flag, True)
    operator.empty_trees_requested += flag == "bootstrap"
    operator.finish()
    assert [each.origin for each in operator.fleet.clusters.values()] == [EMPTY, origin]


@pytest.mark.parametrize("edit", [edits.rename_all_hosts, edits.move_client_port])
def test_new_names_and_ports_take_two_rounds(edit):
    operator = deployed()
    edit(operator)
    assert_refused(operator, "in two rounds")
    operator.finish()
    assert len(operator.refusals) == 1


def test_a_step_of_a_new_ca_may_go_to_one_of_two_voters_unless_the_other_missed_one():
    operator = deployed(members=2, proxies=0)
    for _ in "trust", "sign":
        edits.advance_ca(operator)
        operator.flags.without = ["member-2"]
        assert servers_of(Action.KEYS, operator) == ["member-1"]
        if operator.directory.keys.issuer == operator.committed.keys.issuer:
            operator.finish()
    operator.committed = operator.directory.copy()
    edits.advance_ca(operator)
    assert_refused(operator, "might refuse each other.*force=true")


def test_a_rebuilt_member_joins_those_that_the_limit_leaves_out():
    operator = deployed(proxies=0)
    operator.fleet.rebuild(operator.directory.members["member-3"].peer)
    operator.flags.without = ["member-1", "member-2"]
    assert servers_of(Action.START, operator) == ["member-3"]
    assert len(operator.cluster.connected) == 3


def test_a_new_cluster_may_start_under_a_limit_if_the_other_voters_run():
    operator = Operator.init(Fleet(), Random(0), members=2)
    operator.flags.without = ["member-1"]
    assert_refused(operator, "needs every voter")
    operator.flags.without = ()
    kill_after(Action.START, operator)
    operator.flags.without = [name for name in operator.directory.members if operator.host(name).process]
    assert len(servers_of(Action.START, operator)) == 1
    assert len(operator.cluster.connected) == 2


def test_without_a_leader_a_member_moves_only_if_the_others_can_elect_one():
    operator = deployed(proxies=0)
    for name in "member-2", "member-3":
        operator.host(name).stop()
        operator.directory.edit(name, peer_port=2889)
    assert_refused(operator, "No leader answers")
    operator.directory.edit("member-2", peer_port=2888)
    operator.finish()
    assert operator.refusals == []


def test_a_rollback_overwrites_no_backup():
    operator = deployed()
    for program in "second", "first", "second":
        operator.directory.program = program
        operator.finish()
    assert len(set(operator.directory.backups.values())) == 3


@pytest.mark.parametrize("tuning", [CRASHES, SERVES_NOBODY])
@pytest.mark.parametrize("keeps_history", [True, False])
def test_a_bad_setting_is_taken_back_while_its_member_is_sick(tuning, keeps_history):
    operator = deployed(proxies=0)
    operator.directory.set(tuning=tuning)
    with pytest.raises(StepFailed, match="member-1"):
        operator.roll_out()
    operator.directory.revert(operator.committed)
    if not keeps_history:
        operator.directory = operator.committed
    assert servers_of(Action.WAIT_SERVING, operator) == ["member-1"]


def test_a_second_run_is_refused_until_the_first_falls_silent():
    operator = deployed()
    edits.change_setting(operator)
    first = operator.steps()
    assert any(step.action is Action.RESTART for step in first)
    assert_refused(operator, "Another roll-out")
    advice.wait_for_claims(operator)
    operator.roll_out()
    before = footprint(operator.fleet)
    with pytest.raises(StepFailed, match="another run has claimed"):
        list(first)
    assert footprint(operator.fleet) == before


def test_a_broken_venv_is_rebuilt():
    operator = deployed()
    operator.host("member-2").is_venv_broken = True
    assert servers_of(Action.BUILD, operator) == ["member-2"]
    assert not operator.host("member-2").is_venv_broken


def test_no_member_restarts_while_another_is_down():
    operator = deployed(proxies=0)
    operator.host("member-3").die()
    operator.flags.without = ["member-3"]
    edits.change_setting(operator)
    with pytest.raises(StepFailed, match="healthy"):
        operator.roll_out()


def test_a_half_moved_member_restarts_first():
    operator = deployed(proxies=0)
    edits.change_setting(operator)
    operator.directory.edit("member-2", peer_port=2889)
    kill_after(Action.ADD, operator)
    assert servers_of(Action.RESTART, operator) == ["member-2", "member-1", "member-3"]


def test_a_voter_is_demoted_after_the_others_have_moved():
    operator = deployed()
    operator.directory.edit("member-1", peer_port=2889, role=LEARNER)
    operator.directory.edit("member-2", peer_port=2889)
    assert servers_of(Action.ADD, operator) == ["member-2", "member-1"]


def test_a_member_moves_before_a_demotion_leaves_two_voters():
    operator = deployed()
    edits.rename_host(operator, "member-2")
    operator.directory.edit("member-1", role=LEARNER)
    assert servers_of(Action.ADD, operator) == ["member-2", "member-1"]
    operator.finish()


@pytest.mark.parametrize("move", [edits.rename_all_hosts, edits.move_peer_port])
def test_a_sole_member_moves_before_another_joins(move):
    operator = deployed(members=1)
    move(operator)
    edits.add_member(operator)
    assert servers_of(Action.ADD, operator) == list(operator.directory.members)
    operator.finish()


@pytest.mark.parametrize("is_taken_back", [False, True])
def test_a_half_moved_sole_member_ends_its_move_before_another_joins(is_taken_back):
    operator = deployed(members=1, proxies=0)
    edits.rename_host(operator, "member-1")
    edits.add_member(operator)
    kill_after(Action.ADD, operator)
    if is_taken_back:
        operator.directory.edit("member-1", hosts=operator.committed.lines["member-1"].hosts)
    operator.finish()
    assert operator.refusals == []


@pytest.mark.parametrize("has_own_secret", [False, True])
def test_a_sole_member_gets_a_new_secret_unless_a_proxy_uses_it(has_own_secret, monkeypatch):
    operator, real = deployed(members=1), installer._configuration
    edits.change_secret(operator)
    if has_own_secret:
        monkeypatch.setattr(
            installer,
            "_configuration",
            lambda each: real(each) if real(each).peer else replace(real(each), peer_secret="own"),
        )
        assert next(operator.steps()).action is Action.CLAIM
    else:
        assert_refused(operator, "different cluster secrets")


def test_force_tries_a_change_with_operators_that_only_some_members_know():
    operator = deployed(proxies=0)
    edits.replace_operators(operator)
    kill_after(Action.RESTART, operator)
    edits.add_member(operator)
    assert_refused(operator, "needs a superuser.*force=true")
    operator.flags.force = True
    operator.roll_out()
    assert len(operator.cluster.voters) == 4


def test_a_proxy_restarts_after_its_only_upstream_has_moved():
    operator = deployed(members=1)
    edits.rename_all_hosts(operator)
    assert servers_of(Action.RESTART, operator) == ["member-1", "proxy-1"]


def test_a_proxy_follows_a_restore_on_new_machines():
    operator = deployed()
    histories.restore_on_new_machines(operator)
    operator.finish()
    assert operator.fleet.served_by(operator.host("proxy-1")).origin == RESTORED


def test_a_first_roll_out_that_stopped_finishes_with_other_members():
    operator = Operator.init(Fleet(), Random(0), members=3)
    kill_after(Action.START, operator)
    edits.add_member(operator)
    operator.roll_out()
    assert len(operator.cluster.voters) == 4


def test_a_sole_voter_moves_although_its_learner_knows_it_only_from_the_cluster():
    operator = deployed(members=1, proxies=0)
    edits.add_member(operator)
    operator.directory.edit("member-1", role=LEARNER)
    operator.finish()
    (voter,) = operator.directory.voters
    operator.directory.edit(voter, peer_port=2889)
    assert servers_of(Action.RESTART, operator) == [voter]
    assert len(operator.cluster.connected) == 2


def test_a_proxy_that_knows_only_the_peers_of_a_reverted_edit_is_removed_by_hand():
    operator = deployed(members=1)
    operator.host("member-1").stop()
    edits.rename_all_hosts(operator)
    edits.add_member(operator)
    steps = operator.steps()
    next(each for each in steps if each.action is Action.STOP)
    for name in operator.directory.lines.keys() - {"member-1"}:
        installer.install(operator.fleet, operator.directory, operator.directory.bundles[name], Options(join=True))
    advice.wait_for_claims(operator)
    operator.directory.revert(operator.committed)
    assert_refused(operator, "proxy-1 .* belongs to another cluster.*--remove")
    operator.finish()
    assert len(operator.refusals) == 1


@pytest.mark.parametrize("was_deleted", [False, True])
def test_a_member_with_data_is_added_again_only_if_an_unfinished_roll_out_removed_it(was_deleted):
    operator = deployed(members=3, proxies=0)
    edits.add_member(operator)
    operator.finish()
    name = operator.directory.voters[-1]
    if was_deleted:
        del operator.directory.lines[name]
        kill_after(Action.REMOVE, operator)
        operator.directory.revert(operator.committed)
        assert servers_of(Action.ADD, operator) == [name]
    else:
        operator.cluster.change(number_of(name), None)
        del operator.directory.lines["member-1"]
        assert_refused(operator, f"{name} has data, but is not in the cluster")


def test_no_member_is_removed_if_the_rest_has_no_quorum():
    operator = deployed(proxies=0)
    operator.host("member-2").die()
    operator.flags.without = ["member-2"]
    del operator.directory.lines["member-3"]
    assert_refused(operator, "no quorum without member-3. First repair or delete member-2")


def test_a_stopped_proxy_is_recognized_by_a_former_member():
    operator = deployed(members=1)
    edits.rename_host(operator, "member-1")
    operator.flags.without = ["proxy-1"]
    operator.roll_out()
    operator.host("proxy-1").stop()
    operator.flags.without = ()
    del operator.directory.lines["proxy-1"]
    assert servers_of(Action.UNINSTALL, operator) == ["proxy-1"]


def test_servers_that_do_not_serve_restart_first_and_proxies_between_the_members():
    operator = deployed(proxies=2)
    operator.directory.edit("member-2", peer_port=2889)
    kill_after(Action.ADD, operator)
    edits.change_setting(operator)
    state = Run(operator.fleet, operator.directory, operator.flags, operator.random).collect()
    ((key, live),) = state.clusters.items()
    servers = tuple(replace(each, serves="" if each.name in ("member-3", "proxy-2") else key) for each in state.servers)
    live = {number: replace(each, is_up=True) for number, each in live.items()}
    steps = plan(replace(state, servers=servers, clusters={key: live})).steps
    order = [each.servers[0] for each in steps if each.action is Action.RESTART]
    assert order == ["member-3", "member-2", "proxy-2", "proxy-1", "member-1"]


def test_a_member_that_must_open_the_first_port_restarts_before_the_others():
    operator = deployed(proxies=0)
    host = operator.host("member-3")
    host.config = host.recorded = host.config._replace(settings=host.config.settings._replace(ports=(2181,)))
    host.restart()
    operator.directory.set(ports=(2281, 2181))
    assert servers_of(Action.RESTART, operator) == ["member-3", "member-1", "member-2"]


def test_a_promoted_learner_restarts_before_the_other_voters():
    operator = deployed(members=4, proxies=0)
    operator.directory.edit("member-4", role=LEARNER)
    operator.finish()
    operator.directory.edit("member-4", role=VOTER)
    edits.change_setting(operator)
    assert servers_of(Action.RESTART, operator)[0] == "member-4"


def test_a_replaced_machine_gets_its_place_back():
    operator = deployed(members=2)
    operator.directory.edit("member-2", hosts=(operator.fleet.new_host(),))
    kill_after(Action.WAIT_ROLE, operator)
    operator.directory.revert(operator.committed)
    assert servers_of(Action.REPLACE, operator) == ["member-2"]
