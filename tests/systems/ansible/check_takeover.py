"""A directory and a machine of 0.7 are taken over, and rolled back with that release's own playbook."""

from tests.contract.upgrade.conftest import COMMITS, check_out, python_of

HAS_NEW_PROGRAM = "ls /opt/znoded/lib/*/site-packages/znoded/rollout"


def test_a_cluster_of_0_7_is_upgraded_and_rolled_back(machines, operator):
    checkout, server = operator.machine.root / "tmp/release", machines["zk1"]
    checkout.mkdir()
    check_out(COMMITS["0.7"], checkout)
    with_release = f"PATH={python_of('0.7').parent}:$PATH\n"
    operator.machine.run(f"{with_release}znoded init ~/prod --hosts zk1.example --program /tmp/release")
    operator.run(f"{with_release}{operator.roll_out}znoded create /colour blue")

    # Ansible has loaded the old playbook before that generates the new one, so it runs with the new installer.
    with operator.step("a setting, by the old playbook", restarts="zk1"):
        operator.edit(" [settings]\n+backup.keep = 48\n+hold_feature_level = 6\n")
        operator.type(operator.roll_out)
    with operator.step("upgrade from 0.7", restarts="zk1"):
        operator.type("znoded init . --update --program ~/znoded")
        operator.type(operator.roll_out)
    server.run(HAS_NEW_PROGRAM)

    operator.run("cp -r ~/znoded ~/broken; echo 'raise SystemExit(3)' >~/broken/znoded/command.py")
    with operator.expecting():
        operator.is_refused(f"znoded init . --update --program ~/broken; {operator.roll_out}", "is not installed")

    with operator.expecting(restarts="zk1"):
        operator.run(f"{with_release}znoded init . --update --program /tmp/release; {operator.roll_out}")
    server.run(f"! {HAS_NEW_PROGRAM}")
    assert "blue" in operator.run("znoded get /colour")
