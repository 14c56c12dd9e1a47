"""Runs the blocking calls of the test process in threads, as a server does."""

from contextlib import contextmanager
from queue import SimpleQueue

from twisted.internet.testing import MemoryReactorClock

from znoded.net import blocking


class Reactor(MemoryReactorClock):
    _exitSignal = None

    def __init__(self):
        super().__init__()
        self.from_threads = SimpleQueue()
        self.callFromThread = self.from_threads.put


@contextmanager
def blocking_threads(monkeypatch):
    """Yields the reactor. No call counts as slow until the test lowers `WAIT_S` or `SLOW_S`."""
    monkeypatch.setattr(blocking, "WAIT_S", 600)
    monkeypatch.setattr(blocking, "SLOW_S", 600)
    monkeypatch.setattr(blocking, "_polled", type(blocking._polled)())
    monkeypatch.setattr(blocking, "_threads", None)
    blocking.use_threads(reactor := Reactor())
    try:
        yield reactor
    finally:
        blocking._threads.calls.stop()
