"""A Kazoo and a Curator client on a machine of their own, which each hold a lock and write."""

from __future__ import annotations

import json
import shlex
import shutil
import sys
from pathlib import Path

from tests.support.waiting import wait_until
from tests.systems.ansible.machines import Machine
from tests.systems.ansible.manual import Operator
from tests.systems.interop.conftest import Parts
from tests.systems.interop.java_programs import compile_java, curator_class_path

SOURCES = Path(__file__).parent / "clients"
NAMES = ("kazoo", "curator")
FILES = ("ca.crt", "ca.p12", "kazoo.crt", "kazoo.key", "curator.p12", "curator.password")
HOSTS = "zk1.example:2281,zk2.example:2281,zk3.example:2281"
SESSION_TIMEOUT_S = 20


class Applications:
    """Starts both clients, which run until their machine is killed."""

    def __init__(self, machine: Machine, operator: Operator) -> None:
        self._machine, self._operator = machine, operator
        self._copy_files()
        jars = machine.home / "jars"  # the machine cannot see the cache
        shutil.copytree(Path(curator_class_path(Parts())).parent, jars, dirs_exist_ok=True)
        java = compile_java(Parts(), f"{jars}/*", SOURCES, machine.home)
        commands = {
            "kazoo": shlex.join([sys.executable, str(SOURCES / "kazoo_holder.py")]),
            "curator": shlex.join([*java, "CuratorHolder"]).replace(str(machine.home), "."),
        }
        for name, command in commands.items():
            machine.run(f"touch {name}.out; {command} {HOSTS} {SESSION_TIMEOUT_S} >{name}.out 2>{name}.log &")
        self._wait_for_writes()
        self._holders = self._read_holders()
        assert len(self._holders) == len(NAMES)

    def take_new_files(self) -> None:
        """Replace the files under the running clients, and make them connect with those."""
        self._copy_files()
        self.reconnect()

    def reconnect(self) -> None:
        """Reset the clients' connections, since an open one shows nothing of a change of trust."""
        resets = self._machine.run("sudo ss --kill --tcp --no-header state established dport = 2281")
        assert resets.count(":2281") == len(NAMES), resets
        self.check()

    def check(self) -> None:
        """Check that both still write, hold their locks in their first sessions, and have lost no write."""
        self._wait_for_writes()
        assert self._read_holders() == self._holders
        self.check_stored(self.acknowledged())

    def acknowledged(self) -> dict[str, set[str]]:
        return {name: set((self._machine.home / f"{name}.out").read_text().split()) for name in NAMES}

    def check_stored(self, writes: dict[str, set[str]]) -> None:
        for name, numbers in writes.items():
            assert not numbers.difference(self._operator.run(f"znoded ls /writes/{name}").split()), name

    def _copy_files(self) -> None:
        for name in FILES:
            shutil.copyfile(self._operator.directory / name, self._machine.home / name)

    def _read_holders(self) -> set[tuple[str, str, int]]:
        locks = json.loads(self._operator.run("znoded locks /locks --json"))
        return {(lock["path"], each["session"], each["token"]) for lock in locks for each in lock["contenders"]}

    def _wait_for_writes(self) -> None:
        before = self.acknowledged()
        wait_until(
            lambda: all(len(numbers - before[name]) > 1 for name, numbers in self.acknowledged().items()),
            lambda: self._machine.run("tail -n 30 *.log"),
        )
