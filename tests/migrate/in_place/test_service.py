"""The member that `znoded migrate run` starts: it outlives the command, and is handed to a supervisor later.

No ZooKeeper is needed: the machines are those of a finished migration.
"""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.ports import free_ports
from tests.support.server_process import ROOT
from tests.support.waiting import wait_until
from znoded.cli.connection.admin_client import admin_client
from znoded.migrate.in_place import log_writer
from znoded.migrate.in_place.handover import PORTS_TAKEN
from znoded.migrate.in_place.plan import make_plan
from znoded.migrate.in_place.ports import port_count
from znoded.migrate.in_place.processes import member_pid
from znoded.migrate.in_place.work_dir import Mark, WorkDir

ZNODED = [sys.executable, "-m", "znoded"]
#: A start command.
SERVE = f"{shlex.join(ZNODED)} serve --config $ZNODED_MEMBER_CONFIG &"
WAITS = "until the member ends"


class Machine:
    def __init__(self, home, plan):
        self.home, self.plan, self.runs = home, plan, []
        self.arguments = [*ZNODED, "migrate", "run", "--zoo-cfg", plan.zoo_cfg]
        self.arguments += ["--restart-command", "false", "--stop-command", "true"]

    def run(self, *options, prefix=(), **popen):
        with (self.home / "output").open("wb") as output:
            popen = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output, "start_new_session": True} | popen
            command = [*prefix, *self.arguments, *options]
            self.runs.append(subprocess.Popen(command, cwd=ROOT, **popen))
        return self.runs[-1]

    @property
    def output(self):
        return (self.home / "output").read_text()

    def says(self, text):
        wait_until(lambda: text in self.output, lambda: self.output)

    def ends(self, status):
        wait_until(lambda: self.runs[-1].poll() is not None, lambda: self.output)
        assert self.runs[-1].returncode == status, self.output

    @property
    def pid(self):
        return member_pid(self.plan.data_dir, self.plan.config_path)

    @property
    def is_ready(self):
        admin = admin_client(f"127.0.0.1:{self.plan.ports.admin}", None, None)
        with suppress(Exception), admin.open("GET", "/readyz"):
            return True
        return False


@pytest.fixture
def machines_of(tmp_path):
    machines = []

    def machines_of(size):
        ports = iter(free_ports(port_count(size) + 3 * size)[::-1])
        lines = "".join(f"server.{n}=127.0.0.1:{next(ports)}:{next(ports)}\n" for n in range(1, size + 1))
        client_ports, first_port = [next(ports) for _ in range(size)], min(ports)
        for number, port in enumerate(client_ports, 1):
            (home := tmp_path / str(number)).mkdir()
            (home / "myid").write_text(str(number))
            clients = f"clientPort={port}\nclientPortAddress=127.0.0.1\n"
            (home / "zoo.cfg").write_text(f"dataDir={home}\nstandaloneEnabled=false\n{clients}{lines}")
            machines.append(Machine(home, make_plan(str(home / "zoo.cfg"), first_port, None, None, None)))
        for machine in machines:
            work_dir, config = WorkDir(machine.home / "znoded"), Path(machine.plan.config_path)
            work_dir.path.mkdir()
            work_dir.write_plan(machine.plan)
            work_dir.write_member(machine.plan, {each.plan.server: each.plan.offer for each in machines})
            work_dir.record(Mark.AGREED)
            config.write_text(re.sub(r"\[migrate\]\n(.+\n)+", "", config.read_text()))
            Path(machine.plan.data_dir, PORTS_TAKEN).touch()
        return machines

    yield machines_of
    for machine in machines:
        for run in machine.runs:
            run.kill()
            run.wait()
        if pid := machine.pid:
            os.kill(pid, signal.SIGKILL)


