"""A reactor in memory without threads, and the results of what runs on it."""

from twisted.internet.defer import ensureDeferred
from twisted.internet.testing import MemoryReactorClock
from twisted.python.failure import Failure

from tests.zab_raft.replica.harness import Pool


class InlineReactor(MemoryReactorClock):
    """Work for its thread pool is done at once."""

    def getThreadPool(self):
        return Pool()

    def callFromThread(self, call, *arguments):
        call(*arguments)


def result_of(awaitable):
    """Return the result of a coroutine or a Deferred that waits for nothing, or raise its exception."""
    outcome = []
    ensureDeferred(awaitable).addBoth(outcome.append)
    assert outcome, "it still waits"
    return outcome[0].raiseException() if isinstance(outcome[0], Failure) else outcome[0]
