"""When a leader gives up because of its checkpoint, and when it does not."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from znoded.zab_raft.replica.checkpoints.watchdog import PAUSE_ELECTIONS, TRY_ELECTIONS, CheckpointWatchdog


class Leader:
    """A tick is an election timeout. It is elected again as soon as it has handed over."""

    def __init__(self, has_failed=False, is_wanted=False):
        self.node = SimpleNamespace(leading_term=1, checkpoint_wanted=is_wanted, progress={})
        self.checkpointer = SimpleNamespace(has_failed=has_failed, steps=None)
        events = SimpleNamespace(cannot_checkpoint=lambda: None)
        self._watchdog = CheckpointWatchdog(1, self.checkpointer, events, self._hand_over)

    def _hand_over(self):
        self.node.leading_term += 1

    def handovers(self, ticks):
        term = self.node.leading_term
        for _ in range(ticks):
            self._watchdog.tick(self.node)
        return self.node.leading_term - term


def test_long_work_that_advances_and_one_failure_are_no_reason():
    leader = Leader(has_failed=True)
    assert not leader.handovers(TRY_ELECTIONS - 1)
    leader.checkpointer.has_failed = False
    for leader.checkpointer.steps in range(50):
        assert not leader.handovers(10)
    assert leader.handovers(100) == 1


@pytest.mark.parametrize(("is_wanted", "in_an_hour"), [(False, 3), (True, 7)])
def test_it_gives_up_ever_more_rarely_until_the_checkpoint_has_worked_for_long(is_wanted, in_an_hour):
    leader = Leader(has_failed=True, is_wanted=is_wanted)
    assert leader.handovers(3600) == in_an_hour
    leader.checkpointer.has_failed = False
    assert not leader.handovers(PAUSE_ELECTIONS)
    leader.checkpointer.has_failed = True
    assert leader.handovers(TRY_ELECTIONS) == 1