@pytest.mark.tier("servers")
def test_only_a_supervisors_sigterm_ends_the_member_with_the_command(machines_of):
    [machine] = machines_of(1)
    reader, writer = os.pipe()
    os.close(reader)
    run = machine.run(stdout=writer, stderr=writer)
    os.close(writer)
    wait_until((machine.home / "znoded/foreground.lock").exists)
    pid = machine.pid
    run.kill()
    for number in (signal.SIGHUP, signal.SIGINT):
        run = machine.run()
        machine.says(WAITS)
        os.killpg(run.pid, number)
        machine.ends(0)
    assert all(text in machine.output for text in ("NOT READY FOR A REBOOT", f"process {pid}", "member.log"))

    keyboard, terminal = os.openpty()
    with open(keyboard), open(terminal):
        run = machine.run(prefix=["setsid", "--ctty"], stdin=terminal, start_new_session=False)
        machine.says(WAITS)
        run.terminate()
        machine.ends(0)
    assert (machine.pid, machine.is_ready) == (pid, True)

    run = machine.run()
    machine.says(WAITS)
    run.terminate()
    machine.ends(0)
    assert machine.pid is None


@pytest.mark.tier("servers")
def test_a_handover_that_fails_is_taken_back(machines_of):
    [machine] = machines_of(1)
    first = machine.run()
    machine.says(WAITS)
    machine.run("--start-command", "echo no such unit; exit 5")
    machine.ends(1)
    assert ("no such unit" in machine.output, "migrated" in machine.output) == (True, False), machine.output
    assert (machine.output.count("handing the member"), machine.is_ready, first.wait()) == (1, True, 0)

    machine.run()
    machine.says(WAITS)
    os.kill(machine.pid, signal.SIGKILL)
    machine.ends(1)  # so that a supervisor of the command starts it again


@pytest.mark.tier("servers")
def test_a_member_that_was_started_by_hand_is_handed_over_too(machines_of):
    [machine] = machines_of(1)
    serve = [*ZNODED, "serve", "--config", machine.plan.config_path]
    machine.runs.append(by_hand := subprocess.Popen(serve, cwd=ROOT, stdout=subprocess.DEVNULL))
    wait_until(lambda: machine.is_ready)
    machine.run("--start-command", SERVE)
    machine.ends(0)
    assert (by_hand.wait(), machine.is_ready) == (0, True)
    assert "--undo" not in machine.output  # the migration is finished


@pytest.mark.tier("servers")
def test_all_machines_hand_over_at_once_and_keep_the_quorum(machines_of):
    first, _, last = everyone = machines_of(3)
    for machine in everyone:
        machine.run()
    for machine in everyone:
        machine.says(WAITS)
    last.runs[-1].terminate()
    last.ends(0)
    pid = first.pid
    first.run("--start-command", SERVE, "--command-timeout", "1s")
    first.ends(1)
    assert ("would cost the quorum" in first.output, first.pid) == (True, pid), first.output

    last.run()
    last.says(WAITS)
    before, peak_down = [each.pid for each in everyone], 0
    runs = [each.run("--start-command", SERVE) for each in everyone]

    def have_ended():
        nonlocal peak_down
        down = [each for each in everyone if each.pid is None]
        peak_down = max(peak_down, sum(each.pid is None for each in down))
        return all(run.poll() is not None for run in runs)

    wait_until(have_ended)
    assert peak_down == 1
    for machine, pid in zip(everyone, before, strict=True):
        machine.ends(0)
        assert machine.pid not in (None, pid)
        assert "enable the member's unit" in machine.output

    pid = last.pid
    last.run("--start-command", SERVE)
    last.ends(0)
    assert ("--start-command is not run" in last.output, last.pid) == (True, pid)
    last.run("--start-command", "another supervisor")
    last.ends(1)
    assert "runs already, by --start-command" in last.output


@pytest.mark.tier("servers")
def test_the_log_is_bounded_and_keeps_its_end(tmp_path):
    text = b"x" * 3 * log_writer.ROTATE_BYTES + b"the end"
    subprocess.run([sys.executable, "-I", log_writer.__file__, tmp_path / "log"], input=text, check=True)
    sizes = {path.name: path.stat().st_size for path in tmp_path.iterdir()}
    assert sizes.keys() == {"log", "log.1"}
    assert max(sizes.values()) < log_writer.ROTATE_BYTES + log_writer.CHUNK_BYTES
    assert ((tmp_path / "log.1").read_bytes() + (tmp_path / "log").read_bytes()).endswith(b"the end")
