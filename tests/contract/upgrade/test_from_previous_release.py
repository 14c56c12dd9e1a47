"""A server of the last release upgrades as the manual says, and a cluster of it one member or proxy at a time."""

from __future__ import annotations

import json
import shutil
import urllib.request
from pathlib import Path

import pytest

from tests.contract.upgrade import page
from tests.contract.upgrade.conftest import LAST_LEVEL, REFUSAL
from tests.contract.upgrade.members import restart
from tests.contract.upgrade.workload import TIMEOUT_S, Load, Stored, check_session_goes_on, connected, dump, levels
from tests.support.cluster_processes import CellProcesses
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from znoded.common.feature_level import CURRENT
from znoded.zab_raft.storage.directory import read_meta

pytestmark = pytest.mark.tier("releases")


def test_every_block_of_the_page_is_one_that_a_test_runs() -> None:
    assert set(page.blocks()) == {"Before you upgrade", "Standalone", "A cluster", "Stored formats"}


def test_standalone_upgrades_as_the_page_says(old_server: ServerProcess, old_python: Path, api_port: int) -> None:
    with connected(old_server.address) as client:
        stored = Stored(client)
        backup = json.loads(page.run("Before you upgrade", old_server))["path"]
        assert page.run("Stored formats", old_server) == "format 2\n"
        page.run("Standalone", old_server)
        assert old_server.mode() == "standalone"
        assert page.run("Stored formats", old_server) == "format 2\n"
        stored.check(old_server.address, api_port)
        check_session_goes_on(client, stored)
        assert client.get("/zookeeper/config")[0] == b""
    old_server.stop()

    old_server.python = old_python
    before = {path: path.read_bytes() for path in old_server.data_dir.glob("*/*")}
    with pytest.raises(RuntimeError, match=REFUSAL):
        old_server.start()
    assert {path: path.read_bytes() for path in old_server.data_dir.glob("*/*")} == before

    shutil.rmtree(old_server.data_dir)
    shutil.move(backup, old_server.data_dir)
    old_server.start()
    stored.check(old_server.address, api_port)


@pytest.mark.tier("ci", only=["leader last"])
@pytest.mark.parametrize("leader_first", [False, True], ids=["leader last", "leader first"])
def test_rolling_upgrade_under_writes(
    old_cluster: CellProcesses, old_proxies: list[ProxyProcess], old_python: Path, api_port: int, leader_first: bool
) -> None:
    with connected(old_cluster.addresses) as client, Load(old_cluster, old_proxies) as load:
        stored = Stored(client)
        leader = old_cluster.leader()
        first, second, last = sorted(old_cluster, key=lambda member: (member is leader) != leader_first)

        restart(old_proxies[0])
        load.wait_for_more()
        page.run("A cluster", first)
        load.wait_for_more()
        restart(first, old_python)  # it can go back while others still run the last release
        for member in first, second:
            load.wait_for_more()
            page.run("A cluster", member)
        load.wait_for_more()
        restart(old_proxies[1])  # the latest moment: it could not follow the new level
        load.wait_for_more()
        assert levels(old_cluster) == {LAST_LEVEL}
        page.run("A cluster", last)
        wait_until(lambda: levels(old_cluster) == {CURRENT})
        load.wait_for_more()

        load.check()
        for server in *old_cluster, *old_proxies:
            with connected(server.address) as reader:
                assert dump(reader) == stored.tree
        stored.check(old_cluster.addresses, api_port)
        check_session_goes_on(client, stored)
    check_incarnations_are_recorded(old_cluster)


def check_incarnations_are_recorded(cluster: CellProcesses) -> None:
    def recorded(member: ServerProcess) -> list[str]:
        with urllib.request.urlopen(f"http://127.0.0.1:{member.admin_port}/members", timeout=TIMEOUT_S) as response:
            return [each["incarnation"] for each in json.load(response)["members"]]

    actual = [read_meta(str(member.data_dir)).incarnation for member in cluster]
    wait_until(lambda: all(recorded(member) == actual for member in cluster))
