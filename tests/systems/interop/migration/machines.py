"""An ensemble as `znoded migrate run` meets it: machines with a supervisor, an operator, and clients that go on."""

from __future__ import annotations

import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.ports import free_ports
from tests.support.server_process import ROOT
from tests.support.waiting import wait_until
from tests.systems.interop.java_programs import compile_java, curator_class_path
from tests.systems.interop.migration.ensemble import SETTINGS, SMALL_JVM, Ensemble
from tests.systems.interop.migration.workload import Workload
from tests.systems.interop.programs import Conversation
from znoded.migrate.in_place.ports import port_count
from znoded.migrate.in_place.processes import member_pid

ZNODED = [sys.executable, "-m", "znoded"]
SESSION_TIMEOUT_S = 30
RUN_TIMEOUT_S = 900
#: Each write adds a znode, and each machine's verification reads them all from every server.
WRITE_PAUSE_S = 0.15


class Machine:
    """The operator's commands leave a request in a folder, and wait until the supervisor's thread has removed it."""

    def __init__(self, server, zookeeper_command, first_port, is_supervised):
        self.server, self.is_supervised = server, is_supervised
        self.work_dir = server.data_dir / "znoded"
        self.member = None
        self.runs = []
        self._zookeeper_command, self._first_port = zookeeper_command, first_port
        self._requests = server.directory / "requests"
        self._requests.mkdir()
        self._has_ended = threading.Event()
        self._supervisor = threading.Thread(target=self._supervise)
        self._supervisor.start()

    def close(self):
        self._has_ended.set()
        self._supervisor.join()
        for process in filter(None, (*(run.process for run in self.runs), self.member)):
            process.kill()
            process.wait()
        if pid := member_pid(str(self.work_dir / "data"), "znoded.toml"):  # one without a supervisor
            os.kill(pid, signal.SIGKILL)
        for request in self._requests.iterdir():
            request.unlink()

    def _supervise(self):
        while not self._has_ended.wait(0.02):
            for request in self._requests.iterdir():
                if request.stem != "start":
                    self.server.kill()
                if request.stem == "restart":
                    self.start_zookeeper()
                if request.stem == "start" and (self.member is None or self.member.poll() is not None):
                    with (self.server.directory / "member.log").open("ab") as log:
                        command = [*ZNODED, "serve", "--config", self.work_dir / "znoded.toml"]
                        self.member = subprocess.Popen(command, cwd=ROOT, stdout=log, stderr=log)
                request.unlink()

    def start_zookeeper(self):
        self.server.launch(self._zookeeper_command)

    def command(self, name):
        return f'request=$(mktemp {self._requests}/{name}.XXXXXX); while [ -e "$request" ]; do sleep 0.05; done'

    def run(self, *options, terminal=None):
        """Options that are given again replace those from here. With a terminal, the command asks."""
        arguments = ["--zoo-cfg", str(self.server.zoo_cfg), "--first-port", str(self._first_port)]
        arguments += ["--yes"] * (terminal is None)
        for name in ("restart", "stop", *["start"] * self.is_supervised):
            arguments += [f"--{name}-command", self.command(name)]
        self.runs.append(Run([*arguments, *options], self.server.directory / f"run-{len(self.runs)}.log", terminal))
        return self.runs[-1]

    def files(self):
        """Content, owner and mode of what the migration may touch, and where links lead."""
        paths = [*self.server.directory.glob("zoo.cfg*"), self.server.data_dir / "myid"]
        return {
            path: (path.read_bytes(), path.stat().st_uid, path.stat().st_gid, path.stat().st_mode, path.resolve())
            for path in paths
            if path.exists() and path.suffix not in (".next", ".tmp")
        }


class Run:
    """One `znoded migrate run`."""

    def __init__(self, arguments, log_path, terminal):
        self._log_path = log_path
        with log_path.open("wb") as log:
            command = [*ZNODED, "migrate", "run", *arguments]
            self.process = subprocess.Popen(
                command, cwd=ROOT, stdin=terminal or subprocess.DEVNULL, stdout=log, stderr=log
            )

    @property
    def output(self):
        return self._log_path.read_text()

    @property
    def steps(self):
        """Those that it has begun, without their numbers."""
        texts = re.findall(r"^[0-9:]{8} (?!waiting|not yet)(.*)\n", self.output, re.MULTILINE)
        return [re.sub(r"[0-9]", "", text) for text in texts]

    def has_succeeded(self):
        """Without a supervisor it stays as long as the member."""
        status = self.process.poll()
        assert not status, self.output
        return status == 0 or ("migrated:" in self.output and "until the member ends" in self.output)


@dataclass
class Setup:
    """What differs between ensembles. `settings(server, servers)` are the lines of a zoo.cfg beside the common ones."""

    size: int = 3
    #: This many machines have no supervisor for their member.
    unsupervised: int = 1
    server_flags: list[str] = field(default_factory=list)
    curator_flags: list[str] = field(default_factory=list)
    kazoo_options: dict = field(default_factory=dict)

    def settings(self, server, servers):
        lines = "".join(f"{each.line}\n" for each in servers)
        return f"# for clients\nclientPort={server.port}\nclientPortAddress=127.0.0.1\n{lines}"

    def write_files(self, server, servers):
        server.zoo_cfg.write_text(f"{SETTINGS}dataDir={server.data_dir}\n{self.settings(server, servers)}")
        server.zoo_cfg.chmod(0o640)

    def wrap(self, connection):
        return connection


