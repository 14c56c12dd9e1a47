"""A dead machine is replaced at a new address while some members run 0.7, which does not do that."""

from tests.cli.running import Znoded
from tests.contract.upgrade.conftest import python_of
from tests.support.machines import NEW, OLD, Machines
from tests.support.waiting import wait_for_text


def test_only_the_leader_and_the_new_machine_need_this_version(tmp_path):
    old = python_of("0.7")
    with Machines(tmp_path) as machines:
        machines.lose_third(old)
        leader = machines.launch(1, OLD)
        leader.wait_until_it_serves()
        if leader.mode() != "leader":
            Znoded(leader.address).ok(
                "transfer-leader", "--admin", leader.admin_url, "--data-dir", str(leader.data_dir)
            )
        machines.launch(4, NEW, old)
        wait_for_text(leader.log_path, "runs a version before 0.8")
        new = machines.launch(4, NEW)
        assert machines.await_third_at(4) == 4
        leader.stop()
        new.wait_until_it_serves()


def test_an_old_leader_needs_the_command(tmp_path):
    with Machines(tmp_path) as machines:
        machines.lose_third(python_of("0.7"))
        wait_for_text(machines.launch(4, NEW).log_path, "znoded members replace 3")
        machines.replace_by_command(4)
        assert machines.await_third_at(4) == 4
