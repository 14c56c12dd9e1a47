"""The libraries, the pytest plugin and the client commands without the modules and calls that Windows lacks."""

import json
import subprocess
import sys

import pytest

from tests.systems.platforms.systems import WINDOWS
from tests.testing.programs import run_program
from znoded.command_table import SERVER_COMMANDS, SUBCOMMANDS
from znoded.testing import Server
from znoded.testing.certificates import make_certificates
from znoded.testing.ports import endpoint, free_port

pytestmark = pytest.mark.tier("servers")


NEEDS_POSIX = "needs Linux or macOS; on Windows, use WSL"
LIBRARIES = """
import asyncio, importlib, os, pkgutil, sys
assert not hasattr(os, "fork")
for name in ("client", "fencing", "recipes", "testing"):
    package = importlib.import_module(f"znoded.{name}")
    for module in pkgutil.walk_packages(package.__path__, f"znoded.{name}."):
        importlib.import_module(module.name)

from tests.testing.clients import connected
from znoded.client.asyncio_io import asyncio_client
from znoded.recipes import CachedConfig, FencedLock
hosts, api_hosts, cache_file = sys.argv[1:]

async def write():
    async with asyncio_client(api_hosts, patience_s=300) as client:
        for value in (b"green", b"blue"):  # the second on a connection that was kept
            await client.put("/config", value)

asyncio.run(write())
with connected(hosts) as client, FencedLock(client, "/lock") as lease:
    assert lease.token and lease.remaining_s > 0
    for _ in ("saves", "loads"):
        with CachedConfig(client, "/config", cache_file=cache_file, timeout_s=300) as config:
            assert config.value == {"": b"blue"}
assert os.path.exists(cache_file)
"""
COMMANDS = """
import contextlib, io, json, sys
from znoded.command import main
results = []
for arguments in json.loads(sys.argv[1]):
    with contextlib.redirect_stdout(io.StringIO()) as output, contextlib.redirect_stderr(io.StringIO()) as errors:
        results.append([main(arguments), output.getvalue(), errors.getvalue()])
print(json.dumps(results))
"""
USER_TESTS = """
import pytest, znoded.testing

def test_without_a_server():
    pass

def test_with_a_server(znoded_server):
    pass

def test_with_a_cluster(znoded_cluster):
    pass

@pytest.mark.parametrize("name", ["Server", "Cluster"])
def test_by_hand(name):
    with pytest.raises(RuntimeError, match="^a znoded server needs Linux or macOS"):
        getattr(znoded.testing, name)()
"""


def run_commands(*commands):
    """The status, output and errors of each, from one process."""
    return json.loads(run_program(COMMANDS, json.dumps(commands, default=str), environment=WINDOWS))


def test_the_libraries_import_and_work(znoded_server, tmp_path):
    run_program(LIBRARIES, znoded_server.hosts, znoded_server.api_hosts, str(tmp_path / "cache"), environment=WINDOWS)
    assert (tmp_path / "cache").stat().st_size


def test_the_client_commands_work(tmp_path):
    files, port = make_certificates(tmp_path), free_port()
    tls = {"certificate": files.server_certificate, "private_key": files.server_key, "client_ca": files.ca_certificate}
    with Server({"client": {"tls": {"listen": [endpoint(port)], **{k: str(v) for k, v in tls.items()}}}}) as server:
        hosts, admin = ["--hosts", server.hosts], ["--admin", server.admin_url]
        operator = [*admin, "--data-dir", server.data_dir]
        secure = [f"--hosts=127.0.0.1:{port}", "--tls-ca", files.ca_certificate]
        secure += ["--tls-cert", files.client_certificate, "--tls-key", files.client_key]
        commands = [
            ["create", "/a", "one", *hosts],
            ["set", "/a", "two", *hosts],
            *([name, "/a", *hosts] for name in ("ls", "stat", "tree", "locks", "du")),
            ["dump", "/a", "--output", tmp_path / "dump", *hosts],
            ["rm", "/a", *hosts],
            ["load", "/a", tmp_path / "dump", *hosts],
            ["status", *admin],
            ["sessions", *operator],
            ["alarms", "list", *admin],
            ["backup", tmp_path / "backup", *operator],
            ["get", "/a", *secure, "--json"],
        ]
        results = run_commands(*commands)
    assert not [(command, errors) for command, (status, _, errors) in zip(commands, results, strict=True) if status]
    assert "two" in results[-1][1]


def test_each_command_has_its_help_or_says_what_it_needs():
    refused = [[name, "--any-option", "word"] for name in SERVER_COMMANDS]
    refused += [["backup", "--verify", "file"], ["alarms", "compare", "one", "other"]]
    refused += [["lock", "/job", "--hosts=127.0.0.1:1", "--", "true"]]
    refused += [["migrate", "run", "--zoo-cfg", __file__, "--data-dir=new"]]
    (_, listing, _), *results = run_commands(["--help"], *refused, *([name, "--help"] for name in SUBCOMMANDS))
    assert all(f"\n  {name} " in listing for name in SUBCOMMANDS)
    for command, (status, output, errors) in zip(refused, results, strict=False):
        assert (status, output, errors.count("\n")) == (1, "", 1)
        assert errors.startswith(f"znoded {command[0]} ")
        assert "needs Linux" in errors
    assert all(status == 0 and output.startswith("Usage:") for status, output, _ in results[len(refused) :])


@pytest.mark.tier("ci")
def test_pytest_runs_and_a_fixture_says_what_it_needs(tmp_path):
    (tmp_path / "test_user.py").write_text(USER_TESTS)
    command = [sys.executable, "-m", "pytest", "-p", "znoded.testing.plugin", "-p", "no:faulthandler", "-rN"]
    environment = {**WINDOWS, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    output = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True).stdout
    assert "3 passed, 2 errors" in output
    assert f"_\nthe fixture znoded_server {NEEDS_POSIX}\n_" in output
    assert f"_\nthe fixture znoded_cluster {NEEDS_POSIX}\n=" in output
