"""Real members on loopback hosts of their own, each with its own list of members."""

from __future__ import annotations

import json
import urllib.request
from contextlib import ExitStack

from tests.cli.running import Znoded
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until

#: Member number -> machine, before and after machine 4 has replaced machine 3.
OLD, NEW = {1: 1, 2: 2, 3: 3}, {1: 1, 2: 2, 3: 4}


class Machines(ExitStack):
    """Machines 1 to 5. `settings(machine)` is the top of each file, and `role` that of member 3."""

    def __init__(self, directory, settings=lambda _machine: "", role="voter"):
        super().__init__()
        self._directory, self._settings, self._role = directory, settings, role
        self._ports = {machine: free_port() for machine in range(1, 6)}
        self.peers = {machine: f"127.0.0.{machine}:{free_port()}" for machine in self._ports}
        self.servers = {}

    def launch(self, machine, listed, python=None):
        """Start a machine, or restart it, with this list of members."""
        if machine in self.servers:
            self.servers[machine].stop()
        toml = f"member = {next(number for number in listed if listed[number] == machine)}\n{self._settings(machine)}\n"
        for number, each in listed.items():
            toml += f'[cluster.members.{number}]\npeer = "{self.peers[each]}"\n'
            toml += f'client = "127.0.0.1:{self._ports[each]}"\nrole = "{self._role if number == 3 else "voter"}"\n'
        (self._directory / str(machine)).mkdir(exist_ok=True)
        server = self.servers[machine] = ServerProcess(self._directory / str(machine), toml, self._ports[machine])
        server.python = python
        server.launch()
        self.callback(server.kill)
        return server

    def lose_third(self, python=None):
        """Bootstrap three members, write `/kept`, and kill member 3."""
        for server in [self.launch(machine, OLD, python) for machine in OLD]:
            server.wait_until_it_serves()
        Znoded(self.servers[1].address).ok("create", "/kept", "value")
        self.servers[3].kill()

    def await_third_at(self, machine):
        """Wait until member 3 has its role and the data on this machine, and return its raft id."""
        server = self.servers[machine]
        server.wait_until_it_serves()
        assert Znoded(server.address).ok("get", "/kept") == "value"
        third = self.third_seen_by(machine)
        assert (third["peer"], third["client"], third["phase"]) == (self.peers[machine], server.address, self._role)
        return third["raft_id"]

    def third_seen_by(self, machine):
        with urllib.request.urlopen(f"{self.servers[machine].admin_url}/members") as answer:
            return json.load(answer)["members"][2]

    def replace_command(self, machine):
        first, line = self.servers[1], f"server.3={self.peers[machine]};127.0.0.1:{self._ports[machine]}"
        return "members", "replace", "3", line, "--admin", first.admin_url, "--data-dir", str(first.data_dir)

    def replace_by_command(self, machine):
        wait_until(self.servers[1].serves)
        Znoded(self.servers[1].address).ok(*self.replace_command(machine))
