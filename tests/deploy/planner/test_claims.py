"""Which machines a plan claims and when, for facts that are given directly."""

from dataclasses import replace

import pytest

from znoded.deploy.installer.facts import LEARNER, Claim, InstallError, Member, Peek
from znoded.deploy.planner.claims import check_quorum, outside_limit, with_claims
from znoded.deploy.planner.state import LiveMember, Server, State
from znoded.deploy.planner.steps import Action, Step

A, B, C, D = SERVERS = tuple(Server(f"member-{n}", (), Member(n, f"m{n}:2888")) for n in (1, 2, 3, 4))
STATE = State(SERVERS, {}, run="this")


def left_out(*servers):
    return (replace(each, is_selected=False) for each in servers)


def test_an_empty_machine_outside_the_limit_is_of_no_cluster():
    assert outside_limit(replace(STATE, peeks=(Peek(A.name, "", Claim("other", True)),)), "") == {}


def test_a_forced_run_keeps_its_own_claims():
    state = replace(STATE, force=True, peeks=(Peek(A.name, "id", Claim("this", True)),))
    assert list(outside_limit(state, "id")) == [A.name]


def test_one_machine_is_claimed_first_and_the_members_again_before_a_restart():
    claims = {D.name: Claim(), C.name: Claim(), B.name: Claim("earlier"), A.name: Claim("this", True)}
    wait, restart = Step(Action.WAIT_HEALTHY), Step(Action.RESTART, (B.name,))
    first, rest, again = (Step(Action.CLAIM, tuple(s.name for s in each)) for each in ([B], [C, D], SERVERS))
    assert list(with_claims(STATE, claims, [wait, restart])) == [first, rest, wait, again, restart]


def test_a_member_that_gains_or_loses_its_vote_restarts_only_with_claims_on_a_quorum():
    live = {each.number: LiveMember(each.line) for each in (A, B, C)}
    state = replace(STATE, servers=(replace(A, line=replace(A.line, role=LEARNER)), *left_out(B, C), D))
    for name in A.name, D.name:
        with pytest.raises(InstallError, match="claim member-2, member-3, which"):
            check_quorum(state, live, [], [Step(Action.RESTART, (name,))])


def test_a_role_changes_only_inside_the_limit():
    live = {each.number: LiveMember(each.line) for each in (A, B, C)}
    live[4] = LiveMember(replace(D.line, role=LEARNER))
    restart = [Step(Action.RESTART, (A.name,))]
    state = replace(STATE, servers=(A, *left_out(B, C, D)))
    check_quorum(state, live, [B.name], restart)
    with pytest.raises(InstallError, match="claim member-2, member-3, which"):
        check_quorum(state, live, [], restart)
