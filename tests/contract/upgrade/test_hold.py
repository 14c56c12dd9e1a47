"""With the feature level held, an upgrade can be rolled back with all that was written since, or finalized."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from tests.cli.running import Znoded
from tests.contract.upgrade import page
from tests.contract.upgrade.conftest import LAST, LAST_LEVEL, REFUSAL, hold, toml
from tests.contract.upgrade.members import have_one_digest, restart
from tests.contract.upgrade.workload import Load, Stored, check_session_goes_on, connected, levels
from tests.support.cluster_processes import CellProcesses
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from znoded.common.feature_level import CURRENT
from znoded.service import HOLD_VARIABLE

pytestmark = pytest.mark.tier("releases")


def status(server):
    """The feature level and the phase of the upgrade."""
    znoded = Znoded(admin_port=server.admin_port)
    wait_until(lambda: znoded("status").status == 0)
    shown = znoded.json("status")
    return shown["feature_level"], shown["upgrade"]


def text(server):
    return Znoded(admin_port=server.admin_port)("status").out


def test_the_page_names_the_variable():
    assert f"Environment={HOLD_VARIABLE}={LAST_LEVEL}\n" in page.BY_HAND.read_text()


@pytest.mark.parametrize("level", range(2, LAST_LEVEL + 1))
def test_standalone_goes_back_with_later_writes_or_is_finalized(old_server, old_python, level, api_port):
    old_server.variables = hold(level)
    page.run("Standalone", old_server)
    assert status(old_server) == (level, "held")
    assert f"a rollback to znoded {LAST}.0 is possible" in text(old_server)
    with connected(old_server.address) as client:
        stored = Stored(client)
        old_server.kill()
        restart(old_server, old_python)
        stored.check(old_server.address, api_port)
        check_session_goes_on(client, stored)
        client.create("/rolled-back")

        old_server.variables = {}
        restart(old_server)
        assert client.retry(client.exists, "/rolled-back")
    assert status(old_server) == (CURRENT, "finalized")
    with pytest.raises(RuntimeError, match=REFUSAL):
        restart(old_server, old_python)

    old_server.variables = hold(level)
    restart(old_server)
    assert "is without effect" in text(old_server)
    assert "is too late" in old_server.log_path.read_text()


@pytest.mark.parametrize("level", [LAST_LEVEL - 1, LAST_LEVEL])
def test_a_cluster_goes_back_member_by_member_and_is_finalized_later(
    old_cluster, old_proxies, old_python, level, api_port
):
    """One proxy runs each release until the hold is lifted."""
    first, second, third = old_cluster
    with connected(old_cluster.addresses) as client, Load(old_cluster, old_proxies) as load:

        def in_turn(servers, python, variables):
            for server in servers:
                server.variables = variables
                restart(server, python)
                load.wait_for_more()

        in_turn([old_proxies[0], first], None, {})
        assert status(first) == (level, "in progress" if level == LAST_LEVEL else "held")
        in_turn(old_cluster, None, hold(level))
        assert status(first) == (level, "held")
        assert f"by member 1, member 2, member 3, so a rollback to znoded {LAST}.0 is possible" in text(first)

        # The new release replaces a member, and the old one must understand what that leaves behind.
        third.kill()
        shutil.rmtree(third.data_dir)
        third.start()
        load.wait_for_more()
        stored = Stored(client)
        second.kill()
        in_turn([second, third, first], old_python, hold(level))
        in_turn([old_proxies[0]], old_python, {})
        assert levels(old_cluster) == {level}
        stored.check(old_cluster.addresses, api_port)
        wait_until(lambda: have_one_digest(list(old_cluster)))

        # One hold is enough, whoever leads.
        in_turn([third], None, hold(level))
        in_turn([first, second], None, {})
        Znoded(admin_port=first.admin_port).ok("transfer-leader", "1", "--data-dir", first.data_dir)
        load.wait_for_more()
        assert (status(first), levels(old_cluster)) == ((level, "held"), {level})
        in_turn([*old_proxies, third], None, {})
        wait_until(lambda: levels(old_cluster) == {CURRENT} and status(first) == (CURRENT, "finalized"))
        load.check()
        check_session_goes_on(client, stored)


def test_a_backup_and_a_recovery_under_a_hold_can_go_back(old_cluster, old_python, level, api_port, tmp_path):
    survivor = old_cluster[0]
    for member in old_cluster:
        member.variables = hold(level)
        restart(member)
    with connected(survivor.address) as client:
        stored = Stored(client)
        archive = tmp_path / "held.backup"
        Znoded(admin_port=survivor.admin_port).ok("backup", archive, "--data-dir", survivor.data_dir)
        for member in old_cluster:
            member.kill()
        Znoded().ok("recover", survivor.data_dir, "--give-up", "2,3")
        survivor.start()
        assert status(survivor) == (level, "held")
        restart(survivor, old_python)
        stored.check(survivor.address, api_port)
        survivor.kill()

        (tmp_path / "restored").mkdir()
        restored = ServerProcess(tmp_path / "restored", toml(api_port))
        restored.python = old_python
        restore = [old_python.with_name("znoded"), "restore", archive, "--data-dir", restored.data_dir]
        subprocess.run(restore, check=True, capture_output=True, timeout=120)
        with restored:
            stored.check(restored.address, api_port)


@pytest.mark.parametrize("others", ["older", "held"])
def test_a_server_that_ran_unused_does_not_raise_the_level_of_a_new_cluster(tmp_path, old_python, level, others):
    cluster = CellProcesses(tmp_path, lambda _number: "")
    with ServerProcess(tmp_path) as alone, connected(alone.address):
        pass
    alone.data_dir.rename(cluster[1].data_dir)
    for member in cluster:
        if others == "held":
            member.variables = hold(level)
        elif member is not cluster[1]:
            member.python = old_python
    with cluster, connected(cluster[0].address) as client:
        client.create("/written")
        wait_until(lambda: levels(cluster) == {level})
        wait_until(lambda: have_one_digest(cluster))


def test_a_proxy_follows_its_cluster_back_through_a_restore(old_cluster, old_python, tmp_path):
    first, archive = old_cluster[0], tmp_path / "before.backup"
    with connected(first.address) as client:
        client.create("/before")
    Znoded(admin_port=first.admin_port).ok("backup", archive, "--data-dir", first.data_dir)
    for member in old_cluster:
        restart(member)
    wait_until(lambda: status(first) == (CURRENT, "finalized"))
    with ProxyProcess(tmp_path / "proxy", old_cluster.peer_addresses) as proxy:
        old_cluster.stop()
        for member in old_cluster:
            shutil.rmtree(member.data_dir)
            member.python = old_python
        restore = [old_python.with_name("znoded"), "restore", archive, "--data-dir", first.data_dir]
        subprocess.run(restore, check=True, capture_output=True, timeout=120)
        for member in old_cluster:
            member.launch()
        with connected(proxy.address) as client:
            client.create("/before/after")
