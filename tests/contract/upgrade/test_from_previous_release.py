"""What an earlier release stored opens whole in this one, and a cluster of it upgrades one member at a time."""

from __future__ import annotations

import json
import shutil
import subprocess
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import pytest
from kazoo.client import KazooState

from tests.cli.running import Znoded
from tests.contract.upgrade import page
from tests.contract.upgrade.conftest import RECENT, Release, toml
from tests.contract.upgrade.members import restart
from tests.contract.upgrade.workload import (
    TIMEOUT_S,
    Stored,
    Writer,
    check_session_goes_on,
    connected,
    dump,
    levels,
    post,
)
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.common.feature_level import CURRENT, Level
from znoded.zab_raft.storage.directory import read_meta


def test_every_block_of_the_page_is_one_that_a_test_runs() -> None:
    assert set(page.blocks()) == {"Before you upgrade", "Standalone", "A cluster", "Stored formats"}


def test_standalone_upgrades_as_the_page_says(old_server: ServerProcess, release: Release, api_port: int) -> None:
    with connected(old_server.address) as client:
        stored = Stored(client)
        backup = json.loads(page.run("Before you upgrade", old_server))["path"]
        assert page.run("Stored formats", old_server) == f"format {release.format}\n"
        page.run("Standalone", old_server)
        assert old_server.mode() == "standalone"
        assert page.run("Stored formats", old_server) == "format 2\n"
        stored.check(old_server.address, api_port)
        check_session_goes_on(client, stored)
        assert client.get("/zookeeper/config")[0] == b""
    old_server.stop()

    old_server.python = release.python
    before = {path: path.read_bytes() for path in old_server.data_dir.glob("*/*")}
    with pytest.raises(RuntimeError, match=release.refusal):
        old_server.start()
    assert {path: path.read_bytes() for path in old_server.data_dir.glob("*/*")} == before

    shutil.rmtree(old_server.data_dir)
    shutil.move(backup, old_server.data_dir)
    old_server.start()
    stored.check(old_server.address, api_port)


def test_directory_of_a_killed_standalone_member_opens_whole(
    old_server: ServerProcess, release: Release, api_port: int
) -> None:
    with connected(old_server.address) as client:
        stored = Stored(client)
        old_server.kill()
        old_server.python = None
        old_server.start()
        old_server.kill()
        old_server.start()
        stored.check(old_server.address, api_port)
        check_session_goes_on(client, stored)
        client.set("/app/config", b"new")
    history = Znoded(admin_port=old_server.admin_port).ok("history", "-r", "/app", "--data-dir", old_server.data_dir)
    authors = {row[5]: row[6] for row in (line.split("\t") for line in history.splitlines())}
    ann = f"digest:ann 127.0.0.1 {stored.session_id:#x}"
    assert (authors["early"], authors["new"]) == (ann if release.level >= Level.HEALING else "unknown", ann)


def test_directories_of_a_killed_cluster_open_whole(old_cluster: CellProcesses, api_port: int) -> None:
    with connected(old_cluster.addresses) as client:
        stored = Stored(client)
        members = client.get("/zookeeper/config")
        for member in old_cluster:
            member.kill()
            member.python = None
        old_cluster.start()
        stored.check(old_cluster.addresses, api_port)
        check_session_goes_on(client, stored)
        assert client.get("/zookeeper/config") == members


@pytest.mark.usefixtures("release")
@pytest.mark.parametrize("source", ["old_server", "old_cluster"])
def test_backup_opens_whole(request: pytest.FixtureRequest, source: str, tmp_path: Path) -> None:
    servers = request.getfixturevalue(source)
    old = servers[0] if source == "old_cluster" else servers
    with connected(old.address) as client:
        stored = Stored(client)
        backup = post(old.admin_port, "/backup")["path"]
    (tmp_path / "restored").mkdir()
    api_port = free_port()
    restored = ServerProcess(tmp_path / "restored", toml(api_port))
    shutil.move(backup, restored.data_dir)
    with restored:
        assert restored.mode() == "standalone"
        stored.check(restored.address, api_port)


