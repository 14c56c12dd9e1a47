"""The offline ways of docs/migrate/offline.md with real ZooKeeper servers."""

from __future__ import annotations

import shutil
import sys

import pytest
from kazoo.protocol.states import KazooState

from tests.migrate import zookeeper_files as files
from tests.migrate.files.clients import assert_serves, connected
from tests.support.server_process import TWISTD
from tests.support.waiting import wait_until
from tests.systems.interop.migration.ensemble import Ensemble
from tests.systems.interop.migration.workload import connect, disconnect
from znoded.command import main

pytestmark = pytest.mark.tier("interop")


FLAGS = [
    "-Dzookeeper.extendedTypesEnabled=true",
    "-Dzookeeper.skipACL=yes",
    "-Dznode.container.checkIntervalMs=3600000",
]


def test_zookeeper_serves_the_export_of_an_import(parts, tmp_path):
    with Ensemble(parts, tmp_path, size=1, flags=FLAGS) as ensemble:
        (server,) = ensemble.servers
        fixture = "3.4.6-ensemble" if ensemble.is_3_4 else "3.9.5-snappy-fuzzy"  # 3.4 has no containers
        data, logs, truth = files.unpack(fixture, tmp_path / "old")
        assert main(["import", str(data), "--log-dir", str(logs), "--data-dir", str(tmp_path / "new")]) == 0
        assert main(["export", str(tmp_path / "back"), "--data-dir", str(tmp_path / "new")]) == 0
        shutil.copytree(tmp_path / "back" / "version-2", server.data_dir / "version-2")
        ensemble.start()
        wanted = {path: node["stat"] for path, node in truth["nodes"].items() if not path.startswith("/zookeeper")}
        with connected(server.address) as client:
            requests = {path: client.exists_async(path) for path in wanted}
            assert {path: list(stat.get() or ()) for path, stat in requests.items()} == wanted
        assert_serves(server.address, truth)


def test_a_session_and_its_lock_survive_a_restart_as_znoded_on_the_same_files(parts, tmp_path):
    with Ensemble(parts, tmp_path) as ensemble:
        ensemble.start()
        client, states = connect(ensemble.addresses), []
        try:
            client.add_listener(states.append)
            lock = client.Lock("/lock")
            lock.acquire()
            held = client.exists(f"/lock/{lock.node}")
            ensemble.kill()
            for server in ensemble.servers:
                server.launch([sys.executable, "-c", TWISTD, "--nodaemon", "--pidfile=", "znoded", "--zoo-cfg"])
            wait_until(lambda: KazooState.CONNECTED in states, "the client to reconnect")
            assert client.retry(client.exists, f"/lock/{lock.node}") == held
            assert client.client_id[0] == held.ephemeralOwner
            assert not client.Lock("/lock").acquire(blocking=False)
            lock.release()
            assert lock.acquire()
            assert client.exists(f"/lock/{lock.node}").czxid > held.czxid
            assert KazooState.LOST not in states
        finally:
            disconnect(client)
