"""A member of a release before the last one is refused, and the log names the two ways on."""

from tests.contract.upgrade.conftest import python_of
from tests.contract.upgrade.members import restart
from tests.contract.upgrade.workload import connected
from tests.support.cluster_processes import CellProcesses
from tests.support.waiting import wait_until


def test_a_member_of_0_8_is_refused_until_it_is_upgraded(tmp_path):
    cluster = CellProcesses(tmp_path, lambda _number: "")
    *upgraded, old = cluster
    for member in cluster:
        member.python = python_of("0.8")

    def names_both_ways(member):
        return any("stop all" in line and "through 0.9.0" in line for line in member.log().lower().splitlines())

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
