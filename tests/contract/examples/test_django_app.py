"""examples/django_app under gunicorn --preload: a paused worker's write is refused, and a failover costs no request."""

from __future__ import annotations

import http.client
import json
import os
import re
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest
from kazoo.client import KazooClient

from tests.support.server_process import ROOT
from tests.support.waiting import WAIT_TIMEOUT_S, wait_until

pytestmark = pytest.mark.tier("servers")


WORKERS = 2


class Bank:
    """The running example."""

    def __init__(self, port, log, client):
        self._port, self._log, self._client = port, log, client

    def request(self, method, path):
        with closing(http.client.HTTPConnection("127.0.0.1", self._port, timeout=WAIT_TIMEOUT_S)) as connection:
            connection.request(method, path)
            response = connection.getresponse()
            assert response.status != 500, self._log.read_text()
            return response.status, json.load(response)

    def status(self):
        code, status = self.request("GET", "/")
        assert code == 200
        return status

    def deposit(self):
        return self.request("POST", "/deposit")

    def logged(self, pattern):
        return re.findall(pattern, self._log.read_text())

    def configure(self, **values):
        for name, value in values.items():
            self._client.retry(self._client.set, f"/bank/config/{name}", b"%d" % value)

    def await_config(self, **values):
        """Of whichever worker answers."""

        def has_it():
            status = self.status()
            return status["is_current"] and values.items() <= status["config"].items()

        wait_until(has_it, self._log.read_text)

    def await_config_in_each_worker(self, **values):
        wait_until(lambda: len(self.logged("Booting worker")) == WORKERS, self._log.read_text)
        for other in self.logged(r"Booting worker with pid: (\d+)"):
            with paused(int(other)):
                self.await_config(**values)


@contextmanager
def paused(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@pytest.fixture
def bank(znoded_cluster, tmp_path):
    client = KazooClient(znoded_cluster.hosts, timeout=WAIT_TIMEOUT_S, command_retry={"max_tries": -1, "backoff": 1})
    client.start(WAIT_TIMEOUT_S)
    for name, value in {"deposit": b"10", "work_s": b"0", "session_timeout_s": b"30"}.items():
        client.create(f"/bank/config/{name}", value, makepath=True)
    log = tmp_path / "gunicorn.log"
    with socket.create_server(("127.0.0.1", 0)) as listener, log.open("w") as output:
        options = f"--preload --workers {WORKERS} --timeout 0 --bind fd://{listener.fileno()} app"
        port = listener.getsockname()[1]
        gunicorn = subprocess.Popen(
            [sys.executable, "-m", "gunicorn", "--pythonpath", ROOT / "examples" / "django_app", *options.split()],
            cwd=tmp_path,
            env={"PYTHONPATH": str(ROOT), "HOME": str(tmp_path), "ZNODED_HOSTS": znoded_cluster.hosts},
            pass_fds=[listener.fileno()],
            stdout=output,
            stderr=output,
            process_group=0,
        )
    try:
        yield Bank(port, log, client)
    finally:
        os.killpg(gunicorn.pid, signal.SIGKILL)
        gunicorn.wait()
        client.stop()
        client.close()


def test_a_paused_holder_is_refused_and_the_application_serves_through_a_failover(bank, znoded_cluster):
    bank.configure(work_s=3600, session_timeout_s=3)
    bank.await_config_in_each_worker(work_s=3600, session_timeout_s=3)

    with ThreadPoolExecutor() as threads:
        late = threads.submit(bank.deposit)
        ((holder, old_token),) = wait_until(lambda: bank.logged(r"(\d+) holds token (\d+)"), "the first holder")
        with paused(int(holder)):
            bank.configure(work_s=0, session_timeout_s=30)
            bank.await_config(work_s=0, session_timeout_s=30)
            code, first = bank.deposit()  # in the other worker, once the holder's session has expired
            assert (code, first["balance"]) == (200, 10)
        error = f"token {old_token} for 'accounts/1' is stale: token {first['token']} was already seen"
        assert late.result() == (409, {"error": error})

        failover = threads.submit(znoded_cluster.kill_leader)
        while not failover.done():
            assert bank.status()["balance"] == 10
        failover.result()

    bank.configure(deposit=25)
    bank.await_config_in_each_worker(deposit=25, session_timeout_s=30)
    code, second = bank.deposit()
    assert (code, second["balance"]) == (200, 35)
    assert second["token"] > first["token"]
