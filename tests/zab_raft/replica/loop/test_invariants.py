"""A replica whose state or messages break an invariant stops, and can be started again."""

import pytest

from tests.zab_raft.replica.harness import Cell
from znoded.zab_raft.core.errors import InvariantBroken
from znoded.zab_raft.core.messages import AppendResponse, HeartbeatResponse, VoteResponse


def apply_beyond_the_commit(raft):
    raft.log.applied = raft.log.handed_out = raft.log.committed + 1


def checkpoint_beyond_the_applied(raft):
    raft.log.stored.snapshot = raft.log.stored.snapshot._replace(index=raft.log.applied + 1)


def count_as_durable(raft):
    log = raft.log
    log.last_index = log.committed = log.handed_out = log.applied = log.durably_applied = log.last_index + 1
    raft.log.term = lambda _index: raft.term


def take_the_commit_back(raft):
    raft.log.durably_applied = raft.log.applied = raft.log.handed_out = raft.log.committed = raft.log.committed - 1


def take_the_term_back(raft):
    raft.term -= 1


def vote_twice(raft):
    raft.vote = 3


def acknowledge_early(raft):
    raft.send(AppendResponse(2, 1, raft.term, raft.log.last_index + 1))


def vote_early(raft):
    raft.send(VoteResponse(2, 3, raft.term + 1, False, True, 0, 0))


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("plant", "message"),
    [
        (apply_beyond_the_commit, "indexes are out of order"),
        (checkpoint_beyond_the_applied, "indexes are out of order"),
        (count_as_durable, "counts as durable before it is"),
        (take_the_commit_back, "commit index went back"),
        (take_the_term_back, "was taken back"),
        (vote_twice, "was taken back"),
        (acknowledge_early, "acknowledged before it is durable"),
        (vote_early, "is sent before it is durable"),
    ],
)
def test_a_violation_stops_the_member_before_it_sends_anything(quick_path, plant, message):
    cell = Cell(quick_path).start()
    cell.write(1, 3)
    cell.settle()
    replica = cell[2].replica
    raft = replica._running.node.raft
    assert not cell[2].errors
    plant(raft)
    raft.send(HeartbeatResponse(2, 1, raft.term, 0))
    cell.network.sent.clear()
    replica._driver.run_once()
    (error,) = cell[2].errors
    assert isinstance(error, InvariantBroken)
    assert message in str(error)
    assert not replica.writable
    assert not cell.network.sent
    cell[2].kill()
    cell[2].start()
    cell.write(2, 1)
