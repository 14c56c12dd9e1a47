"""The messages and fsyncs of one lone request. A new session is one command, and so costs what a write does."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.zab_raft.replica.harness import Cell
from znoded.zab_raft.core.messages import AppendRequest
from znoded.zab_raft.replica.loop import commit_notices

#: Enough for all that is under way to arrive and be answered.
MOMENT_S = 0.01
#: The test's network is slower than a real one, so its period is longer.
PERIOD_S = 0.05


class Meter:
    """Member 1 leads an idle cluster, in which no member ticks."""

    def __init__(self, path, members=3, batch_delays=True):
        self.cell = Cell(path, members, batch_delays=batch_delays).start()
        self.cell.write(1)
        self.cell.settle()
        for each in self.cell.running:
            each.replica._running._tick_timer.stop()
        self.cell.run(3 * PERIOD_S)
        self._syncs = Counter()
        self.take()

    def take(self):
        """What was sent, and which member synced how often, since the last call."""
        costs = Counter(f"{sender}>{to} {name_of(record)}" for sender, to, _, record in self.cell.network.sent)
        self.cell.network.sent.clear()
        syncs = Counter({f"{each.number} fsync": each.replica.timings.syncs.count for each in self.cell.running})
        costs, self._syncs = costs + (syncs - self._syncs), syncs
        return costs

    def read(self, number):
        answers = []
        self.cell[number].replica.confirm_reads(answers.append)
        self.cell.run_until(lambda: answers == [True], MOMENT_S)


def name_of(record):
    return "notice" if isinstance(record, AppendRequest) and not record.entries else type(record).__name__


def replication(writes):
    """One append and one answer for each follower, and one fsync at each member."""
    each = "1>2 AppendRequest", "1>3 AppendRequest", "2>1 AppendResponse", "3>1 AppendResponse"
    return Counter(dict.fromkeys((*each, "1 fsync", "2 fsync", "3 fsync"), writes))


@pytest.fixture(autouse=True)
def _period(monkeypatch):
    monkeypatch.setattr(commit_notices, "PERIOD_S", PERIOD_S)


def test_a_sole_voter_pays_one_fsync_for_a_write_and_nothing_for_a_read(quick_path):
    meter = Meter(quick_path, members=1)
    meter.cell.write(1)
    meter.read(1)
    meter.cell.run(3 * PERIOD_S)
    assert meter.take() == {"1 fsync": 1}


@pytest.mark.parametrize(("number", "forwards"), [(1, []), (2, ["2>1 Forward"])])
def test_a_commit_after_a_quiet_moment_is_told_to_all_at_once_and_not_answered(quick_path, number, forwards):
    meter = Meter(quick_path)
    meter.cell.write(number)
    meter.cell.run(MOMENT_S)
    assert meter.take() == replication(1) + Counter(["1>2 notice", "1>3 notice", *forwards])
    meter.cell.run(3 * PERIOD_S)
    assert not meter.take()


def test_writes_that_follow_each_other_carry_the_commits(quick_path):
    meter = Meter(quick_path)
    for _ in range(6):
        last = meter.cell.write(1)
    meter.cell.run(MOMENT_S)
    assert meter.take() == replication(6) + Counter(["1>2 notice", "1>3 notice"])
    assert meter.cell[3].journal.effects[-1:] != last
    meter.cell.run(PERIOD_S)
    assert meter.take() == Counter(["1>2 notice", "1>3 notice"])
    assert meter.cell[3].journal.effects[-1:] == last


def test_a_follower_that_forwards_is_told_of_each_commit_at_once(quick_path):
    meter = Meter(quick_path)
    meter.cell.write(1)
    meter.cell.run(MOMENT_S)
    meter.take()
    for _ in range(4):
        meter.cell.write(2)
    assert meter.take() == replication(4) + Counter({"2>1 Forward": 4, "1>2 notice": 4})


def test_without_batch_delays_every_commit_is_told_at_once(quick_path):
    meter = Meter(quick_path, batch_delays=False)
    for _ in range(3):
        meter.cell.write(1)
    meter.cell.run(MOMENT_S)
    assert meter.take() == replication(3) + Counter({"1>2 notice": 3, "1>3 notice": 3})


def test_a_read_at_the_leader_is_one_round_of_heartbeats(quick_path):
    meter = Meter(quick_path)
    meter.read(1)
    meter.cell.run(MOMENT_S)
    assert meter.take() == Counter(["1>2 Heartbeat", "1>3 Heartbeat", "2>1 HeartbeatResponse", "3>1 HeartbeatResponse"])


def test_a_read_at_a_follower_of_three_is_one_question_to_the_leader(quick_path):
    meter = Meter(quick_path)
    meter.read(2)
    meter.cell.run(MOMENT_S)
    assert meter.take() == Counter(["2>1 ReadRequest", "1>2 ReadResponse"])


@pytest.mark.parametrize("members", [3, 5])
def test_a_read_does_not_wait_for_a_delayed_notice(quick_path, members):
    meter = Meter(quick_path, members)
    meter.cell.write(1)
    last = meter.cell.write(1)
    meter.read(3)
    assert meter.cell[3].journal.effects[-1:] == last
