"""What a probe of /readyz is told by the processes of a cell that loses its majority, and gets it back."""

from __future__ import annotations

import urllib.error
import urllib.request
from pathlib import Path

import pytest
from kazoo.exceptions import ConnectionLoss

from tests.cli.running import connected
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_for_value, wait_until

PROBE_TIMEOUT_S = 1.0  # that of Kubernetes, unless it is told otherwise


def probed(member: ServerProcess) -> tuple[int, str]:
    """Status and text."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{member.admin_port}/readyz", timeout=PROBE_TIMEOUT_S) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


@pytest.mark.tier("test", page="operate/running.md")
def test_a_member_is_ready_while_it_has_a_majority(tmp_path: Path) -> None:
    cell = CellProcesses(tmp_path, lambda _number: "")
    with cell:
        assert [probed(member) for member in cell] == [(200, "ready\n")] * 3
        leader = cell.leader()
        follower, left = (member for member in cell if member is not leader)
        follower.kill()
        assert probed(left) == (200, "ready\n")
        leader.kill()
        answer = wait_for_value(lambda: probed(left), lambda answer: answer[0] != 200)
        number = list(cell).index(left) + 1
        assert answer[0] == 503
        assert f"a quorum needs 2 of 3 voters; reachable: member {number}\n" in answer[1]
        follower.start()
        wait_for_value(lambda: probed(left), lambda answer: answer == (200, "ready\n"))
        with connected(left.address) as client:
            wait_until(lambda: client.set("/", b"served"), ignoring=ConnectionLoss)
