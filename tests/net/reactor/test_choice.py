"""The reactor of a member, each in a process of its own."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.support.server_process import ROOT

pytestmark = pytest.mark.tier("ci")


CHOICE = """
import time
from twisted.scripts.twistd import ServerOptions
ServerOptions().parseOptions({arguments})
from znoded.net.reactor.choice import set_up_reactor
reactor = set_up_reactor()
print(type(reactor).__name__, reactor.seconds is time.monotonic, set_up_reactor() is reactor)
"""
#: Two sockets that are ready in the same turn: their peers are closed.
READERS = """
import os, signal, socket
from twisted.internet.abstract import FileDescriptor
from twisted.internet.main import CONNECTION_LOST
from znoded.net.reactor.choice import set_up_reactor
reactor = set_up_reactor()
class Reader(FileDescriptor):
    def __init__(self):
        super().__init__(reactor)
        self.fileno = socket.socketpair()[0].fileno
        self.startReading()
    def doRead(self):
        print("read")
        {read}
    def connectionLost(self, reason):
        readers.remove(self)
        if not readers:
            os.kill(os.getpid(), signal.SIGTERM)
        raise RuntimeError("planted")
readers = [Reader(), Reader()]
{run}
"""
#: Calls that ask for further ones, beside a socket that is always ready.
SOON = """
import socket
from twisted.internet.abstract import FileDescriptor
from znoded.net.reactor.choice import set_up_reactor
reactor = set_up_reactor()
reader = FileDescriptor(reactor)
reader.fileno = socket.socketpair()[0].fileno
reader.doRead = lambda: print("read")
def first():
    print("first")
    reactor.call_soon(reactor.crash)
    reactor.call_soon(lambda: print("third"))
    {then}
reactor.call_soon(first)
reactor.call_soon(lambda: print("second"))
reactor.run()
"""
#: A thread that waits for each of its calls: a reactor that sleeps over one never ends.
FROM_THREAD = """
import queue, threading
from znoded.net.reactor.choice import set_up_reactor
reactor = set_up_reactor()
done = queue.SimpleQueue()
def call():
    for number in range(5000):
        reactor.callFromThread(done.put, number)
        done.get()
    reactor.callFromThread(reactor.stop)
reactor.callWhenRunning(threading.Thread(target=call).start)
reactor.run()
print("ended")
"""
#: As `timeout make run` ends it: both pass the signal on.
TWO_SIGNALS = """
import signal
from twisted.logger import globalLogPublisher
from znoded.net.reactor.choice import set_up_reactor
reactor = set_up_reactor()
globalLogPublisher.addObserver(lambda event: "log_failure" in event and print("traceback"))
reactor.callWhenRunning(lambda: [signal.raise_signal(signal.SIGTERM) for _ in range(2)])
reactor.run()
print("ended")
"""


def printed_by(program: str) -> list[str]:
    ended = subprocess.run(
        [sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, timeout=60, check=False
    )
    assert ended.returncode == 0, ended.stderr
    return ended.stdout.split()


@pytest.mark.tier("servers")
@pytest.mark.parametrize(("options", "name"), [([], "LeanReactor"), (["--reactor=poll"], "PollReactor")])
def test_it_is_ours_unless_twistd_chose_another(options: list[str], name: str) -> None:
    assert printed_by(CHOICE.format(arguments=[*options, "znoded"])) == [name, "True", "True"]


def test_a_socket_that_an_earlier_one_removed_is_not_served() -> None:
    assert printed_by(READERS.format(read="reactor.removeAll()", run="reactor.doIteration(None)")) == ["read"]


def test_it_outlives_errors_in_connection_lost_and_ends_on_a_signal() -> None:
    assert printed_by(READERS.format(read="return CONNECTION_LOST", run="reactor.run()")) == ["read", "read"]


@pytest.mark.tier("test")
def test_a_second_signal_is_no_error() -> None:
    assert printed_by(TWO_SIGNALS) == ["ended"]


@pytest.mark.tier("test")
def test_what_a_call_asks_for_soon_comes_behind_the_sockets() -> None:
    assert printed_by(SOON.format(then="reader.startReading()"))[:4] == ["first", "second", "read", "third"]


@pytest.mark.parametrize("then", ["pass", "raise RuntimeError('planted')"])
def test_it_neither_sleeps_over_such_a_call_nor_loses_it_to_an_error(then: str) -> None:
    assert printed_by(SOON.format(then=then)) == ["first", "second", "third"]


def test_it_never_sleeps_over_a_call_from_a_thread() -> None:
    assert printed_by(FROM_THREAD) == ["ended"]


def test_a_call_from_a_thread_that_comes_during_another_waits_for_the_sockets() -> None:
    """So the log thread has its next batch before the one that just became durable is applied."""
    second = "lambda: (print('next'), reactor.crash())"
    program = SOON.format(then=f"reactor.callFromThread(reactor.callFromThread, {second}); reader.startReading()")
    printed = printed_by(program.replace("reactor.call_soon(reactor.crash)", "pass"))
    assert printed[:6] == ["first", "second", "read", "third", "read", "next"]
