"""Tests that a lagging follower catches up despite failing checkpoints, a damaged log or slow snapshot transfers.

Also tests that a leader that cannot checkpoint hands over. The tests are scripted simulator runs, so all of the
simulator's invariants are checked too.
"""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace

import pytest

from tests.methods.simulation import scenarios
from tests.methods.simulation.scenarios import Scenario, Script, run_scenario
from tests.zab_raft.damage import flip_byte
from znoded.zab_raft.peers import snapshot_send
from znoded.zab_raft.peers.incoming_state import IncomingState
from znoded.zab_raft.replica import options
from znoded.zab_raft.storage import checkpoint
from znoded.zab_raft.storage.segment import SegmentReader

pytestmark = pytest.mark.tier("scenarios")


@pytest.fixture
def play(monkeypatch):
    """Runs a script on three voters that keep little of the log in memory; member 1 leads."""
    drawn = Scenario._drawn_trouble
    small = {"log_tail_bytes": 500, "log_backlog_bytes": 500, "checkpoint_bytes": 1 << 30}
    monkeypatch.setattr(Scenario, "_drawn_trouble", lambda run: replace(drawn(run), **small))
    monkeypatch.setattr(options, "SNAPSHOT_MS", 10_000)

    def play(steps, bytes_per_s=1_000_000, receiver_verifies_s=0.0, sender_verifies_s=0.0):
        def script(run):
            catch_up = run.features.catch_up
            catch_up.pace.bytes_per_s = bytes_per_s
            catch_up.pace.receiver_verifies_s, catch_up.pace.sender_verifies_s = receiver_verifies_s, sender_verifies_s
            run.elect(1)
            run.reached.clear()
            steps(run, catch_up, *run.machines.values())
            catch_up.mend()

        monkeypatch.setitem(scenarios.SCRIPTS, "catch-up", Script(script))
        run_scenario("catch-up", 0)

    return play


def leave_behind(catch_up, machine):
    machine.end()
    catch_up.write(2.0)


def count_streams(monkeypatch, machine):
    sent, send = [], machine.peers.streams.send
    monkeypatch.setattr(machine.peers.streams, "send", lambda *stream: sent.append(send(*stream)))
    return sent


def test_entries_that_left_memory_come_from_the_disk_while_no_member_can_checkpoint(play):
    def steps(run, catch_up, leader, other, away):
        catch_up.fail(leader)
        catch_up.fail(other)
        last_index = away.replica.last_index
        leave_behind(catch_up, away)
        assert leader.replica._running.node.first_index > last_index + 10
        catch_up.bring_back(away)
        assert not run.reached["snapshot"]

    play(steps)


def test_a_damaged_record_leads_to_a_snapshot_and_is_gone_at_the_next_start(play):
    def steps(run, catch_up, leader, _other, away):
        catch_up.fail(leader)
        needed_index = away.replica.last_index + 10
        leave_behind(catch_up, away)
        for path in sorted((leader.path / "log").glob("*.log")):
            with closing(SegmentReader(str(path))) as reader:
                records = [each for each in reader.records() if each.first_index >= needed_index and each.commands]
            if records:
                needed_index = records[0].first_index
                flip_byte(path, records[0].end - 20)
                break
        away.start()
        log = leader.replica._running.node.raft.log
        run.let_pass(1.0, until=lambda: log.oldest_index > needed_index)
        assert log.oldest_index == needed_index + 1
        catch_up.bring_back(away)
        assert run.reached["snapshot"] == 1
        catch_up.mend()
        run.clients[0].ask_burst()
        catch_up.write(2.0)
        leader.end()
        catch_up.bring_back(leader)

    play(steps)


def test_a_leader_that_cannot_checkpoint_hands_over(play):
    def steps(run, catch_up, leader, _other, _third):
        catch_up.fail(leader)
        catch_up.write(0.5)
        assert leader.leads
        run._await("other leader", lambda: run.leader() not in (None, leader))

    play(steps)


