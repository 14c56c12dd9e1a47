"""Roll-outs with different limits take no two voters out of service at once, and still repair a dead cluster."""

from __future__ import annotations

from random import Random

import pytest

from tests.deploy.planner import advice, edits, histories
from tests.deploy.planner.fleet import Fleet, StepFailed
from tests.deploy.planner.operator import Operator
from tests.deploy.planner.playbook import Flags
from znoded.deploy.installer.facts import LEARNER, Claim, InstallError
from znoded.deploy.planner.steps import Action

pytestmark = pytest.mark.tier("ci")


SEEDS = range(150)


def deployed(members: int = 3, seed: int = 0) -> Operator:
    operator = Operator.init(Fleet(), Random(seed), members, proxies=1)
    operator.finish()
    return operator


def limited(operator: Operator, limit: str, access: str | None = None, **flags):
    """Return the steps of a run. Outside its limit, it can log in to the machines in `access`, or else to all."""
    without = [name for name in operator.directory.generated() if name not in limit.split()]
    no_access = [name for name in without if access is not None and name not in access.split()]
    return operator.steps(flags=Flags(without=without, no_access=no_access, **flags))


def servers_of(action: Action, steps) -> set[str]:
    return {name for step in steps if step.action is action for name in step.servers}


def run_until(action: Action, steps):
    assert any(step.action is action for step in steps)
    return steps


def test_two_operators_keep_the_quorum():
    for seed in SEEDS:
        histories.two_operators(deployed(3 + seed % 3, seed))


def test_two_forced_runs_that_claim_only_their_limits_lose_the_quorum():
    failures = []
    for seed in SEEDS:
        try:
            histories.two_operators(deployed(3, seed), is_forced=True)
        except AssertionError as error:
            failures.append(str(error).splitlines()[0])
    assert "the quorum was lost" in failures


@pytest.mark.parametrize("limit", ["member-2", "member-2 proxy-1"])
def test_a_run_claims_every_member_and_a_killed_one_is_taken_over(limit):
    operator = deployed()
    edits.change_setting(operator)
    first = run_until(Action.WAIT_HEALTHY, limited(operator, limit))
    assert all(operator.host(name).claim.is_active for name in operator.directory.members)
    with pytest.raises(InstallError, match="Another roll-out is under way on member-3"):
        next(limited(operator, "member-3"))
    advice.wait_for_claims(operator)
    assert servers_of(Action.RESTART, limited(operator, "member-3")) == {"member-3"}
    with pytest.raises(StepFailed, match="another run has claimed"):
        list(first)


@pytest.mark.parametrize("limits", [("member-2", "proxy-1"), ("proxy-1", "member-2")])
def test_a_run_of_proxies_alone_goes_on_beside_a_run_of_members(limits):
    operator = deployed()
    edits.change_setting(operator)
    first = run_until(Action.WAIT_HEALTHY, limited(operator, limits[0]))
    assert servers_of(Action.RESTART, limited(operator, limits[1])) == {limits[1]}
    assert servers_of(Action.RESTART, first) == {limits[0]}


def test_of_two_runs_that_start_together_one_finishes():
    for seed in range(20):
        operator = deployed(seed=seed)
        edits.change_setting(operator)
        runs, restarted = [limited(operator, "member-2"), limited(operator, "member-3")], []
        while runs:
            try:
                restarted += servers_of(Action.RESTART, [next(run := operator.random.choice(runs))])
            except (StopIteration, InstallError, StepFailed):
                runs.remove(run)
        assert len(restarted) == 1


def test_a_voter_restarts_only_with_claims_on_a_quorum_or_by_force():
    operator = deployed(members=5)
    edits.change_setting(operator)
    with pytest.raises(InstallError, match=r"restart member-1, .* claim member-2, member-3, member-5, .*force=true"):
        next(limited(operator, "member-1", access="member-4"))
    for limit, access, flags in [
        ("member-1", "member-4 member-5", {}),
        ("member-2", "", {"force": True}),
    ]:
        assert servers_of(Action.RESTART, limited(operator, limit, access, **flags)) == {limit}


