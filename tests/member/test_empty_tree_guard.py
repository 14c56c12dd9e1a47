"""A member with an empty tree serves only when that hides no other data."""

from types import SimpleNamespace

import pytest
from twisted.internet.defer import Deferred, execute
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent

from znoded.member import empty_tree_guard
from znoded.member.empty_tree_guard import QUIET_S, RETRY_S, EmptyTreeGuard, OtherData
from znoded.zab_raft.errors import DirectoryError

UNUSED, USED = OtherData("/unused", lambda: False, "ignore it"), OtherData("/used", lambda: True, "import it")


class Start:
    def __init__(self, *found):
        self.tree, self.clock, self.reads, self.results = SimpleNamespace(has_writes=False), Clock(), [], []
        self.clock.getThreadPool = lambda: None
        replica = SimpleNamespace(confirm_reads=self.reads.append)
        self.guard = EmptyTreeGuard(self.tree, replica, self.clock, lambda: found)
        Deferred.fromCoroutine(self.guard.check()).addBoth(self.results.append)

    def answer(self, is_confirmed):
        self.reads.pop()(is_confirmed)
        self.clock.pump([0, RETRY_S])


@pytest.fixture(autouse=True)
def no_threads(monkeypatch):
    monkeypatch.setattr(empty_tree_guard, "deferToThreadPool", lambda _reactor, _pool, call: execute(call))


def test_it_waits_for_a_leader_and_then_refuses_to_hide_data():
    start = Start(UNUSED, USED)
    start.answer(False)
    with capturedLogs() as events:
        start.clock.advance(QUIET_S)
    assert (start.results, [*map(formatEvent, events)]) == ([], [start.guard.why_waiting])
    assert UNUSED.place in start.guard.why_waiting
    start.answer(True)
    with pytest.raises(DirectoryError, match=f"{USED.place}.*{USED.steps}"):
        start.results[0].raiseException()


@pytest.mark.parametrize(("found", "is_confirmed"), [(UNUSED, True), (USED, True), (USED, False)])
def test_it_serves_beside_unused_files_or_once_a_write_has_arrived(found, is_confirmed):
    start = Start(found)
    start.tree.has_writes = found is USED
    start.answer(is_confirmed)
    assert (start.results, start.guard.why_waiting, start.clock.getDelayedCalls()) == ([None], "", [])
