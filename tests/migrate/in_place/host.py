"""One machine for `znoded migrate run`. Its files are real; its clock, processes and network are modelled."""

from __future__ import annotations

import os
import signal
import socket
import time
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from functools import cached_property
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace

import javaproperties
import pytest

from znoded.config.zoo_cfg import NO_JVM
from znoded.config.zookeeper_data import FENCE
from znoded.jute.primitives import Reader
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place import commands, interface, member, plan, ports, rendezvous, run, start
from znoded.migrate.in_place.handover import PORTS_TAKEN
from znoded.migrate.in_place.old_files import OldFiles
from znoded.migrate.in_place.steps import FENCE_KEY, Listens, Stage
from znoded.migrate.in_place.work_dir import Mark, WorkDir
from znoded.tree.migration.state import Board

SERVER, OTHERS = 3, (5, 8)
LINES = "".join(f"server.{n}=127.0.0.{n}:288{n}:388{n}\n" for n in (SERVER, *OTHERS))
ZXID, TIMEOUT_S = 0x4700000009, 2.5
OPTIONS = interface.Options("restart", "stop", "start", TIMEOUT_S, ("quotas",), is_confirmed=True, is_undo=False)
#: Above every real process id.
FIRST_PID = 5_000_000


class Console:
    """Records what the operator is shown, and gives the `answers` in turn."""

    has_terminal = is_lost = got_sigterm = False
    done = undone = None

    def __init__(self):
        self.said, self.warned, self.verdicts, self.questions, self.answers = [], [], [], [], []
        self.echo, self.warn, self.show_verdict = self.said.append, self.warned.append, self.verdicts.append

    def count(self, text):
        return sum(text in line for line in self.said)

    def confirm(self, question):
        self.questions.append(question)
        return self.answers.pop(0)

    def was_terminated(self):
        return self.got_sigterm

    def show_done(self, _plan, unused, *, is_supervised, is_finished):
        self.done = unused, is_supervised, is_finished

    def show_undone(self, _plan, work_dir, renamed):
        self.undone = work_dir, renamed


