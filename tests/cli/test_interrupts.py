"""Ctrl-C ends a command also where Python, Kazoo or a regular expression would lose it."""

import signal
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


def test_the_search_of_a_long_value_needs_no_handler_to_end(hosts):
    Znoded(hosts).ok("create", "/long", "a" * 100_000)
    signalled = """
import signal, types
from znoded.cli.znodes import find
real, search = find._has_match, lambda _: signal.raise_signal(signal.SIGTERM)
find._has_match = lambda regex, value: real(types.SimpleNamespace(pattern=regex.pattern, search=search), value)
"""
    command = [sys.executable, "-c", signalled + MAIN, "find", "/long", "--value", ".*x", "--hosts", hosts]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == -signal.SIGTERM