class Site:
    def __init__(self, setup, ensemble):
        self.setup, self.ensemble, self.machines = setup, ensemble, []
        self.workload = self.curator = self.original_files = None

    def srvr(self, machine):
        with (
            suppress(OSError),
            self.setup.wrap(socket.create_connection(("127.0.0.1", machine.server.port), 10)) as connection,
        ):
            connection.sendall(b"srvr")
            return connection.recv(4096).decode()
        return ""

    def all_go_on(self, step):
        self.workload.goes_on(step)
        if self.curator is not None:
            self.curator.say(step, "^went on$")

    def outputs(self):
        return "\n".join(f"== {each.server.number}\n{each.runs[-1].output}" for each in self.machines if each.runs)

    def run_everywhere(self, *options, kills=False):
        """With `kills`, the first command that begins a step is killed and started again."""
        began_s, seen = time.monotonic(), set()
        for machine in self.machines:
            machine.run(*options)

        def has_succeeded(machine):
            run = machine.runs[-1]
            if kills and (new := set(run.steps) - seen):
                seen.update(new)
                run.process.kill()
                run.process.wait()
                run = machine.run(*options)
            return run.has_succeeded()

        wait_until(
            lambda: all(list(map(has_succeeded, self.machines))), self.outputs, timeout_s=RUN_TIMEOUT_S, min_pause_s=0.1
        )
        self.all_go_on(f"run {' '.join(options)}")
        pause_s = self.workload.longest_pause_s(began_s)
        print(self.outputs(), f"\n{time.monotonic() - began_s:.0f} s; longest pause of a writer: {pause_s:.1f} s")
        print("commands started so far:", sum(len(each.runs) for each in self.machines))

    def check_zookeeper_is_fenced(self):
        """With its old files put back, each server ends at its start. The files stay so."""
        assert all(machine.server.process is None for machine in self.machines)
        for path, (content, *_) in self.original_files.items():
            path.write_bytes(content)
        for machine in self.machines:
            machine.start_zookeeper()
        wait_until(lambda: all(each.server.process.poll() for each in self.machines), "the old servers to fail")
        self.all_go_on("the old servers were started")

    def check_zookeeper_is_back(self):
        assert {path: facts for each in self.machines for path, facts in each.files().items()} == self.original_files
        for machine in self.machines:
            assert machine.server.process.poll() is None
            assert not machine.work_dir.exists()
            processes = filter(None, (machine.member, *(run.process for run in machine.runs)))
            wait_until(lambda ending=tuple(processes): all(each.poll() is not None for each in ending), "all to end")
            wait_until(lambda each=machine: "Mode: " in self.srvr(each), "ZooKeeper to serve")

    def check_clients(self):
        print(f"Kazoo: {self.workload.finish()} acknowledged writes, {len(self.workload.tokens)} turns at the lock")
        if self.curator is not None:
            self.curator.say("finish", r"^ok \d+$")
            print("Curator:", self.curator.heard[-1])
        self.check_logs()

    def check_logs(self):
        for machine in self.machines:
            for log in (*machine.server.directory.glob("*.log"), *machine.server.data_dir.glob("znoded*/*.log")):
                assert "Traceback" not in log.read_text(), log


@contextmanager
def running_machines(parts, directory, setup, program=None):
    """A site whose ZooKeeper serves, still without a workload. A `program` runs on its zoo.cfg in its place."""
    with ExitStack() as stack:
        ensemble = stack.enter_context(Ensemble(parts, directory, setup.size, setup.server_flags))
        first_port = free_ports(port_count(setup.size))[0]
        site = Site(setup, ensemble)
        for place, server in enumerate(ensemble.servers):
            setup.write_files(server, ensemble.servers)
            machine = Machine(server, program or ensemble.command, first_port, place >= setup.unsupervised)
            site.machines.append(machine)
            stack.callback(machine.close)
            machine.start_zookeeper()
        wait_until(lambda: all("Mode: " in site.srvr(each) for each in site.machines), "all servers to serve")
        site.original_files = {path: facts for each in site.machines for path, facts in each.files().items()}
        yield site


@contextmanager
def running_site(parts, directory, setup):
    """A site with Kazoo and Curator at work."""
    with running_machines(parts, directory, setup) as site, ExitStack() as stack:
        ensemble = site.ensemble
        site.workload = stack.enter_context(Workload(WRITE_PAUSE_S))
        for _ in range(2):
            site.workload.join(ensemble.addresses, timeout=SESSION_TIMEOUT_S, **setup.kazoo_options)
        client = site.workload.participants[0].client
        client.retry(client.ensure_path, "/step")
        if not ensemble.is_3_4:
            java = compile_java(parts, curator_class_path(parts), Path(__file__).parent, directory)
            flags = [*SMALL_JVM, f"-DsessionTimeoutMs={SESSION_TIMEOUT_S * 1000}", *setup.curator_flags]
            site.curator = stack.enter_context(Conversation([*java, *flags, "MigrationProgram", ensemble.addresses]))
            site.curator.wait_for("^ready$")
        yield site


def there_and_back(site, kills=False):
    site.run_everywhere(kills=kills)
    site.check_zookeeper_is_fenced()
    site.run_everywhere("--undo", kills=kills)
    site.check_zookeeper_is_back()
    site.check_clients()
