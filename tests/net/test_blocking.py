"""Calls that may hang take one thread each, and the reactor goes on with their last result."""

import errno
import os
import socket
import sys
import threading
from functools import partial
from unittest.mock import Mock

import pytest
from twisted.internet.defer import CancelledError
from twisted.logger import capturedLogs, formatEvent

from tests.support.blocking_threads import blocking_threads
from tests.support.waiting import wait_until
from znoded.common import input_files
from znoded.net import blocking
from znoded.net.blocking import POLL_S, BlockingCall, Lookout, wait_at_start


class Counter:
    """Counts its calls, which hang while `answers` is clear."""

    def __init__(self):
        self.answers, self.count = threading.Event(), 0
        self.answers.set()
        self.call = BlockingCall("the counter", self._next)

    def _next(self):
        self.count += 1
        self.answers.wait()
        return self.count


@pytest.fixture
def reactor(monkeypatch):
    with blocking_threads(monkeypatch) as reactor:
        yield reactor


@pytest.fixture
def counter(reactor):
    yield (counter := Counter())
    counter.answers.set()


def test_a_result_is_fresh_until_the_call_hangs_and_again_afterwards(counter, monkeypatch):
    assert [counter.call.latest() for _ in range(2)] == [1, 2]
    counter.answers.clear()
    monkeypatch.setattr(blocking, "WAIT_S", 0)
    assert [counter.call.latest() for _ in range(20)] == [2] * 20
    counter.answers.set()
    wait_until(lambda: not counter.call.is_running)
    monkeypatch.setattr(blocking, "WAIT_S", 600)
    assert (counter.count, counter.call.latest()) == (3, 4)


def test_a_hang_is_logged_once_and_so_is_its_end(reactor, counter, monkeypatch):
    monkeypatch.setattr(blocking, "WARN_AFTER_S", 0)
    counter.answers.clear()
    counter.call.start()
    with capturedLogs() as events:
        reactor.pump([POLL_S] * 10)
        counter.answers.set()
        wait_until(lambda: not counter.call.is_running)
        reactor.pump([POLL_S] * 10)
    began, ended = map(formatEvent, events)
    assert ("s for the counter" in began, ended) == (True, "no longer waiting for the counter")


def test_a_polled_call_runs_beside_one_that_hangs(reactor, counter):
    counter.answers.clear()
    for each in counter, (other := Counter()):
        each.call.poll()
    wait_until(lambda: reactor.advance(POLL_S) or other.count > 3)
    assert counter.count <= 1


def test_a_bounded_call_fails_while_it_hangs_and_works_afterwards(counter):
    counter.answers.clear()
    for timeout_s in 0.05, 600:
        with pytest.raises(TimeoutError, match="the counter"):
            counter.call.within(timeout_s)
    counter.answers.set()
    assert wait_until(lambda: counter.call.within(600), ignoring=TimeoutError) == 2


def test_only_a_stop_cancels_the_deferred_of_a_call_that_hangs(reactor, counter, monkeypatch):
    monkeypatch.setattr(blocking, "STOP_GRACE_S", 0)
    outcomes = []
    counter.call.deferred().addBoth(outcomes.append)
    reactor.from_threads.get()()
    counter.answers.clear()
    counter.call.deferred().addErrback(lambda failure: outcomes.append(failure.type))
    reactor.advance(POLL_S)
    assert outcomes == [1]
    for trigger, *_ in reactor.triggers["before"]["shutdown"]:
        trigger()
    reactor.advance(POLL_S)
    assert outcomes == [1, CancelledError]


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere, the read of a pipe is not interrupted")
@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_pipe_holds_its_thread_until_it_is_written_or_replaced(reactor, tmp_path, monkeypatch, is_replaced):
    monkeypatch.setattr(input_files, "PIPE_CHECK_MS", 1)
    monkeypatch.setattr(input_files, "_is_replaced", checks := Mock(wraps=input_files._is_replaced))
    os.mkfifo(pipe := tmp_path / "pipe")
    run = BlockingCall("the pipe", lambda: input_files.read_bytes(str(pipe), 100)).start()
    wait_until(lambda: checks.call_count > 3)
    (written := tmp_path / "new" if is_replaced else pipe).write_bytes(b"secret")
    written.rename(pipe)
    assert run.result() == b"secret"


def test_a_start_waits_for_a_result_or_a_signal(reactor, counter, monkeypatch):
    assert wait_at_start("the counter", counter._next) == 1
    monkeypatch.setattr(blocking, "WAIT_S", 0)
    counter.answers.clear()
    reactor._exitSignal = 15
    with pytest.raises(CancelledError):
        wait_at_start("the counter", counter._next)


@pytest.mark.parametrize("error", [OSError(errno.EMFILE, "no descriptor"), UnicodeError(), socket.gaierror(), None])
def test_every_lookup_ends_and_the_next_one_works(reactor, monkeypatch, error):
    """Without an error from the lookup, its thread cannot be started."""

    def look_up():
        receiver = Mock()
        resolver.resolveHostName(receiver, "zk1.example")
        reactor.from_threads.get()()
        assert receiver.resolutionComplete.called
        return receiver.addressResolved.called

    reactor.callFromThread = lambda call, *arguments: reactor.from_threads.put(partial(call, *arguments))
    reactor.installNameResolver = partial(setattr, reactor, "nameResolver")
    blocking.resolve_in_own_threads(reactor)
    resolver = reactor.nameResolver
    with monkeypatch.context() as broken:
        resolver._getaddrinfo = Mock(side_effect=error)
        if error is None:
            broken.setattr(threading.Thread, "start", Mock(side_effect=RuntimeError("can't start new thread")))
        assert not look_up()
    resolver._getaddrinfo = lambda *_: [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", 1))]
    assert look_up()
    resolver._getThreadPool().stop()


def test_a_lookout_wakes_the_reactor_only_for_a_failed_check_and_refuses_one_while_another_hangs(reactor):
    lookout, answers = Lookout(on_failed := Mock()), threading.Event()
    try:
        assert lookout.start(answers.wait)
        assert not lookout.start(lambda: False)
        answers.set()
        wait_until(lambda: lookout.start(lambda: False))
        assert reactor.from_threads.get(timeout=60) is on_failed
        assert reactor.from_threads.empty()
        assert len(blocking._threads.calls.threads) == 1
    finally:
        answers.set()
        lookout.stop()


def test_a_lookout_refuses_a_check_while_no_thread_can_be_started(reactor, monkeypatch):
    monkeypatch.setattr(blocking._threads.calls, "callInThread", Mock(side_effect=RuntimeError))
    lookout = Lookout(Mock())
    assert not any(lookout.start(lambda: True) for _ in range(2))
