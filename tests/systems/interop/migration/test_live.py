"""docs/migrate/live.md with three real ZooKeeper servers, there and back, under Kazoo and Curator.

The servers are 3.9.5: a 3.8.0 that rejoins under load logs transactions twice, which can bring deleted locks back.
With `pytest -s` it prints each command with its output, and how long writes paused.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import time
import urllib.error
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ROOT
from tests.support.waiting import wait_until
from tests.systems.interop.java_programs import compile_java, curator_class_path
from tests.systems.interop.migration.ensemble import DEADLINE_S, SMALL_JVM, Ensemble
from tests.systems.interop.migration.workload import Workload
from tests.systems.interop.programs import Conversation

pytestmark = pytest.mark.tier("interop")


COMMAND = "import sys; from znoded.command import main; sys.exit(main())"


class Operator:
    """Takes the steps, and after each lets all clients show that they go on."""

    def __init__(self, ensemble, cell, workload, curator):
        self.ensemble, self.cell, self.workload, self.curator = ensemble, cell, workload, curator

    def run(self, *arguments, status=0):
        member = self.cell[0]
        options = ["--admin", f"127.0.0.1:{member.admin_port}", "--data-dir", str(member.data_dir)]
        command = [sys.executable, "-c", COMMAND, *arguments, *options]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=DEADLINE_S)
        print("$ znoded", *arguments, f"\n{done.stdout}{done.stderr}")
        assert done.returncode == status
        return done.stdout + done.stderr

    def status(self):
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.cell[0].admin_port}/migration", timeout=30) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            error.close()
            return {}

    def wait_for_status(self, **wanted):
        wait_until(lambda: wanted.items() <= self.status().items(), f"the status {wanted}", min_pause_s=0.3)

    def all_go_on(self, step):
        self.workload.goes_on(step)
        if self.curator is not None:
            self.curator.say(step, "^went on$")
        print(time.strftime("%X"), step)

    def kill_the_leader_of_the_cell(self, when):
        self.cell.leader().kill()
        self.all_go_on(f"the cell's leader died {when}")
        self.cell.start()

    def follow(self):
        self.cell.start()
        self.workload.join(self.cell.addresses)
        self.all_go_on("following")
        assert "sessions have no connection at the cluster" in self.run("migrate", "status")
        assert f"digest: {'unknown' if self.ensemble.is_3_4 else 'equal'}" in self.run("migrate", "verify")
        assert "is open" in self.run("migrate", "cutover", status=1)

    def move(self):
        """Kazoo goes to the cell when ZooKeeper's leader dies. Curator has both sets of addresses."""
        self.workload.use(self.cell.addresses)
        leader = self.ensemble.leader()
        leader.kill()
        self.all_go_on("ZooKeeper's leader died")
        self.ensemble.launch(leader)
        self.ensemble.wait_until_all_serve()

    def close(self):
        """ZooKeeper counts a follower before it is in the quorum, so the next kill can cost the leader its place."""
        ensemble, leader = self.ensemble, self.ensemble.leader()
        for server in ensemble.servers:
            if server is not leader:
                server.kill()
                wait_until(lambda: not leader.has_followers(2), "the leader to miss a follower")
                ensemble.launch(server, is_open=False)
                wait_until(lambda: leader.has_followers(2) or leader.follows(), "the follower to rejoin")
        leader.kill()
        ensemble.launch(leader, is_open=False)
        self.all_go_on("the old client ports are closed")

    def cut_over(self):
        self.wait_for_status(step="cutover", blockers=[])
        self.run("migrate", "status")
        began_s = time.monotonic()
        self.run("migrate", "cutover")
        self.all_go_on("the cell orders the writes")
        print(f"longest pause of a writer around the cutover: {self.workload.longest_pause_s(began_s) * 1000:.0f} ms")
        self.wait_for_status(phase="own", stray_writes=0)
        self.ensemble.kill()
        for server in self.ensemble.servers:
            shutil.rmtree(server.data_dir / "version-2")

    def go_back(self, export):
        ensemble, began_s = self.ensemble, time.monotonic()
        assert "all sessions will survive" in self.run("export", str(export), "--live")
        for server in ensemble.servers:
            shutil.copytree(export / "version-2", server.data_dir / "version-2")
        for server in ensemble.servers:
            ensemble.launch(server, is_open=False)
        self.all_go_on("ZooKeeper orders the writes again")
        print(f"longest pause of a writer on the way back: {self.workload.longest_pause_s(began_s):.1f} s")
        leader = ensemble.leader()
        for server in sorted(ensemble.servers, key=lambda server: server is leader):
            server.kill()
            ensemble.launch(server)
            wait_until(server.serves, "the server to rejoin")
        self.workload.use(ensemble.addresses)
        self.all_go_on("the old client ports are open")
        self.run("migrate", "retreat")
        self.all_go_on("retreat")
        self.cell.stop()
        self.all_go_on("the cell is gone")


@pytest.fixture
def operator(parts, tmp_path):
    with ExitStack() as stack:
        ensemble = stack.enter_context(Ensemble(parts, tmp_path))
        (tmp_path / "old.cfg").write_text(ensemble.zoo_cfg_with_all_addresses())
        text = f'tick_ms = 2000\n[limits]\nconnections_per_address = 0\n[migrate]\nzoo_cfg = "{tmp_path}/old.cfg"\n'
        cell = CellProcesses(tmp_path, lambda _number: text)
        stack.callback(cell.stop)
        ensemble.start()
        workload, curator = stack.enter_context(Workload()), None
        for _ in range(2):
            workload.join(ensemble.addresses)
        workload.participants[0].client.create("/step")
        if not ensemble.is_3_4:
            java = compile_java(parts, curator_class_path(parts), Path(__file__).parent, tmp_path)
            program = [*java, *SMALL_JVM, "MigrationProgram", f"{ensemble.addresses},{cell.addresses}"]
            curator = stack.enter_context(Conversation(program))
            curator.wait_for("^ready$")
        yield Operator(ensemble, cell, workload, curator)


def test_writes_sessions_locks_and_watches_survive_the_way_there_and_back(operator, tmp_path):
    operator.follow()
    operator.move()
    operator.kill_the_leader_of_the_cell("while it follows")
    operator.close()
    operator.cut_over()
    operator.kill_the_leader_of_the_cell("after the cutover")
    operator.go_back(tmp_path / "export")
    print(f"Kazoo: {operator.workload.finish()} acknowledged writes, {len(operator.workload.tokens)} turns at the lock")
    if operator.curator is not None:
        operator.curator.say("finish", r"^ok \d+$")
        print("Curator:", operator.curator.heard[-1])
    assert not any("Traceback" in member.log_path.read_text() for member in operator.cell)
