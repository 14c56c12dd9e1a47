"""Nothing outlives a test run that is killed, and a run that uses no server pays for none."""

import json
import os
import signal
import subprocess
import sys

import pytest

from tests.support.server_process import ROOT
from tests.support.waiting import wait_until
from tests.testing.programs import state_of

pytestmark = pytest.mark.tier("ci")


RUN = """
import json, os, sys, threading
from znoded.testing import Server
server = Server()
thread = threading.Thread(target=server.start)
thread.start()
thread.join()
server.disconnect_clients()  # it has outlived the thread
server.pause()
if os.fork() == 0:  # a child that outlives the run must not keep the server alive
    os.setsid()
    print(json.dumps([server.pid, str(server.directory)]), flush=True)
sys.stdin.read()
"""
UNUSED = """
import sys
def test_imports(request):
    assert request.config.pluginmanager.hasplugin("znoded.testing.plugin")
    loaded = {name for name in sys.modules if name.split(".")[0] in ("znoded", "twisted", "kazoo")}
    assert loaded == {"znoded", "znoded.testing", "znoded.testing.plugin"}
"""


def is_alive(pid):
    return state_of(pid) not in ("", "Z")


def test_a_paused_server_and_its_directory_go_when_the_process_group_of_the_run_is_killed():
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", RUN], cwd=ROOT, process_group=0, **pipes) as run:
        pid, directory = json.loads(run.stdout.readline())
        assert is_alive(pid)
        assert os.path.isdir(directory)
        os.killpg(run.pid, signal.SIGKILL)
        wait_until(lambda: not is_alive(pid) and not os.path.exists(directory))


def test_the_plugin_imports_nothing_until_a_fixture_is_used(tmp_path):
    (tmp_path / "test_unused.py").write_text(UNUSED)
    environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTHONPATH": str(ROOT)}
    command = [sys.executable, "-m", "pytest", "-p", "znoded.testing.plugin"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
