"""Tests backpressure in the simulator: writes slow down while checkpoints lag, and speed up again afterwards.

Sessions, reads, elections and membership changes must keep working meanwhile. In addition to the invariants in
`backpressure.py`, this file checks:

- quorum is not slowed: a follower whose checkpoints fail does not slow down a quorum that does not need it
"""

from __future__ import annotations

import itertools
from unittest.mock import Mock

import pytest

from tests.methods.mutants.planted.features import BACKPRESSURE
from tests.methods.mutants.planting import planted
from tests.methods.simulation import backpressure, calls, scenarios, settings
from tests.methods.simulation.backpressure import IN_FLIGHT_BYTES, LIMIT_BYTES, has_backpressure
from tests.methods.simulation.connected import IdleHolder
from tests.methods.simulation.scenarios import Scenario, Script, run_scenario
from tests.methods.simulation.search import any_seed, unreached
from tests.methods.simulation.simulation import run
from tests.zab_raft.core.history import Violation, require
from znoded.zab_raft.core.messages import size_bytes
from znoded.zab_raft.replica import event_log

pytestmark = pytest.mark.tier("scenarios")


@pytest.fixture
def play(monkeypatch):
    """Runs a script with the small limit; member 1 leads. Then the fault ends, and all members must become equal."""
    monkeypatch.setattr(Scenario, "settings_may_differ", True)
    monkeypatch.setattr(settings, "ODDS", 0.0)
    monkeypatch.setattr(backpressure, "ODDS", 1.0)

    def play(steps, voters=3):
        def script(run):
            run.elect(1)
            steps(run, run.features.catch_up, run.features.backpressure.flood, *run.machines.values())
            run.features.catch_up.mend()
            run._await("full speed", lambda: not any(each.replica.has_backpressure for each in run._running()))

        monkeypatch.setitem(scenarios.SCRIPTS, "backpressure", Script(script, voters=voters))
        run_scenario("backpressure", 0)

    return play


def new_holder(run, number):
    holder = IdleHolder(run, number)
    holder.start()
    run._await("new session", lambda: holder.is_connected)
    return holder


def stop_writes(run, catch_up, flood, *machines):
    for machine in machines:
        catch_up.fail(machine)
    flood(5.0)
    assert run.leader().replica.has_backpressure
    assert run.reached["write held back"]


@pytest.mark.tier("test", only=["standalone"])
@pytest.mark.parametrize("voters", [0, 3], ids=["standalone", "cluster"])
def test_sessions_and_reads_go_on_while_no_member_can_checkpoint(play, voters):
    def steps(run, catch_up, flood, *machines):
        bystander, dying = new_holder(run, 7), new_holder(run, 8)
        session_id, dead_id = bystander.session_id, dying.session_id
        run.let_pass(0.3)
        stop_writes(run, catch_up, flood, *machines)
        run.is_quiet = True
        dying.die()
        new_holder(run, 9)
        bystander.line.break_off()
        run._await("expiry", lambda: dead_id in run.reference.ended)
        run._await("resume", lambda: bystander.is_connected)
        bystander._ask(calls.read(calls.Op.EXISTS, b"/", False))
        run._await("read", lambda: bystander.is_idle)
        bystander._ask(calls.close_session())
        assert bystander.session_id == session_id
        assert session_id not in run.reference.ended
        run._await("close", lambda: session_id in run.reference.ended)
        assert run.leader().replica.has_backpressure
        run.is_quiet = False

    play(steps, voters)


def test_the_leader_and_the_members_change_while_no_member_can_checkpoint(play):
    def steps(run, catch_up, flood, first, *others):
        stop_writes(run, catch_up, flood, first, *others)
        first.end()
        run._await("other leader", run.leader)
        run.remove(first.number)
        flood(2.0)

    play(steps)


def hang(run, machine):
    machine.replica._running.checkpointer._pool._busy_until_s = run.world.now_s + 8


@pytest.mark.parametrize("hangs", [False, True], ids=["fails", "hangs"])
def test_one_follower_lags_and_slows_nobody_down(play, hangs):
    def steps(run, catch_up, flood, leader, _other, sick):
        hang(run, sick) if hangs else catch_up.fail(sick)
        flood(
            5.0, lambda: require(not leader.replica.has_backpressure, "quorum is not slowed", "writes are slowed down")
        )
        assert sick.replica.last_index < leader.replica.last_index - 50
        assert "checkpoint" in sick.replica.stall

    play(steps)


