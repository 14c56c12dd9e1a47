"""Ctrl-C ends a command also where Python, Kazoo or a regular expression would lose it."""

import subprocess
import sys
import weakref
from unittest.mock import Mock, patch

import pytest

from tests.cli.running import MAIN, Znoded
from tests.support.server_process import ROOT, ServerProcess
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.tree_reader import LiveTree


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("interrupts"), "client.drain_ms = 0") as server:
        yield server.address


def interrupt():
    raise KeyboardInterrupt


def test_while_kazoo_queues_a_request(hosts):
    with Connection(hosts, timeout_s=40).open() as client:
        real = client._connection._write_sock
        interrupted = Mock(send=lambda data: real.send(data) and interrupt())
        with patch.object(client._connection, "_write_sock", interrupted), pytest.raises(KeyboardInterrupt):
            client.exists_async("/")


def test_in_a_finalizer(hosts):
    def children(*_):
        weakref.finalize(set(), interrupt)
        return []

    with patch.object(LiveTree, "children", children):
        assert Znoded(hosts)("ls").status == 130


def test_only_an_interrupts_runtime_error_is_taken_for_one(hosts):
    error = RuntimeError("cannot release un-acquired lock")
    with patch.object(LiveTree, "children", side_effect=error):
        with pytest.raises(RuntimeError):
            Znoded(hosts)("ls")
        error.__context__ = KeyboardInterrupt()
        assert Znoded(hosts)("ls").status == 130


@pytest.mark.tier("ci")
@pytest.mark.parametrize("pattern", ["a.*x", "[ab]*x"])
def test_in_the_search_of_a_long_value(hosts, pattern):
    Znoded(hosts).ok("create", f"/long{len(pattern)}", "a" * 1_000_000)
    signalled = """
import signal
from znoded.cli.znodes import find
real = find._has_match
def has_match(*arguments):
    signal.signal(signal.SIGALRM, signal.getsignal(signal.SIGTERM))
    signal.setitimer(signal.ITIMER_REAL, 0.2)
    return real(*arguments)
find._has_match = has_match
"""
    arguments = ["find", f"/long{len(pattern)}", "--value", pattern, "--hosts", hosts]
    command = [sys.executable, "-c", signalled + MAIN, *arguments]
    assert subprocess.run(command, cwd=ROOT, check=False, timeout=120).returncode == 130
