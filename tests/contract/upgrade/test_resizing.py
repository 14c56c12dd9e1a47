"""Edited TOML files change a cluster of which one member still runs the previous release."""

from __future__ import annotations

import json
import urllib.request
from contextlib import ExitStack

import pytest

from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until

pytestmark = pytest.mark.tier("releases")


def voters(server):
    with urllib.request.urlopen(f"http://127.0.0.1:{server.admin_port}/members", timeout=5) as answer:
        return [member["number"] for member in json.load(answer)["members"] if member["phase"] == "voter"]


def test_an_old_member_follows_a_change_by_files(tmp_path, old_python):
    tables = [f'[cluster.members.{number}]\npeer = "127.0.0.1:{free_port()}"\n' for number in (1, 2, 3, 4)]
    with ExitStack() as running:

        def launch(number, count, python=None):
            directory = tmp_path / str(number)
            directory.mkdir(exist_ok=True)
            server = ServerProcess(directory, f"member = {number}\n{''.join(tables[:count])}")
            server.python = python
            server.launch()
            running.callback(lambda: server.runs and server.kill())
            return server

        old = [launch(number, 3, old_python) for number in (1, 2, 3)]
        for server in old:
            server.wait_until_it_serves()
        joiner = launch(4, 4)
        for number in (1, 2):
            old[number - 1].stop()
            launch(number, 4).wait_until_it_serves()
        wait_until(lambda: voters(old[2]) == [1, 2, 3, 4])
        joiner.wait_until_it_serves()
        assert old[2].serves()
        assert "no frame begins with" not in old[2].log_path.read_text()