@pytest.mark.parametrize("release", ["0.6"], indirect=True)
def test_a_release_of_the_same_level_opens_this_versions_directory_and_archive(
    old_server: ServerProcess, release: Release, api_port: int, tmp_path: Path
) -> None:
    archive, old_command = tmp_path / "new.backup", release.python.with_name("znoded")
    page.run("Standalone", old_server)
    with connected(old_server.address) as client:
        stored = Stored(client)
        Znoded(admin_port=old_server.admin_port).ok("backup", archive, "--data-dir", old_server.data_dir)
        old_server.kill()
        restart(old_server, release.python)
        stored.check(old_server.address, api_port)
        check_session_goes_on(client, stored)
    old_server.stop()
    shutil.rmtree(old_server.data_dir)
    subprocess.run([old_command, "restore", archive, "--data-dir", old_server.data_dir], check=True, timeout=TIMEOUT_S)
    old_server.start()
    stored.check(old_server.address, api_port)


@pytest.mark.parametrize("release", RECENT, indirect=True)
def test_archive_restores_whole(old_server: ServerProcess, release: Release, api_port: int, tmp_path: Path) -> None:
    archive, admin = tmp_path / "old.backup", f"http://127.0.0.1:{old_server.admin_port}"
    backup = [
        release.python.with_name("znoded"),
        "backup",
        archive,
        "--admin",
        admin,
        "--data-dir",
        old_server.data_dir,
    ]
    with connected(old_server.address) as client:
        stored = Stored(client)
        subprocess.run(backup, check=True, timeout=TIMEOUT_S)
        old_server.kill()
    shutil.rmtree(old_server.data_dir)
    Znoded().ok("restore", archive, "--data-dir", old_server.data_dir)
    old_server.python = None
    old_server.start()
    stored.check(old_server.address, api_port)


@pytest.mark.parametrize(
    ("release", "leader_first"),
    [
        ("0.1", False),
        ("0.1", True),
        ("0.2", True),
        ("0.3", False),
        ("0.4", False),
        ("0.4", True),
        ("0.5", False),
        ("0.5", True),
        ("0.6", False),
        ("0.6", True),
        ("0.7", False),
        ("0.7", True),
        ("0.8", False),
        ("0.8", True),
        ("0.9", False),
        ("0.9", True),
    ],
    ids=[
        "0.1 leader last",
        "0.1 leader first",
        "0.2 leader first",
        "0.3 leader last",
        "0.4 leader last",
        "0.4 leader first",
        "0.5 leader last",
        "0.5 leader first",
        "0.6 leader last",
        "0.6 leader first",
        "0.7 leader last",
        "0.7 leader first",
        "0.8 leader last",
        "0.8 leader first",
        "0.9 leader last",
        "0.9 leader first",
    ],
    indirect=["release"],
)
def test_rolling_upgrade_under_writes(
    old_cluster: CellProcesses, release: Release, api_port: int, leader_first: bool
) -> None:
    with connected(old_cluster.addresses) as client, ExitStack() as at_end:
        states: list[str] = []
        client.add_listener(states.append)
        stored = Stored(client)
        client.create("/log")
        writer = Writer(client)
        writer.start()
        at_end.callback(writer.finish)
        leader = old_cluster.leader()
        first, *others = sorted(old_cluster, key=lambda member: (member is leader) != leader_first)

        page.run("A cluster", first)
        writer.wait_for_more()
        first.stop()  # it can go back while others still run the previous release
        first.python = release.python
        first.start()
        for member in (first, *others):
            writer.wait_for_more()
            if release.level < CURRENT:
                assert CURRENT not in levels(old_cluster)
            page.run("A cluster", member)
        wait_until(lambda: levels(old_cluster) == {CURRENT})
        writer.wait_for_more()
        if release.level == CURRENT:  # no level has risen, so all can go back without a hold
            for member in old_cluster:
                restart(member, release.python)
                writer.wait_for_more()
        writer.finish()

        assert writer.error is None
        assert KazooState.LOST not in states
        for member in old_cluster:
            with connected(member.address) as reader:
                names = {int(name) for name in reader.get_children("/log")}
                assert set(range(writer.acknowledged)) <= names <= set(range(writer.acknowledged + 1))
                assert dump(reader) == stored.tree
            assert "Traceback" not in member.log_path.read_text()
        stored.check(old_cluster.addresses, api_port)
        check_session_goes_on(client, stored)
    check_incarnations_are_recorded(old_cluster)


def check_incarnations_are_recorded(cluster: CellProcesses) -> None:
    def recorded(member: ServerProcess) -> list[str]:
        with urllib.request.urlopen(f"http://127.0.0.1:{member.admin_port}/members", timeout=TIMEOUT_S) as response:
            return [each["incarnation"] for each in json.load(response)["members"]]

    actual = [read_meta(str(member.data_dir)).incarnation for member in cluster]
    wait_until(lambda: all(recorded(member) == actual for member in cluster))