def test_a_run_that_takes_no_vote_away_needs_no_access_outside_its_limit():
    operator = deployed(members=4)
    operator.directory.edit("member-4", role=LEARNER)
    operator.finish()
    edits.renew_keys(operator)
    assert servers_of(Action.KEYS, limited(operator, "member-1", access="")) == {"member-1"}
    edits.change_setting(operator)
    for name in "proxy-1", "member-4":
        assert servers_of(Action.RESTART, limited(operator, name, access="")) == {name}
    operator.host("member-3").die()
    operator.directory.edit("member-3", hosts=(operator.fleet.new_host(),))
    assert servers_of(Action.REPLACE, limited(operator, "member-3", access="")) == {"member-3"}


def test_a_learner_counts_for_no_quorum_unless_it_becomes_a_voter():
    operator = deployed(members=4)
    operator.directory.edit("member-4", role=LEARNER)
    operator.finish()
    edits.change_setting(operator)
    with pytest.raises(InstallError, match="must claim a quorum"):
        next(limited(operator, "member-1", access="member-4"))
    operator.directory.edit("member-4", role="voter")
    with pytest.raises(InstallError, match="restart member-4, .* must claim a quorum"):
        next(limited(operator, "member-4", access=""))


def test_a_removal_needs_a_quorum_of_the_voters_before_it_and_after_it():
    operator = deployed(members=5)
    del operator.directory.lines["member-4"], operator.directory.lines["member-5"]
    with pytest.raises(InstallError, match="remove member-4 .* claim member-2, member-3, "):
        next(limited(operator, "member-4 member-5", access="member-1"))
    assert len(servers_of(Action.REMOVE, limited(operator, "member-4 member-5", access="member-1 member-2"))) == 2
    for name in "member-6", "member-7":
        operator.directory.lines[name] = operator.directory.lines["member-1"]._replace(hosts=(f"{name}.a",))
    edits.change_setting(operator)
    with pytest.raises(InstallError, match="must claim a quorum"):
        next(limited(operator, "member-1 member-6 member-7", access=""))


def test_an_uninstalled_machine_is_claimed_no_more():
    operator = deployed(members=4)
    del operator.directory.lines["member-4"]
    edits.change_setting(operator)
    steps = run_until(Action.UNINSTALL, operator.steps())
    assert servers_of(Action.CLAIM, steps) == set(operator.directory.members)


def test_a_dead_cluster_is_started_without_a_quorum_of_claims_and_then_left_running():
    operator = deployed(members=5)
    for name in "member-2", "member-3", "member-4":
        operator.host(name).stop()
    edits.change_setting(operator)
    starts = operator.host("member-1").starts
    with pytest.raises(InstallError, match="restart member-1, .* must claim a quorum"):
        list(limited(operator, "member-1 member-2", access=""))
    assert (len(operator.cluster.connected), operator.host("member-1").starts) == (3, starts)


def test_force_goes_on_without_a_busy_machine_outside_the_limit():
    operator = deployed()
    edits.renew_keys(operator)
    operator.host("member-3").claim = Claim("hanging", is_active=True)
    with pytest.raises(InstallError, match="under way on member-3.*force=true"):
        next(limited(operator, "member-1"))
    assert servers_of(Action.CLAIM, limited(operator, "member-1", force=True)) == {"member-1", "member-2"}


def test_a_rehearsal_claims_no_member_of_production():
    production = deployed()
    rehearser = histories.copy_for_rehearsal(production)
    del rehearser.directory.lines["proxy-1"]
    for _ in "new cluster", "running cluster":
        assert servers_of(Action.CLAIM, limited(rehearser, "member-1", restore=True)) == {"member-1"}
