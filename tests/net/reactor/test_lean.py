"""The lean reactor's own timer and read paths behave as Twisted's do."""

import socket
import sys
import threading

import pytest
from twisted.internet.error import ConnectionDone
from twisted.logger import capturedLogs

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it needs epoll")


@pytest.fixture
def reactor():
    from znoded.net.reactor.lean import LeanReactor

    reactor = LeanReactor()
    reactor.now_s = 0.0
    reactor.seconds = lambda: reactor.now_s
    return reactor


def test_timers_run_when_they_are_due_and_bound_the_poll(reactor):
    ran = []
    assert reactor.timeout() is None
    reactor.callLater(2, ran.append, "timer")
    assert reactor.timeout() == 2
    reactor.runUntilCurrent()
    assert not ran
    reactor.now_s = 3
    assert reactor.timeout() == 0
    reactor.runUntilCurrent()
    reactor.callLater(0, ran.append, "new timer")
    reactor.runUntilCurrent()
    assert ran == ["timer", "new timer"]
    reactor.callLater(1e9, ran.append, "never")
    assert reactor.timeout() * 1000 < 2**31


def test_a_call_from_a_thread_runs_without_a_timer(reactor):
    ran = []
    thread = threading.Thread(target=reactor.callFromThread, args=(ran.append, 1))
    thread.start()
    thread.join()
    reactor.runUntilCurrent()
    assert ran == [1]


class Reader:
    def __init__(self, end, read):
        self.fileno, self.doRead, self.lost = end.fileno, read, []

    def connectionLost(self, reason):
        self.lost.append(reason.type)


@pytest.mark.parametrize(
    ("read", "lost", "errors"),
    [(lambda: None, [], 0), (ConnectionDone, [ConnectionDone], 0), (lambda: 1 / 0, [ZeroDivisionError], 1)],
)
def test_a_reader_that_ends_or_fails_is_disconnected(reactor, read, lost, errors):
    near, far = socket.socketpair()
    with near, far, capturedLogs() as events:
        reader = Reader(near, read)
        reactor.addReader(reader)
        far.send(b"x")
        reactor.doIteration(1)
        assert (reader.lost, reader in reactor.getReaders()) == (lost, not lost)
    assert sum("log_failure" in event for event in events) == errors


def test_calls_from_threads_run_in_order_and_before_due_timers(reactor):
    ran = []
    reactor.call_soon(lambda: ran.append("soon"))
    reactor.callLater(0, ran.append, "timer")
    reactor.callFromThread(lambda: reactor.callFromThread(ran.append, "next iteration"))
    reactor.callFromThread(lambda *, name: ran.append(name), name="thread")
    reactor.runUntilCurrent()
    assert ran == ["thread", "timer", "soon"]
    reactor.doIteration(None)  # returns, since the reactor was woken
    reactor.runUntilCurrent()
    assert ran[3:] == ["next iteration"]


@pytest.mark.parametrize("schedule", ["call_soon", "callFromThread"])
def test_a_queued_call_that_raises_is_logged_and_the_later_ones_run(reactor, schedule):
    getattr(reactor, schedule)(lambda: 1 / 0)
    getattr(reactor, schedule)(lambda: reactor.callLater(0, reactor.stop))
    with capturedLogs() as events:
        reactor.run(installSignalHandlers=False)
    assert [event["log_failure"].type for event in events if "log_failure" in event] == [ZeroDivisionError]
