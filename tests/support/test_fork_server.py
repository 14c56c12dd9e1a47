"""A forked server is a child of the test like any other, and what needs an exec gets one."""

import os
import signal
import sys

import psutil
import pytest

from tests.support.server_process import TWISTD, ServerProcess

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.skipif(sys.platform != "linux", reason="servers are forked only on Linux"),
]


def test_a_forked_server_has_its_directory_its_log_and_its_exit_status(tmp_path):
    with ServerProcess(tmp_path) as server:
        process = psutil.Process(server.pid)
        assert TWISTD not in process.cmdline()
        assert (process.ppid(), process.cwd()) == (os.getpid(), str(tmp_path))
        assert server.end(signal.SIGKILL) == -signal.SIGKILL
        server.start()
        assert server.stop() == -signal.SIGTERM  # twistd ends by the signal that stopped it
    with pytest.raises(RuntimeError, match=r"(?s)exited with status [1-9].*no_such_key"):
        ServerProcess(tmp_path, "no_such_key = 1").start()


def test_a_server_with_a_variable_of_its_own_is_started_by_exec(tmp_path):
    server = ServerProcess(tmp_path)
    server.variables = {"MALLOC_ARENA_MAX": "3"}
    with server:
        assert TWISTD in psutil.Process(server.pid).cmdline()
