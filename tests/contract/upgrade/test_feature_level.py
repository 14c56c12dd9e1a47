"""The feature level and the state digest in a real cluster that the previous release founded."""

from __future__ import annotations

import shutil
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.contract.upgrade.conftest import LAST_LEVEL, REFUSAL
from tests.contract.upgrade.members import have_one_digest, metric, restart
from tests.contract.upgrade.workload import connected
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded import __version__
from znoded.common.feature_level import CURRENT
from znoded.tree.history.segment import LOOSE_TABLES
from znoded.tree.tables import NODES
from znoded.zab_raft.storage.checkpoint import Checkpoint

pytestmark = pytest.mark.tier("releases")


ROLES = {1: "voter", 2: "voter", 3: "voter", 4: "learner"}


def test_the_level_waits_for_a_learner_then_locks_the_old_release_out(tmp_path: Path, old_python: Path) -> None:
    tables = "".join(
        f'[cluster.members.{number}]\npeer = "127.0.0.1:{free_port()}"\nrole = "{role}"\n'
        for number, role in ROLES.items()
    )
    with ExitStack() as running:
        servers = []
        for number in ROLES:
            (tmp_path / str(number)).mkdir()
            servers.append(server := ServerProcess(tmp_path / str(number), f"member = {number}\n{tables}"))
            server.python = old_python
            server.launch()
            running.callback(lambda server=server: server.runs and server.kill())
        for server in servers:
            server.wait_until_it_serves()
        *voters, learner = servers

        for server in voters:
            restart(server)
        with connected(learner.address) as client:
            client.create("/a", b"right")
        assert [metric(server, "feature_level") for server in voters] == [LAST_LEVEL] * 3
        assert "no frame begins with" not in learner.log_path.read_text()

        learner.stop()
        shutil.copytree(learner.data_dir, tmp_path / "before")
        restart(learner)
        wait_until(lambda: all(metric(server, "feature_level") == CURRENT for server in servers))
        wait_until(lambda: have_one_digest(servers))
        with pytest.raises(RuntimeError, match=REFUSAL):
            restart(learner, old_python)

        learner.data_dir.rename(tmp_path / "after")
        (tmp_path / "before").rename(learner.data_dir)
        learner.launch()
        wait_until(lambda: f"upgrade this member to znoded {__version__}" in learner.log_path.read_text())
        assert not learner.serves()
        learner.kill()

        check_a_diverged_member_is_repaired(voters)


def check_a_diverged_member_is_repaired(voters: list[ServerProcess]) -> None:
    odd = voters[0]
    odd.stop()
    with closing(Checkpoint(str(odd.data_dir / "state"), loose_tables=LOOSE_TABLES)) as store:
        node = store.get(NODES, b"/a")
        assert node is not None
        store.write({NODES: {b"/a": node.replace(b"right", b"wrong")}}, store.index, store.term)
    odd.launch()
    wait_until(lambda: "has diverged" in odd.log_path.read_text())
    wait_until(lambda: odd._process is not None and odd._process.poll() is not None)
    assert odd.stop() != 0
    wait_until(lambda: all(metric(server, "digest_mismatches_count_total") for server in voters[1:]))
    odd.start()
    with connected(odd.address) as client:
        assert client.get("/a")[0] == b"right"
    wait_until(lambda: have_one_digest(voters))
