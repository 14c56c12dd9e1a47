"""Empty members of this release and of the last one bootstrap one cluster from equal lists."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from tests.member.installed import (
    assert_waits,
    installed_cluster,
    launch,
    lose_data,
    mark,
    restore,
    wait_until_all_serve,
)
from tests.support.server_process import ServerProcess, free_port
from znoded.common.bootstrap_marks import BOOTSTRAP, FIRST_START

pytestmark = pytest.mark.tier("releases")


@pytest.mark.parametrize("old", [1, 3])
def test_either_release_may_be_the_one_that_bootstraps(tmp_path, old_python, old):
    tables = "".join(f'[cluster.members.{number}]\npeer = "127.0.0.1:{free_port()}"\n' for number in (1, 2, 3))
    servers = {}
    with ExitStack() as running:
        for number in sorted((1, 2, 3), key=lambda number: number == old):
            (tmp_path / str(number)).mkdir()
            server = servers[number] = ServerProcess(tmp_path / str(number), f"member = {number}\n{tables}")
            server.python = old_python if number == old else None
            server.launch()
            running.callback(lambda server=server: server.runs and server.kill())
        for server in servers.values():
            server.wait_until_it_serves()
        assert "no answer begins with" not in servers[old].log_path.read_text()


@pytest.mark.parametrize(("old", "restored"), [(0, 0), (0, 2), (0, None), (1, None)])
def test_installed_members_bootstrap_wait_and_go_on_beside_an_older_one(tmp_path, old_python, old, restored):
    with installed_cluster(tmp_path) as cluster:
        cluster[old].python = old_python
        mark(FIRST_START, *cluster)
        mark(BOOTSTRAP, cluster[old])
        launch(*cluster)
        wait_until_all_serve(cluster)
        lose_data(cluster)
        launch(*cluster)
        assert_waits(cluster[old])
        assert_waits(cluster[2])
        chosen = cluster[2 if restored is None else restored]
        chosen.stop()
        if restored is None:
            mark(BOOTSTRAP, chosen)
        else:
            restore(chosen, "--replace")
        chosen.launch()
        wait_until_all_serve(cluster)