def test_a_follower_syncs_the_entries_that_it_accepted_below_its_limit_and_accepts_no_more(play):
    def steps(run, catch_up, flood, leader, _other, sick):
        catch_up.fail(sick)
        run.disk_faults.hang(sick)
        log = sick.replica._running.node.raft.log

        def mend_beyond_the_bound():
            if size_bytes(log.unstable.entries) > LIMIT_BYTES + IN_FLIGHT_BYTES:
                run.disk_faults.mend()

        flood(5.0, mend_beyond_the_bound)
        assert sick.replica.backlog_bytes > LIMIT_BYTES + IN_FLIGHT_BYTES
        assert sick.replica.last_index < leader.replica.last_index - 50

    play(steps)


def test_a_follower_at_its_limit_takes_entries_when_the_quorum_needs_it(play):
    def steps(run, catch_up, flood, leader, other, sick):
        catch_up.fail(leader)  # so that it keeps its log
        catch_up.fail(sick)
        run._await("connected client", lambda: run.clients[0].is_connected)
        sick.replica._running.node.raft.log.stored.unsaved_bytes += LIMIT_BYTES
        run.clients[0]._ask(calls.set_data(b"/burst", b"more"))
        run._await("lag", lambda: sick.replica.last_index < leader.replica.applied_index)
        other.end()
        new_holder(run, 7)
        assert leader.replica.has_backpressure

    play(steps)


def test_a_follower_that_lags_stays_closed_while_another_at_its_limit_makes_the_quorum(play):
    def steps(run, catch_up, flood, leader, other, sick):
        catch_up.fail(sick)
        flood(1.5)
        last_index = sick.replica.last_index
        assert last_index < other.replica.last_index - 10
        stop_writes(run, catch_up, flood, other)
        other.replica._running.node.raft.log.stored.unsaved_bytes += LIMIT_BYTES
        run._await("rate of 0", lambda: not sick.replica._running.backpressure._quorum_rate)
        new_holder(run, 7)
        assert sick.replica.last_index == last_index
        other.end()
        new_holder(run, 8)
        assert sick.replica.last_index > last_index

    play(steps)


def test_the_leader_and_the_follower_log_that_the_follower_is_behind(play, monkeypatch):
    monkeypatch.setattr(event_log, "log", Mock())

    def steps(run, catch_up, flood, _leader, other, sick):
        other.end()
        catch_up.fail(sick)
        flood(5.0)
        events = [call.kwargs for call in event_log.log.emit.call_args_list]
        named = [each["where"] for each in events if each.get("event") == "backpressure_on"]
        assert named[:2] == [f"member {sick.number}"] * 2

    play(steps)


def test_a_full_disk_under_backpressure_ends_with_the_fault(play):
    def steps(run, catch_up, flood, server):
        stop_writes(run, catch_up, flood, server)
        server.run(lambda: server.replica._running.space_changed(False))
        catch_up.mend()
        run._await("checkpoint", lambda: not server.replica.has_backpressure)
        assert server.replica._running.proposals.throttle.count
        server.run(lambda: server.replica._running.space_changed(True))
        run._await("the writes that waited", lambda: not server.replica._running.proposals.throttle.count)

    play(steps, voters=0)


@pytest.mark.parametrize("bug", BACKPRESSURE)
def test_the_backlog_check_finds_a_log_without_a_bound(play, bug):
    failing = {"no throttle": slice(None), "no refusal": slice(2, None)}[bug]
    with planted("znoded", *BACKPRESSURE[bug]), pytest.raises(Violation, match="backlog is bounded"):
        play(lambda run, catch_up, flood, *machines: stop_writes(run, catch_up, flood, *machines[failing]))


def test_some_seed_starts_a_member_from_a_log_that_is_longer_than_its_memory():
    assert any_seed("long-log", lambda seed: run(seed).reached["start with a long log"], range(3, 200, 9))


def test_some_seed_comes_to_each_situation():
    wanted = {"write held back", "write held back amid other trouble", "entries refused amid other trouble"}
    seeds = itertools.islice(filter(has_backpressure, itertools.count()), 40)
    assert not unreached("backpressure", wanted, lambda seed: +run(seed).reached, seeds)
