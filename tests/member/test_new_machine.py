"""A real, empty machine with a dead member's number and a new address."""

import shutil

import pytest

from tests.cli.running import Znoded
from tests.support.machines import NEW, OLD, Machines
from tests.support.waiting import wait_for_text, wait_until
from znoded.command import main

pytestmark = pytest.mark.tier("servers")


@pytest.mark.parametrize("reconfig", ["true", "false"])
def test_the_survivors_restart_without_an_outage_and_the_old_machine_says_why_it_is_out(tmp_path, reconfig):
    with Machines(tmp_path, lambda _: f"tree.reconfig = {reconfig}") as machines:
        machines.lose_third()
        new = machines.launch(4, NEW)
        assert machines.await_third_at(4) == 4
        old = machines.launch(3, OLD)
        wait_for_text(old.log_path, f"was replaced by the machine at {machines.peers[4]}")
        old.kill()
        shutil.rmtree(old.data_dir)
        wait_for_text(machines.launch(3, OLD).log_path, "The member has left this address")
        for listed in OLD, NEW:
            for survivor in 1, 2:
                machines.servers[survivor].stop()
                new.wait_until_it_serves()
                machines.launch(survivor, listed).wait_until_it_serves()
            assert machines.await_third_at(4) == 4


@pytest.mark.parametrize("reconfig", ["true", "false"])
@pytest.mark.parametrize("order", [(1, 2, 4), (4, 1, 2), (1, 4)], ids=str)
def test_survivors_may_restart_before_the_replacement(tmp_path, reconfig, order):
    with Machines(tmp_path, lambda _: f"tree.reconfig = {reconfig}") as machines:
        machines.lose_third()
        for machine in order:
            machines.launch(machine, NEW)
        assert machines.await_third_at(4) == 4


def test_one_of_two_rivals_replaces_an_observer(tmp_path):
    with Machines(tmp_path, role="learner") as machines:
        machines.lose_third()
        rivals = {machine: machines.launch(machine, {**OLD, 3: machine}) for machine in (4, 5)}
        (winner,) = wait_until(lambda: [machine for machine, server in rivals.items() if server.serves()])
        (loser,) = rivals.keys() - {winner}
        wait_for_text(rivals[loser].log_path, f"The membership has member 3 at {machines.peers[winner]}")
        assert machines.await_third_at(winner) == 4


def test_a_restored_copy_replaces_nobody(tmp_path):
    with Machines(tmp_path) as machines:
        machines.lose_third()
        main(["restore", str(machines.servers[3].data_dir), "--data-dir", str(tmp_path / "4/data"), "--member", "3"])
        copy = machines.launch(4, NEW)
        wait_until(lambda: any("but it has data" in machines.servers[each].log() for each in (1, 2)))
        assert not copy.serves()


def test_without_auto_replace_it_waits_for_the_command(tmp_path):
    with Machines(tmp_path, lambda _: "cluster.auto_replace = false") as machines:
        machines.lose_third()
        wait_for_text(
            machines.launch(4, NEW).log_path, f"{machines.peers[4]}. A new address needs cluster.auto_replace"
        )
        machines.replace_by_command(4)
        assert machines.await_third_at(4) == 4
        wait_until(lambda: machines.third_seen_by(1)["connected"])
        assert "is running with its data" in Znoded(machines.servers[1].address).fails(*machines.replace_command(4))


@pytest.mark.parametrize("is_pinned", [True, False])
def test_a_certificate_for_an_unknown_host_needs_the_command_if_peers_are_pinned(tmp_path, is_pinned):
    main(["certs", str(tmp_path), "--hosts", "127.0.0.1,127.0.0.2,127.0.0.3,127.0.0.4"])

    def settings(machine):
        own = tmp_path / f"member-{machine}"
        files = f'certificate = "{own}.crt"\nprivate_key = "{own}.key"\nca = "{tmp_path}/ca.crt"\n'
        return f"[cluster.tls]\n{files}verify_hosts = {str(is_pinned).lower()}"

    with Machines(tmp_path, settings) as machines:
        machines.lose_third()
        new = machines.launch(4, NEW)
        if is_pinned:
            wait_for_text(new.log_path, "first run `znoded members replace 3 NEW_SERVER_LINE`")
            machines.replace_by_command(4)
        assert machines.await_third_at(4) == 4


def test_a_machine_with_a_new_number_is_told_to_run_the_command_first(tmp_path):
    with Machines(tmp_path) as machines:
        machines.lose_third()
        new = machines.launch(4, {1: 1, 2: 2, 4: 4})
        wait_for_text(new.log_path, "first run `znoded members replace DEAD_NUMBER NEW_SERVER_LINE`")
        new.wait_until_it_serves()
        first = machines.servers[1]
        access = "--admin", first.admin_url, "--data-dir", str(first.data_dir)
        Znoded(first.address).ok("members", "replace", "3", f"server.4={machines.peers[4]};{new.address}", *access)
        wait_until(lambda: new.mode() == "follower")
        first.stop()
        new.wait_until_it_serves()