def test_a_leader_whose_checkpoint_hangs_hands_over(play):
    def steps(run, _catch_up, leader, _other, _third):
        leader.replica._running.checkpointer._pool._busy_until_s = run.world.now_s + 1_000
        run._await("other leader", lambda: run.leader() not in (None, leader))
        leader.replica._running.checkpointer._pool._busy_until_s = 0

    play(steps)


def test_leadership_does_not_go_round_when_no_member_can_checkpoint(play):
    def steps(run, catch_up, *machines):
        term = run.leader().replica.term
        for machine in machines:
            catch_up.fail(machine)
        catch_up.write(48 * machines[0].member.config.cluster.election_ms / 1000)
        assert max(machine.replica.term for machine in machines) - term <= len(machines)

    play(steps)


@pytest.mark.parametrize(
    "pace",
    [{"bytes_per_s": 700}, {"receiver_verifies_s": 5.0}, {"sender_verifies_s": 13.0}],
    ids=["slow-link", "receiver-verifies", "sender-verifies"],
)
def test_one_transfer_is_enough_however_long_it_takes(play, monkeypatch, pace):
    def steps(run, catch_up, leader, _other, away):
        leave_behind(catch_up, away)
        sent, term = count_streams(monkeypatch, leader), leader.replica.term
        catch_up.bring_back(away)
        assert (len(sent), run.reached["snapshot"], leader.replica.term) == (1, 1, term)

    play(steps, **pace)


def test_a_transfer_outlasts_a_long_pause_for_the_rate_limit(play, monkeypatch):
    def steps(run, catch_up, leader, _other, away):
        leave_behind(catch_up, away)
        sent = count_streams(monkeypatch, leader)
        away.start()
        run._await("stream", lambda: sent)
        stream = leader.peers.admission._streams[3]
        stream._next_send_s = stream._reactor.seconds() + 13
        catch_up.bring_back(away)
        assert (len(sent), run.reached["snapshot"]) == (1, 1)

    play(steps)


@pytest.mark.parametrize("obstacle", ["growth", "larger map", "failed checkpoint", "lost connections"])
def test_a_transfer_outlives(play, monkeypatch, obstacle):
    def steps(run, catch_up, leader, _other, away):
        leave_behind(catch_up, away)
        monkeypatch.setattr(snapshot_send, "WINDOW_CHUNKS", 1)
        monkeypatch.setattr(checkpoint, "READER_GROWTH_BYTES", 0 if obstacle == "growth" else 1 << 40)
        sent = count_streams(monkeypatch, leader)
        away.start()
        run._await("stream", lambda: sent)
        catch_up.write(1.0)
        stream, store = leader.peers.admission._streams[3], leader.replica._startup.store
        if obstacle == "larger map":
            store._grow()
        elif obstacle == "failed checkpoint":
            catch_up.fail(leader)
        elif obstacle == "lost connections":
            leader.run(stream._connection.close)
            run.network.cut((1, 3))
            leader.peers.links[3].break_off()
        catch_up.write(0.75)
        assert not stream._read_all or obstacle == "lost connections"
        assert store.is_being_read == (obstacle == "lost connections")
        catch_up.mend()
        run.network.heal()
        catch_up.bring_back(away)
        assert (len(sent), run.reached["snapshot"]) == (1, 1)

    play(steps, bytes_per_s=2_000)


@pytest.mark.parametrize("fault", ["hangs", "stores nothing"])
def test_a_transfer_that_does_not_advance_ends(play, monkeypatch, fault):
    write = IncomingState.write

    def full(state, payloads):
        """It takes long enough for a chunk to arrive that the receiver reports progress on each connection."""
        if sum(map(len, payloads)) > 1_000:
            raise OSError("No space left on device")
        write(state, payloads)

    def steps(run, catch_up, leader, _other, away):
        leave_behind(catch_up, away)
        sent = count_streams(monkeypatch, leader)
        with monkeypatch.context() as broken:
            away.start()
            if fault == "hangs":
                away.disk.hangs = True
            else:
                broken.setattr(IncomingState, "write", full)
            run._await("second stream", lambda: len(sent) > 1)
        run.disk_faults.mend()
        catch_up.bring_back(away)

    play(steps, bytes_per_s=2_000)
