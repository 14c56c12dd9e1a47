"""A member or proxy of a release before the last one is refused, and the log names the two ways on."""

from contextlib import ExitStack

import pytest

from tests.contract.upgrade.conftest import python_of
from tests.contract.upgrade.members import restart
from tests.contract.upgrade.workload import connected
from tests.support.cluster_processes import CellProcesses
from tests.support.proxy_process import ProxyProcess
from tests.support.waiting import wait_until

pytestmark = pytest.mark.tier("releases")


def names_both_ways(server):
    return any("stop all" in line and "through 0.10.0" in line for line in server.log().lower().splitlines())


def test_a_member_of_0_9_is_refused_until_it_is_upgraded(tmp_path):
    cluster = CellProcesses(tmp_path, lambda _number: "")
    *upgraded, old = cluster
    for member in cluster:
        member.python = python_of("0.9")

    with cluster:
        cluster.stop()
        for member in upgraded:
            member.python = None
        for member in cluster:
            member.launch()
        wait_until(lambda: any(map(names_both_ways, upgraded)))
        with connected(upgraded[0].address) as client:
            client.create("/written")
        assert not old.serves()

        restart(old)
        with connected(old.address) as client:
            assert client.exists("/written")


@pytest.mark.parametrize("old", ["members", "proxy"])
def test_a_proxy_and_members_of_0_9_do_not_mix(tmp_path, old):
    cluster = CellProcesses(tmp_path, lambda _number: "")
    proxy = ProxyProcess(tmp_path / "proxy", cluster.peer_addresses)
    older, newer = (cluster, [proxy]) if old == "members" else ([proxy], cluster)
    for server in older:
        server.python = python_of("0.9")
    with cluster, ExitStack() as running:
        proxy.launch()
        running.callback(proxy.kill)
        wait_until(lambda: any(map(names_both_ways, newer)))
        assert not proxy.serves()
