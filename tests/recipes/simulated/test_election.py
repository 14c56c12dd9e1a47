"""FencedElection: an epoch for each leader, cancelling, and elections that only observe."""

import logging
import re

import pytest

from tests.recipes.simulated.conftest import LOCK
from znoded.jute.ops import Op
from znoded.recipes import AcquireCancelled, AcquireTimeout, FencedElection, FencedLock, Leader, Standing


def test_leaders_follow_each_other_and_a_cancelled_leader_stays(sim, client):
    observer = FencedElection(client, LOCK)
    assert observer.leader() is None

    def lead(lease):
        sim.sleep(1)
        return observer.leader(), lease.token, lease.standing

    elections = [FencedElection(client, LOCK, name) for name in ("first", "cancelled", "second")]
    threads = [sim.start(each.run, lead) for each in elections]
    elections[0].cancel()
    elections[1].cancel()
    with sim.takes(0.3), pytest.raises(AcquireTimeout):
        observer.campaign(0.3)
    first, cancelled, second = (each.result() for each in threads)
    for name, (leader, token, standing) in (("first", first), ("second", second)):
        assert (leader, standing) == (Leader(identifier=name, epoch=token), Standing.SAFE)
    assert first[1] < second[1]
    assert cancelled is observer.leader() is None
    pytest.raises(AcquireCancelled, elections[0].campaign)


def test_a_leader_that_fails_resigns(sim, client):
    def fail(_lease):
        raise AcquireCancelled("of another lock")

    pytest.raises(AcquireCancelled, FencedElection(client, LOCK).run, fail)
    assert sim.children(LOCK) == []


@pytest.mark.parametrize("observe_only", [False, True])
def test_a_cancel_at_any_moment_ends_the_run_and_nobody_leads_after_it(sim, app, client, other, observe_only):
    for step in (None, Op.MULTI, Op.SYNC, "elected"):
        election, led = FencedElection(client, LOCK), []
        if step == "elected":
            election.campaign = lambda each=election: (FencedElection.campaign(each), each.cancel())[0]
        thread = app.spawn(election.run, led.append, observe_only=observe_only)
        if isinstance(step, Op):
            app.run_to_reply(step)
        if step != "elected":
            election.cancel()
        app.mend()
        assert (thread.result(), led, sim.children(LOCK)) == (None, [], [])


@pytest.mark.parametrize("end", ["cancel", "loss"])
def test_an_observer_is_elected_and_logs_it_and_does_not_act(sim, client, other, end):
    election, led = FencedElection(client, LOCK, "shadow"), []
    thread = sim.start(election.run, led.append, observe_only=True)
    sim.sleep(2)
    (began,) = sim.logged("INFO")
    assert re.search(rf"{LOCK}\b.*shadow.*\b{election.leader().epoch}\b", began)
    election.cancel() if end == "cancel" else other.delete(sim.children(LOCK)[0])
    assert (thread.result(), led, sim.children(LOCK)) == (None, [], [])
    assert re.search(rf"{LOCK}\b.*shadow", sim.logged("INFO")[-1])


def test_an_observer_that_is_cancelled_while_it_logs_its_election_ends(sim, client, monkeypatch):
    election = FencedElection(client, LOCK)
    monkeypatch.setattr(logging.getLogger("znoded.recipes"), "filters", [lambda _record: election.cancel()])
    assert (election.run(pytest.fail, observe_only=True), sim.children(LOCK)) == (None, [])


def test_the_next_leader_is_named_if_one_resigns_during_the_question(app, client, other):
    first, second = (other.create(f"{LOCK}/x__lock__", b"first", ephemeral=True, sequence=True) for _ in range(2))
    stat = other.set(second, b"\xffsecond")
    asking = app.spawn(FencedElection(client, LOCK).leader)
    app.run_to_request(Op.GET_DATA)
    other.delete(first)
    app.mend()
    assert asking.result() == ("\ufffdsecond", stat.czxid)


@pytest.mark.parametrize("remains", ["kept-fenced-x__lock__", "fenced-x__lock__lock-"])
def test_nobody_leads_behind_the_remains_of_a_leader(other, remains):
    for name in (remains, "fenced-y__lock__", "fenced-y__lock__lock-"):
        other.create(f"{LOCK}/{name}", ephemeral=True, sequence=True)
    assert FencedElection(other, LOCK).leader() is None


def test_a_contender_with_null_data_has_an_empty_identifier(client, other):
    _, stat = other.create(f"{LOCK}/x__lock__", None, ephemeral=True, sequence=True, include_data=True)
    assert FencedLock(client, LOCK).contenders() == [""]
    assert FencedElection(client, LOCK).leader() == Leader("", stat.czxid)
