"""Real processes whose tree goes wrong in memory: members, their workers, and a proxy with several cells."""

import json
import sys
import urllib.request

import pytest

from tests.cli.running import Znoded, connected
from tests.proxy.cells.tier import AUTH, Tier
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ROOT, ServerProcess
from tests.support.waiting import wait_until

pytestmark = pytest.mark.tier("servers")


FAST = "[cluster]\nheartbeat_ms = 50\nelection_ms = 500\n"
#: Run at the start of a faulty process and of its workers. Creating /break-KIND damages /a in that kind of process.
FAULT = """
from znoded.daemon.front_end import FrontEnd

def apply_batch(self, first_index, commands, apply_batch=FrontEnd.apply_batch):
    apply_batch(self, first_index, commands)
    kind = b"Worker" if self.state.is_worker else b"Proxy" if self.config.is_proxy else b"Member"
    trigger = b"/break-" + kind
    if self.availability.serving and any(trigger in command for command in commands):
        self.tree.replace(b"/a", self.tree.nodes[b"/a"].replace(b"right", b"wrong"))

FrontEnd.apply_batch = apply_batch
"""


@pytest.fixture
def faulty_python(tmp_path):
    (tmp_path / "sitecustomize.py").write_text(FAULT)
    python = tmp_path / "python"
    python.write_text(f'#!/bin/sh\nPYTHONPATH="{tmp_path}:{ROOT}" exec "{sys.executable}" "$@"\n')
    python.chmod(0o700)
    return python


def subjects(process):
    done = Znoded(admin_port=process.admin_port)("alarms", "list", "--json")
    return [alarm["subject"] for alarm in json.loads(done.out)["alarms"]]


def page(process, path):
    with urllib.request.urlopen(f"http://127.0.0.1:{process.admin_port}{path}", timeout=60) as answer:
        return answer.read().decode()


def test_one_of_two_voters_is_repaired_and_the_operator_finds_the_cause(tmp_path, faulty_python):
    with CellProcesses(tmp_path, lambda _number: FAST, size=2) as cell:
        cell[1].stop()
        cell[1].python = faulty_python
        cell.start()
        good, odd = cell
        znoded, token = Znoded(good.address, good.admin_port), ("--data-dir", good.data_dir)
        znoded.ok("create", "/a", "right")
        znoded.ok("transfer-leader", 1, *token)
        assert znoded.ok("alarms", "list") == "no alarms\n"
        znoded("create", "/break-Member")
        wait_until(lambda: odd._process.poll() is not None)
        assert odd.stop() != 0
        evidence = odd.data_dir / "diverged" / "first"
        assert f"its state is kept in {evidence}" in odd.log_path.read_text()
        assert subjects(good) == ["member 2"]

        good.kill()
        odd.python = None
        cell.start()
        with connected(odd.address) as client:
            assert client.get("/a")[0] == b"right"
            assert "zk_divergence_alarms\t1\n" in client.command(b"mntr")
        assert "znoded_divergence_alarms 1.0" in page(odd, "/metrics")
        status = znoded("status")
        assert (status.status, "1 alarm: a state has diverged" in status.out) == (1, True)

        backup = tmp_path / "now.backup"
        znoded.ok("backup", backup, *token)
        compared = znoded("alarms", "compare", evidence, backup)
        assert (compared.status, compared.out.count("\n")) == (1, 2)
        assert "different clusters" not in compared.err
        assert compared.out.startswith("znode /a: data checksum")
        assert znoded.ok("alarms", "compare", backup, backup).startswith("0 differences")
        assert "cannot read" in znoded.fails("alarms", "compare", good.data_dir, backup)

        assert "401" in znoded.fails("alarms", "clear")
        assert "member 2" in znoded.ok("alarms", "clear", *token)
        wait_until(lambda: not subjects(odd) and znoded("status").status == 0)


def test_the_worker_of_a_standalone_server_loads_a_snapshot(tmp_path, faulty_python):
    server = ServerProcess(tmp_path, f"[client]\nworkers = 1\n{FAST}")
    server.python = faulty_python
    with server:
        wait_until(lambda: "serving clients, with a copy" in server.log_path.read_text())
        znoded = Znoded(server.address)
        znoded.ok("create", "/a", "right")
        znoded("create", "/break-Worker")
        wait_until(lambda: subjects(server))
        assert subjects(server)[0].startswith("a worker on ")
        wait_until(lambda: "znode /a: data checksum" in server.log_path.read_text())
        with connected(server.address) as one, connected(server.address) as other:
            assert {one.get("/a")[0], other.get("/a")[0]} == {b"right"}


def test_a_proxy_repairs_the_copy_of_one_cell_and_goes_on_serving_the_other(tmp_path, faulty_python):
    with Tier(tmp_path) as tier:
        tier.proxy.python = faulty_python
        tier.start(tier.east, tier.west, tier.proxy)
        with connected(tier.proxy.address) as east, connected(f"127.0.0.1:{tier.west_port}") as west:
            east_states, west_states = [], []
            east.add_listener(east_states.append)
            west.add_listener(west_states.append)
            west.create("/a", b"right")
            Znoded(tier.west.address).ok("create", "/break-Proxy")
            wait_until(lambda: west_states[-2:] == ["SUSPENDED", "CONNECTED"] and subjects(tier.west))
            assert (west.get("/a")[0], east_states, subjects(tier.east)) == (b"right", [], [])
        assert 'znoded_divergence_alarms{cell="west"} 1.0' in page(tier.proxy, "/metrics")
        Znoded(admin_port=tier.west.admin_port).ok("alarms", "clear", "--auth", AUTH)
        assert not subjects(tier.west)
