"""Real members whose files have wildcards, or ask for what cannot be done."""

from __future__ import annotations

import json
import urllib.request
from contextlib import ExitStack

import pytest

from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_for_text, wait_until

pytestmark = pytest.mark.tier("ci")


def test_wildcard_own_hosts_bootstrap_and_one_file_alone_starts_no_cluster(tmp_path):
    ports = {number: free_port() for number in (0, 1, 2)}
    with ExitStack() as running:

        def launch(own, numbers):
            toml = f'member = {own}\n[cluster]\nlisten = "tcp:{ports[own]}:interface=127.0.0.1"\n'
            for number in numbers:
                toml += f'members.{number}.peer = "{"0.0.0.0" if number == own else "127.0.0.1"}:{ports[number]}"\n'
            (tmp_path / str(own)).mkdir(exist_ok=True)
            server = ServerProcess(tmp_path / str(own), toml)
            server.launch()
            running.callback(lambda: server.runs and server.kill())
            return server

        servers = [launch(number, ports) for number in ports]
        for server in servers:
            server.wait_until_it_serves()
        with urllib.request.urlopen(f"http://127.0.0.1:{servers[0].admin_port}/members", timeout=5) as answer:
            peers = [member["peer"] for member in json.load(answer)["members"]]
        assert peers == [f"127.0.0.1:{port}" for port in ports.values()]
        for server in servers:
            server.kill()
            assert "differs from the cluster" not in server.log_path.read_text()

        alone = launch(1, [1])
        wait_for_text(alone.log_path, "a change needs a quorum of the present voters")
        assert not alone.serves()


def test_lists_that_differ_in_no_voter_bootstrap_and_grow_by_files(tmp_path):
    ports = {number: free_port() for number in (1, 2, 3, 4, 5)}
    with ExitStack() as running:

        def launch(own, count):
            """Each file has another name for its own host, and only its own client address."""
            toml = f'member = {own}\n[cluster]\nmembers.{own}.client = "127.0.0.1:{own}"\n'
            for number in range(1, count + 1):
                toml += f'members.{number}.peer = "{"localhost" if number == own else "127.0.0.1"}:{ports[number]}"\n'
            if own == 2:
                toml += f'members.5 = {{peer = "127.0.0.1:{ports[5]}", role = "learner"}}\n'
            (tmp_path / str(own)).mkdir(exist_ok=True)
            server = ServerProcess(tmp_path / str(own), toml)
            server.launch()
            running.callback(lambda: server.runs and server.kill())
            return server

        def members():
            with urllib.request.urlopen(f"http://127.0.0.1:{servers[0].admin_port}/members", timeout=5) as answer:
                return {member["number"]: member["phase"] for member in json.load(answer)["members"]}

        servers = [launch(number, 3) for number in (1, 2, 3)]
        for server in servers:
            server.wait_until_it_serves()
        assert members() == dict.fromkeys((1, 2, 3), "voter")
        wait_for_text(servers[1].log_path, "so it is ignored")
        launch(4, 4)
        for number in (3, 2):
            servers[number - 1].stop()
            launch(number, 4).wait_until_it_serves()
        wait_until(lambda: members() == dict.fromkeys((1, 2, 3, 4), "voter"), ignoring=OSError, min_pause_s=0.2)
