"""Servers, fixtures and libraries with only the calls, paths and limits of macOS."""

import asyncio
import re
import signal
import subprocess
import sys
from urllib.request import ProxyHandler, build_opener

import pytest

from tests.support.server_process import ServerProcess
from tests.support.waiting import WAIT_TIMEOUT_S
from tests.systems.platforms.systems import MACOS, znoded
from tests.testing.clients import connected
from tests.testing.programs import run_program
from znoded.client.asyncio_io import asyncio_client
from znoded.testing.ports import endpoint, free_port

pytestmark = pytest.mark.tier("servers")


FIXTURES_AND_LIBRARIES = """
import asyncio, os, sys, tempfile
from tests.support.waiting import wait_until
from tests.testing.clients import connected
from tests.testing.tour import tour
from znoded.client import ApiError, Unavailable
from znoded.client.asyncio_io import asyncio_client
from znoded.recipes import CachedConfig, FencedLock
from znoded.testing import Cluster

assert sys.platform == "darwin" and not os.path.exists("/proc/self")

async def put(hosts):
    async with asyncio_client(hosts, patience_s=300) as client:
        return await client.put("/config", b"blue")

with Cluster() as cluster:
    tour(cluster)
    # An election on a busy machine leaves the outcome of a write unknown.
    wait_until(lambda: asyncio.run(put(cluster.api_hosts)), ignoring=(ApiError, Unavailable))
    with connected(cluster.hosts) as client:
        with FencedLock(client, "/lock") as lease:
            assert lease.token
        with tempfile.TemporaryDirectory() as folder:
            with CachedConfig(client, "/config", cache_file=f"{folder}/cache", timeout_s=300) as config:
                assert config.value == {"": b"blue"}
            assert os.listdir(folder) == ["cache"]

print("done")
"""


class MacServer(ServerProcess):
    def _environment(self):
        return MACOS


def test_the_fixtures_and_the_libraries():
    assert run_program(FIXTURES_AND_LIBRARIES, environment=MACOS) == "done\n"


def test_twistd_with_a_worker_serves_reports_and_keeps_its_data(tmp_path):
    toml = f'client.workers = 1\nwords.allow = ["*"]\napi.listen = "{endpoint(free_port())}"'

    async def get(hosts):
        async with asyncio_client(hosts, patience_s=300) as client:
            return (await client.get("/kept")).value

    with MacServer(tmp_path, toml) as server:
        with connected(server.hosts) as client:
            client.retry(client.create, "/kept", b"x" * 500_000)
            for word in (b"envi", b"srvr", b"stat", b"conf", b"dirs"):
                assert client.command(word)
        with build_opener(ProxyHandler({})).open(f"{server.admin_url}/metrics", timeout=120) as answer:
            assert float(re.search(rb"\nznoded_max_file_descriptor_count (\S+)", answer.read())[1]) >= 10_240
        saved = znoded(MACOS, "backup", tmp_path / "backup", "--admin", server.admin_url, "--data-dir", server.data_dir)
        assert saved.returncode == 0, saved.stderr
        server.kill()
        server.start()
        assert asyncio.run(get(server.api_hosts)) == b"x" * 500_000
    assert "Traceback" not in server.log()
    assert "PollReactor" in server.log()  # Twisted's own choice on macOS is select, which ends at descriptor 1,024


def test_serve_runs_a_cluster_until_it_is_stopped(tmp_path):
    command = [sys.executable, "-m", "znoded", "serve", "--members=2", "--client=127.0.0.1:0", "--admin=127.0.0.1:0"]
    with subprocess.Popen(command, cwd=tmp_path, env=MACOS, stdout=subprocess.PIPE, text=True) as serve:
        try:
            hosts = next(line.split()[-1] for line in serve.stdout if line.startswith("Clients connect"))
            assert any(line.startswith("Ctrl-C") for line in serve.stdout)
            listed = znoded(MACOS, "ls", "/", "--hosts", hosts, "--timeout", WAIT_TIMEOUT_S)
            assert listed.stdout == "zookeeper\n", listed.stderr
        finally:
            serve.send_signal(signal.SIGTERM)
    assert serve.returncode == 0


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("command", "arguments"),
    [
        ("lock", ["/job", "--hosts=127.0.0.1:1", "--", "true"]),
        ("migrate run", ["--zoo-cfg", __file__, "--data-dir=d"]),
    ],
)
def test_what_needs_linux_says_so(tmp_path, command, arguments):
    done = znoded(MACOS, *command.split(), *arguments, cwd=tmp_path)
    assert (done.returncode, done.stdout, done.stderr) == (1, "", f"znoded {command} needs Linux, with /proc mounted\n")
