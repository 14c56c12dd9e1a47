"""A cluster of the last release is upgraded and rolled back. An older one is upgraded while it is stopped."""

import pytest

from tests.contract.upgrade.conftest import COMMITS, LAST, LAST_LEVEL, check_out, python_of
from znoded import __version__

pytestmark = pytest.mark.tier("rollout")


HAS_NEW_PROGRAM = f"grep -F {__version__} /opt/znoded/lib/*/site-packages/znoded/__init__.py"
THREE, UPGRADE = "zk1 zk2 zk3", "znoded init . --update --program ~/znoded"


def roll_out_with(release, operator):
    """Make a cluster with the release's own command and playbook. Return the shell line that selects that command."""
    checkout = operator.machine.root / "tmp/release"
    checkout.mkdir()
    check_out(COMMITS[release], checkout)
    with_release, hosts = f"PATH={python_of(release).parent}:$PATH\n", "zk1.example,zk2.example,zk3.example"
    operator.machine.run(f"{with_release}znoded init ~/prod --hosts {hosts} --program /tmp/release")
    operator.run(f"{with_release}{operator.roll_out}znoded create /colour blue")
    return with_release


def test_a_cluster_of_the_last_release_is_upgraded_and_rolled_back(machines, operator):
    with_release = roll_out_with(LAST, operator)
    operator.run("echo '# edited' >>member-2/install.sh")

    # Ansible has loaded the old playbook before that generates the new one, so it runs with the new installer.
    with operator.step("a setting, by the old playbook", restarts=THREE):
        operator.edit(f" [settings]\n+backup.keep = 48\n+hold_feature_level = {LAST_LEVEL}\n")
        operator.type(operator.roll_out)
    with operator.step(f"upgrade from {LAST}", restarts=THREE):
        operator.type(UPGRADE)
        operator.type(operator.roll_out)
    for name in THREE.split():
        machines[name].run(HAS_NEW_PROGRAM)

    operator.run("cp -r ~/znoded ~/broken; echo 'raise SystemExit(3)' >~/broken/znoded/command.py")
    with operator.expecting():
        operator.is_refused(f"znoded init . --update --program ~/broken; {operator.roll_out}", "is not installed")

    with operator.expecting(restarts=THREE):
        operator.run(f"znoded init . --update --program /tmp/release; {operator.roll_out}")
    for name in THREE.split():
        machines[name].run(f"! {HAS_NEW_PROGRAM}")
    with operator.expecting():
        operator.run(f"{with_release}znoded init . --update; {operator.roll_out}")
    assert "blue" in operator.run("znoded get /colour")


def test_an_older_cluster_is_upgraded_only_while_it_is_stopped(machines, operator):
    roll_out_with("0.9", operator)
    with operator.expecting():
        operator.is_refused(f"{UPGRADE}; {operator.roll_out}", r"has znoded 0\.9\.0")
    operator.run("ansible members:proxies -b -a 'systemctl stop znoded'")
    with operator.step("upgrade from 0.9", starts=THREE):
        operator.type(operator.roll_out)
    machines["zk1"].run(HAS_NEW_PROGRAM)
    assert "blue" in operator.run("znoded get /colour")
