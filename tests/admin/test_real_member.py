"""The admin listener and the metrics port of real processes."""

from __future__ import annotations

import re
import socket
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.cli.running import connected
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from tests.support.words import word
from znoded.admin.listener.limits import ADMIN_CONNECTIONS, METRICS_CONNECTIONS
from znoded.testing.process import START_TIMEOUT_S

pytestmark = pytest.mark.tier("ci")


def scrape(port: int) -> dict[str, float]:
    with urlopen(f"http://127.0.0.1:{port}/metrics", timeout=START_TIMEOUT_S) as answer:
        return {name: float(value) for name, value in re.findall(r"^([^#].*) (\S+)$", answer.read().decode(), re.M)}


def test_leaked_connections_neither_pile_up_nor_keep_a_scrape_out(start_server: Callable[..., ServerProcess]) -> None:
    metrics_port = free_port()
    server = start_server(f'[metrics]\nlisten = "tcp:{metrics_port}:interface=127.0.0.1"\n')
    before = scrape(metrics_port)["open_file_descriptor_count"]
    with ExitStack() as leaked:
        for port in (server.admin_port, metrics_port) * 200:
            leaked.enter_context(socket.create_connection(("127.0.0.1", port), timeout=START_TIMEOUT_S))
        assert scrape(server.admin_port)["znoded_serving"] == 1
        found = scrape(metrics_port)
    assert found["open_file_descriptor_count"] <= before + ADMIN_CONNECTIONS + METRICS_CONNECTIONS + 8
    assert found['znoded_admin_connections_closed_total{listener="admin",reason="displaced"}'] > 100
    assert found["fsynctime_count"] == found["znoded_fsync_duration_seconds_count"] > 0


@pytest.mark.tier("test", page="operate/monitoring.md")
def test_a_cluster_s_life_shows_in_the_probes_and_the_metrics(tmp_path: Path) -> None:
    cell = CellProcesses(tmp_path, lambda _number: "")
    try:
        cell[0].launch()
        wait_until(lambda: word(cell[0].port, "ruok") == "imok", ignoring=OSError)
        assert (cell[0].mode(), scrape(cell[0].admin_port)["znoded_serving"]) == ("", 0)
        cell.start()
        leader = cell.leader()
        with connected(leader.address) as client:
            client.create("/written")
        found = scrape(leader.admin_port)
        assert sum(name.startswith("znoded_follower_lag_entries{") for name in found) == 2
        assert found["znoded_commit_duration_seconds_count"] > 0
        first, second = (member for member in cell if member is not leader)
        changes = scrape(first.admin_port)["znoded_leader_changes_total"]
        leader.kill()
        wait_until(lambda: scrape(first.admin_port)["znoded_leader_changes_total"] > changes, ignoring=OSError)
        second.kill()
        wait_until(lambda: word(first.port, "isro") == "ro", ignoring=OSError)
        found = scrape(first.admin_port)
        assert (first.mode(), found["znoded_serving"]) == ("", 0)
        assert found["znoded_election_duration_seconds_count"] >= 2
    finally:
        cell.stop()
