"""Empty members of this release and of 0.4 or 0.5 bootstrap one cluster from equal lists."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from tests.support.server_process import ServerProcess, free_port
from tests.upgrade.conftest import python_of


@pytest.mark.parametrize("version", ["0.4", "0.5"])
@pytest.mark.parametrize("old", [1, 3])
def test_either_release_may_be_the_one_that_bootstraps(tmp_path, version, old):
    tables = "".join(f'[cell.members.{number}]\npeer = "127.0.0.1:{free_port()}"\n' for number in (1, 2, 3))
    python, servers = python_of(version), {}
    with ExitStack() as running:
        for number in sorted((1, 2, 3), key=lambda number: number == old):
            (tmp_path / str(number)).mkdir()
            server = servers[number] = ServerProcess(tmp_path / str(number), f"member = {number}\n{tables}")
            server.python = python if number == old else None
            server.launch()
            running.callback(lambda server=server: server.runs and server.kill())
        for server in servers.values():
            server.wait_until_it_serves()
        assert "no answer begins with" not in servers[old].log_path.read_text()