class Host:
    """The machine of server 3, and the `Admin` of its member. The other machines catch up whenever it sleeps.

    `events` names what was done to ZooKeeper, the member and the cluster. `instead[name]` lists what happens in
    place of the next such events: an exception, a function, or None for the usual. A command's function returns its
    exit status, or None if it hangs.
    """

    def __init__(self, home, monkeypatch):
        self.home, self.zoo_cfg, self.folder = home, home / "zoo.cfg", home / "version-2"
        self.folder.mkdir()
        (self.folder / "snapshot.500000002").write_text("old tree")
        (home / "myid").write_text(f"{SERVER}\n")
        self.configure(f"clientPort=2181\n{LINES}")
        self.work_dir, self.console = WorkDir(home / "znoded"), Console()
        self.events, self.instead, self.times, self.synced = [], {}, {}, []
        self.now_s, self._timers = 100.0, []
        self.zookeeper, self.mode, self.jvm = Listens.PUBLIC, "follower", NO_JVM
        self.phase, self.board, self.is_linked, self.failed_checks = "following", Board(), True, {}
        self.pid, self.member_status, self._member_lock, self._last_pid = None, 0, None, FIRST_PID
        self.is_visible = self.is_listening = self.keeps_pace = True
        self.in_terminal = False
        #: What the commands on the other machines answer, and what ZooKeeper does at their client ports.
        self.others = {n: {"mode": "follower", "has_verified": True, "claims_restart": False} for n in OTHERS}
        self.public = {}
        #: The phases and turns in which another machine was asked.
        self.probed_in = set()
        self.members = {101: ("voter", False), 102: ("voter", True), 103: ("voter", True)}
        self._replace_edges(monkeypatch.setattr)

    def _replace_edges(self, patch):
        clock = SimpleNamespace(monotonic=lambda: self.now_s, sleep=self.sleep, strftime=time.strftime)
        for module in (commands, interface, member, run, start):
            patch(module, "time", clock)
        for module in (commands, plan, start):
            patch(module, "find_jvm", lambda path: self.jvm if str(path).endswith("zoo.cfg") else NO_JVM)
        for module in (commands, member):
            patch(module, "Process", self)
        probe = SimpleNamespace(settimeout=float, connect_ex=self._connect_to_admin)
        patch(member, "socket", SimpleNamespace(socket=lambda: nullcontext(probe)))
        patch(member, "member_pid", self._member_pid)
        patch(member, "arguments_of", lambda pid: ["serve"] * (pid == self.pid))
        patch(member, "ends_with_terminal", lambda _pid: self.in_terminal)
        patch(os, "kill", self._kill)
        patch(os, "fsync", lambda file: self.synced.append(os.fstat(file).st_ino))
        patch(ports, "listen_at", lambda *_: BytesIO())
        patch(rendezvous, "query", self._ask)
        patch(rendezvous, "serve_status", self._answering)
        patch(socket, "create_connection", self._connect_to_zookeeper)

    def configure(self, text):
        self.zoo_cfg.write_text(f"dataDir={self.home}\n{text}")

    def new_plan(self, **choices):
        choices = start.Choices(**dict.fromkeys(start.Choices.__slots__) | choices)
        return start.find_plan(str(self.zoo_cfg), self.work_dir, choices, is_undo=False)[0]

    @cached_property
    def plan(self):
        return self.new_plan()

    @cached_property
    def files(self):
        return OldFiles(self.plan, self.work_dir)

    @cached_property
    def offers(self):
        offer = self.plan.offer
        return {n: replace(offer, server=n, peer_port=7801 + 4 * at) for at, n in enumerate(self.plan.servers)}

    @property
    def ports_file(self):
        return Path(self.plan.data_dir, PORTS_TAKEN)

    def has_synced(self, *paths):
        """Return whether all these were synced since the last call."""
        synced, self.synced = self.synced, []
        return all(path.stat().st_ino in synced for path in paths)

    # ---- runs, and the states in which they begin

    def run(self, **options):
        """Run the command, and return its events."""
        self.events, self.began_s = [], self.now_s
        start.carry_out(self.plan, self.work_dir, replace(OPTIONS, **options), self.console, self._admin_of)
        return self.events

    def _admin_of(self, plan):
        assert plan.admin_address == "127.0.0.1:7802"
        return self

    def fails(self, **options):
        """Run the command, and return the message of its failure."""
        with pytest.raises(MigrationError) as raised:
            self.run(**options)
        return str(raised.value)

    def interrupted(self, after_s, **options):
        """Run the command, which must not end before Ctrl-C, and return its events."""
        self.after(after_s, interrupt)
        with pytest.raises(KeyboardInterrupt):
            self.run(**options)
        return self.events

    @property
    def took_s(self):
        return self.now_s - self.began_s

    def agreed(self):
        self.board = Board(7, stages=dict.fromkeys(self.plan.servers, Stage.AGREED))
        self.work_dir.path.mkdir()
        self.work_dir.write_plan(self.plan)
        self.work_dir.write_member(self.plan, self.offers)
        self.work_dir.record(Mark.AGREED)
        return self

    def moved(self):
        self.agreed().files.edit()
        self.ports_file.touch()
        self.zookeeper, self.board = Listens.PRIVATE, Board(7, stages=dict.fromkeys(self.plan.servers, Stage.MOVED))
        return self

    def migrated(self):
        self.moved().files.fence()
        self.files.disable()
        self.files.set_data_aside()
        self.zookeeper, self.phase = Listens.NOWHERE, "own"
        return self

    # ---- time and events

    def after(self, seconds, function=lambda: None, **changes):
        self._timers.append((self.now_s + seconds, function, changes))

    def sleep(self, seconds):
        self.now_s += seconds
        assert self.now_s < 200, self.console.said[-3:]
        stages = dict(self.board.stages)
        for other in self.others if self.keeps_pace else ():
            pairs = (SERVER, other), (FENCE_KEY - SERVER, FENCE_KEY - other)
            stages |= {theirs: stages[ours] for ours, theirs in pairs if ours in stages}
        self.board = replace(self.board, stages=stages)
        for timer in [each for each in self._timers if each[0] <= self.now_s]:
            self._timers.remove(timer)
            vars(self).update(timer[2])
            timer[1]()

    def _happen(self, name, usual, is_event=True):
        self.events += [name] * is_event
        self.times.setdefault(name, []).append(self.now_s)
        effect = (self.instead.get(name) or [None]).pop(0) or usual
        if isinstance(effect, BaseException):
            raise effect
        return effect()

    # ---- processes

    def restart(self):
        is_public = javaproperties.loads(self.zoo_cfg.read_text())["clientPort"] == "2181"
        self.stop()
        if (self.home / "myid").exists() and not (self.folder / FENCE).exists():
            assert self.phase != "own", "ZooKeeper starts beside a cluster that takes writes"
            assert not (is_public and self.ports_file.exists()), "the client port is in use"
            self.zookeeper, self.phase = Listens.PUBLIC if is_public else Listens.PRIVATE, "following"
        return 0

    def stop(self):
        self.zookeeper = Listens.NOWHERE
        return 0

    def start(self, lock=None):
        assert self.pid is None, "a second member starts"
        self.pid = self._last_pid = self._last_pid + 1
        self._member_lock = lock and os.dup(lock.fileno())
        Path(self.plan.data_dir, "lock").touch()
        return 0

    def start_detached(self):
        with self.work_dir.lock("member") as lock:
            return self.start(lock)

    def end_member(self):
        if self._member_lock:
            os.close(self._member_lock)
        self.pid = self._member_lock = None

    def of_command(self, command, log_path, config_path, lock=None):
        assert (log_path, config_path) == (self.work_dir.path / "commands.log", self.plan.config_path)
        assert (lock is None) == (command == "start")
        status = self._happen(command, getattr(self, command))
        return self._process(command, lambda: status)

    def of_member(self, log_path, config_path, owner, lock):
        assert (log_path.name, config_path, owner) == ("member.log", self.plan.config_path, self.plan.owner)
        self._happen("spawn", lambda: self.start(lock))
        pid = self._last_pid
        return self._process("member", lambda: None if self.pid == pid else self.member_status)

    def _process(self, name, status):
        def end(number):
            self.events.append(f"{number.name} to {name}")

        return SimpleNamespace(pid=self._last_pid, status=status, end=end, output=lambda: f"\n  output of {name}")

    def _member_pid(self, data_dir, config_path):
        assert (data_dir, config_path) == (self.plan.data_dir, self.plan.config_path)
        return self.pid if self.is_visible else None

    def _kill(self, pid, number):
        assert (pid, number) == (self.pid, signal.SIGTERM)
        self._happen("terminate", lambda: self.after(0.2, self.end_member))

    # ---- the network

    def _connect_to_admin(self, address):
        return 0 if self.pid and self.is_listening and address == ("127.0.0.1", 7802) else 111

    def _connect_to_zookeeper(self, address, _timeout_s):
        modes = {(f"127.0.0.{n}", 2181): mode for n, mode in self.public.items()}
        own = {Listens.PRIVATE: [("127.0.0.1", 7803)], Listens.PUBLIC: [("127.0.0.1", 2181), ("127.0.0.3", 2181)]}
        modes |= dict.fromkeys(own.get(self.zookeeper, ()), self.mode)
        if address not in modes:
            raise ConnectionRefusedError
        stream = BytesIO(f"Zookeeper version: 3.8.0\nMode: {modes[address]}\n".encode())
        stream.sendall, stream.recv = len, stream.read
        return stream

    def _ask(self, host, port):
        assert self.phase != "frozen", "a machine that is off would prolong the freeze"
        self.probed_in.add((self.phase, self.board.turn))
        server = int(host.rpartition(".")[2])
        is_there = server in self.others and port == self.offers[server].peer_port - 1
        return rendezvous.Status(self.offers[server], **self.others[server]) if is_there else None

    @contextmanager
    def _answering(self, interface, port, answer):
        assert (interface, port) == ("127.0.0.3", 7800)
        self.answer = answer
        yield

    # ---- the member's admin listener

    def json(self, endpoint):
        method, path = endpoint.method, endpoint.path
        if (method, path) == ("GET", "/members"):
            rows = [{"number": n, "role": role, "connected": is_up} for n, (role, is_up) in self.members.items()]
            return {"member": 101, "members": rows}
        if (method, path) == ("POST", "/migration/in-place/look"):
            seen = {"phase": self.phase, "zxid": ZXID, "is_linked": self.is_linked, "board": self.board.encode().hex()}
            return self._happen("look", lambda: {"cluster": self.pid and self.phase and seen}, is_event=False)
        board = Board.decode(Reader(bytes.fromhex(path.removeprefix("/migration/in-place/board?board="))))
        return self._happen("board", lambda: setattr(self, "board", board), is_event=False)

    def request(self, endpoint, *, waive=()):
        step = endpoint.path.removeprefix("/migration").removeprefix("/")
        if endpoint.method == "POST":
            effects = {"take-ports": self.ports_file.touch, "release-ports": self.ports_file.unlink}
            name = step.removeprefix("in-place/").replace("stop", "leave")
            return self._happen(name, (effects | {"leave": lambda: self.after(0.2, self.end_member)})[name])
        failed = {"quotas": ["a quota"], **self.failed_checks.get(step or "status", {})}
        answer = {"failed_checks": {name: texts for name, texts in failed.items() if name not in waive}}
        return self._happen(step or "status", lambda: answer, is_event=bool(step))

    def take_step(self, endpoint, waive):
        step = endpoint.name

        def change_phase():
            assert (self.folder / FENCE).exists(), f"{step} while ZooKeeper can start"
            assert step == "cutover" or self.zookeeper is Listens.NOWHERE
            self.phase = {"cutover": "own", "freeze": "frozen", "thaw": "own"}[step]
            return {"zxid": ZXID, "took_ms": 437} | ({"report": ["the report"]} if step == "freeze" else {})

        assert waive == OPTIONS.waive
        return self._happen(step, change_phase)

    def snapshot(self, zxid):
        assert (self.phase, zxid) == ("frozen", ZXID)
        return nullcontext(self._happen("export", lambda: [b"new ", b"tree"]))


def interrupt():
    raise KeyboardInterrupt


def lacking(text, *values):
    """Return those of the values that a text does not have."""
    return [value for value in values if str(value) not in text]
