"""Runs with different limits restart no two voters at once, and one without access to the others can still repair."""

import pytest

from tests.systems.ansible.manual import FIRST_DAY, installation

pytestmark = pytest.mark.tier("rollout")


PLAYBOOK = "ansible-playbook deploy.yml"


def test_two_operators_with_different_limits(machines, operator):
    operator.machine.run(installation(FIRST_DAY))
    operator.run("echo backup.keep = 48 >>cluster.toml; znoded init . --update")
    for case in start_together, follow_a_killed_run, work_without_access:
        case(machines, operator)
        assert all("released" in claim_on(machines[name]) for name in ("zk1", "zk2", "zk3"))
        operator.run("znoded status")


def claim_on(machine):
    return (machine.root / "var/cache/znoded-rollout.claim").read_text()


def start_together(machines, operator):
    with operator.expecting():
        assert "restart member-2" in operator.run(f"{PLAYBOOK} --limit member-2 --check")
    runs = "".join(f"{PLAYBOOK} --limit member-{number} >../run-{number} 2>&1 & " for number in (2, 3))
    output = operator.run(f"{runs}wait; cat ../run-2 ../run-3")
    stops = [at_s for name in ("zk2", "zk3") for at_s, state in machines[name].states() if state == "deactivating"]
    starts = [at_s for name in ("zk2", "zk3") for at_s, state in machines[name].states()[2:] if state == "active"]
    assert len(stops) == 1 or max(stops) > min(starts), output
    assert len(stops) == 2 or "Another roll-out" in output


def follow_a_killed_run(machines, operator):
    """The killed run has left a claim outside the limit, which is about to expire."""
    claim = "/var/cache/znoded-rollout.claim"
    machines["zk3"].run(f"echo killed | sudo tee {claim}; sudo touch -d '-30 seconds' {claim}")
    with operator.expecting(restarts="zk1"):
        operator.run(f"{PLAYBOOK} --limit member-1")


def work_without_access(machines, operator):
    """One machine refuses the login, and the other refuses sudo."""
    keys, sudoers = machines["zk2"].home / ".ssh/authorized_keys", machines["zk3"].root / "etc/sudoers"
    saved = {path: path.read_text() for path in (keys, sudoers)}
    for path in saved:
        path.write_text("")
    run = f"ANSIBLE_SSH_ARGS='-o ControlPath=none' {PLAYBOOK} --limit member-1"
    operator.run("sed -i 's/keep = 48/keep = 72/' cluster.toml")
    with operator.expecting():
        operator.is_refused(run, r"not\s+claim\s+member-2,\s+member-3")
    machines["zk1"].run("sudo systemctl stop znoded")
    with operator.expecting(starts="zk1"):
        operator.run(run)
    operator.run("sed -i 's/keep = 72/keep = 96/' cluster.toml")
    sudoers.write_text(saved[sudoers])
    with operator.expecting(restarts="zk1"):
        operator.run(run)
    keys.write_text(saved[keys])
