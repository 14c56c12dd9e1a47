"""The data directories, backups and dumps of every release open with the content that the release reported."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path

import pytest
import tomlkit
from kazoo.exceptions import NoAuthError

from tests.cli.running import Znoded
from tests.contract.stored import offline
from tests.contract.stored.fixtures import load, releases, since, unpack
from tests.contract.stored.servers import SETTINGS, SUPERUSER, connected, server_on, values_and_acls, znodes
from tests.support.codec import CREATE, Session, Stat, create_body
from tests.support.server_process import ServerProcess, free_port
from tests.support.socket_client import RawClient
from znoded.testing.local_cluster import LocalCluster

pytestmark = pytest.mark.tier("ci")


KINDS = {"standalone": 1, "cluster": 3}
CONFIG = "/zookeeper/config"
QUOTA_EXCEEDED = -125


def assert_is_whole(directory: Path, report: dict) -> offline.Stored:
    stored = offline.read(directory, list(report["past"]))
    content = stored.content
    # Only the generator's own sessions have told their passwords. `session_ids` has the others too.
    known = {session_id for session_id, _, _ in report["sessions"]}
    content["sessions"] = sorted(each for each in content["sessions"] if each[0] in known)
    if not report["authors"]:  # before 0.5; today's code finds some of them in the log
        content["authors"] = {}
    for part, reported in report.items():
        assert content[part] == (sorted(reported) if part == "sessions" else reported), part
    return stored


def without(found: dict, *roots: str) -> dict:
    return {path: node for path, node in found.items() if not path.startswith(roots)}


@pytest.mark.tier("test")
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("version", releases())
def test_a_killed_directory_reads_whole(tmp_path, version, kind):
    files = unpack(version, kind, tmp_path)
    for number in range(1, KINDS[kind] + 1):
        stored = assert_is_whole(files / f"killed-{number}", load(files / "killed.json"))
        assert stored.tail > 0, "the fixture needs a checkpoint, and a log behind it"


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("version", releases())
def test_a_backup_reads_whole(tmp_path, version, kind):
    files = unpack(version, kind, tmp_path)
    report = load(files / "backup.json")
    for source in "backup", *["archive.backup"] * since("0.2", version):
        Znoded().ok("restore", files / source, "--data-dir", tmp_path / source)
        assert_is_whole(tmp_path / source, report)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("version", releases())
def test_servers_go_on_from_killed_directories(tmp_path, version, kind):
    files, numbers = unpack(version, kind, tmp_path), range(1, KINDS[kind] + 1)
    members = {str(number): {"peer": f"127.0.0.1:{free_port()}"} for number in numbers}
    table = {"cluster": {"members": members}} if kind == "cluster" else {}
    with LocalCluster([server_on(files / f"killed-{each}", {"member": each, **table}) for each in numbers]) as servers:
        for server in servers:
            assert_serves(server, load(files / "killed.json"))
        assert_goes_on(servers[0], load(files / "killed.json"), version)
    assert not any("Traceback" in server.log() for server in servers)


@pytest.mark.parametrize("version", [releases()[0], releases()[-1]])
def test_a_server_goes_on_from_a_backup_of_a_cluster(tmp_path, version):
    files = unpack(version, "cluster", tmp_path)
    with server_on(files / "backup", {}) as server:
        assert_serves(server, load(files / "backup.json"))
        assert_goes_on(server, load(files / "backup.json"), version)


def assert_serves(server: ServerProcess, report: dict) -> None:
    """The members have moved, and the delay of /delayed runs out by the clock. `assert_is_whole` compares both."""
    with connected(server.address) as client:
        assert without(znodes(client), CONFIG, "/delayed") == without(report["znodes"], CONFIG, "/delayed")


def assert_goes_on(server: ServerProcess, report: dict, version: str) -> None:
    """Sessions resume, counters and zxids continue, and ACLs, quotas and tenants are enforced."""
    for session_id, password, timeout_ms in report["sessions"]:
        with closing(RawClient(server.port, timeout_ms, Session(session_id, bytes.fromhex(password)))) as resumed:
            assert resumed.id == session_id
            assert resumed.call(CREATE, create_body(b"/early/limited/two", b"")).error == QUOTA_EXCEEDED
    with connected(server.address, "ann:secret") as ann, connected(server.address, "bob:other") as bob:
        for root in "/early", "/middle":
            path, stat = ann.create(f"{root}/queue/item-", sequence=True, include_data=True)
            assert path == f"{root}/queue/item-0000000003"
            assert stat.czxid > report["events"][-1]["revision"]
            assert ann.get(f"{root}/private")[0] == b"mine"
            with pytest.raises(NoAuthError):
                bob.get(f"{root}/private")
            if since("0.2", version):
                ann.set(f"{root}-tenant/config", b"retries=4")
                with pytest.raises(NoAuthError):
                    bob.set(f"{root}-tenant/config", b"retries=5")


@pytest.fixture(scope="module")
def empty_server(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("empty"), tomlkit.dumps(SETTINGS)) as server:
        yield server


@pytest.mark.parametrize("version", releases("0.2"))
def test_a_dump_loads_whole(tmp_path, version, empty_server):
    """A dump has no Stats, and `load` skips ephemerals."""
    files, root = unpack(version, "standalone", tmp_path), f"/{version}"
    Znoded(empty_server.address).ok("load", root, files / "dump.json", "--auth", f"digest:{SUPERUSER}")
    reported = {
        root + path.removeprefix("/middle"): node
        for path, node in load(files / "backup.json")["znodes"].items()
        if f"{path}/".startswith("/middle/") and not Stat(*node["stat"]).owner
    }
    with connected(empty_server.address) as client:
        assert values_and_acls(znodes(client, root)) == values_and_acls(reported)
        assert client.create(f"{root}/queue/item-", sequence=True) == f"{root}/queue/item-0000000003"
    if since("0.11", version):
        again = json.loads(Znoded(empty_server.address).ok("dump", root, "--auth", f"digest:{SUPERUSER}"))
        kinds = {each["path"]: each.get("ttl_ms", 0) for each in again["znodes"] if {"ttl_ms", "container"} & {*each}}
        lifetimes = load(files / "backup.json")["lifetimes"].items()
        assert kinds == {path.replace("/middle", root): ms for path, ms in lifetimes if path.startswith("/middle/")}
