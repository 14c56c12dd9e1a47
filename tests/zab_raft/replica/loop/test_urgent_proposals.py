"""Session expiry does not wait behind client writes."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.zab_raft.replica.harness import Cell
from tests.zab_raft.replica.journal import command
from znoded.zab_raft.replica.loop.own_proposals import MAX_IN_FLIGHT_BYTES, ChangeRequest, OwnProposals

URGENT = command(9, 1)


@pytest.mark.tier("ci")
def test_an_urgent_command_overtakes_writes_that_wait_and_a_full_tail(tmp_path: Path) -> None:
    cell = Cell(tmp_path, segment_bytes=1 << 22).start()
    leader = cell[1].replica
    for member in cell.running:
        member.log_thread.held = True
    writes = cell.propose(1, 4 + (MAX_IN_FLIGHT_BYTES >> 20), 1 << 20)
    cell.run(0.01)
    leadership = leader._running.node.raft.leadership
    assert leadership is not None
    leadership._tail._max_bytes, leadership._tail.full = 1, True
    assert leader.propose_ahead_of_reads([URGENT])
    for member in cell.running:
        member.log_thread.release()
    cell.run_until(lambda: not leader.outstanding)
    effects = cell[1].journal.effects
    assert effects.index(URGENT) < effects.index(writes[-1])
    assert leader.outstanding_bytes == 0


def test_one_that_is_lost_with_its_leader_goes_to_the_next() -> None:
    own = OwnProposals(lambda each: each)
    own.add([b"write"])
    own.add_ahead([URGENT])
    own.resend()
    assert own.take() == [b"write", URGENT]
    own.applied([b"write", URGENT])
    assert (len(own), own.size_bytes) == (0, 0)


def test_a_member_recognises_its_proposals_with_the_leaders_time() -> None:
    own = OwnProposals(lambda each: each.removeprefix(b"made "), stamp_bytes=2)
    own.add([b"t1 write", ChangeRequest(b"t1 change")])
    own.take()
    own.applied([b"t2 other", b"t2 long write"])
    assert len(own) == 2
    own.applied([b"t2 write", b"made t2 change"])
    assert (len(own), own.size_bytes) == (0, 0)
