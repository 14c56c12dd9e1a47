"""docs/operate/cluster.md on empty machines, with Ansible and without it."""

import re
import shlex
import sys

import pyrage
import pytest

from tests.systems.ansible.manual import CHANGES, FIRST_DAY, blocks, installation

pytestmark = pytest.mark.tier("rollout")


MEMBERS = "zk1 zk2 zk3"


def test_the_playbook_makes_a_cluster_of_empty_machines(machines, operator):
    with operator.expecting(starts=MEMBERS):
        assert "\nhealthy" in operator.machine.run(installation(FIRST_DAY))
    operator.check_second_run()
    for program in blocks(FIRST_DAY, "4. Connect an application", "python"):
        operator.run(shlex.join([sys.executable, "-c", program]))
    operator.run("znoded stat /from-kazoo")
    assert machines["zk2"].run("sudo znoded status").startswith("healthy")
    restore_an_encrypted_backup(machines, operator)


def restore_an_encrypted_backup(machines, operator):
    identity, backup = pyrage.x25519.Identity.generate(), operator.directory / "last.backup"
    operator.run("znoded backup last.backup")
    backup.write_bytes(pyrage.encrypt(backup.read_bytes(), [identity.to_public()]))
    (operator.directory / "backup.key").write_text(f"{identity}\n")
    operator.run("ansible members -b -m shell -a 'systemctl stop znoded && rm -r /var/lib/znoded/data'")
    for starts in MEMBERS, "":
        with operator.expecting(starts=starts):
            operator.run("ansible-playbook deploy.yml -e restore=last.backup -e identity=backup.key")
    operator.run("znoded stat /from-kazoo")


def test_the_installer_alone_makes_and_changes_a_cluster(machines, operator):
    (loop,) = blocks(CHANGES, "Without Ansible")
    operator.machine.run(*blocks(FIRST_DAY, "2. Write the cluster's files"))
    with operator.expecting(starts=MEMBERS):
        operator.run(re.sub(r" *until .*\n", "", loop, count=1))
    # The step's second run also shows that the playbook takes such a cluster over as it is.
    with operator.step("an operator, by the loop", restarts=MEMBERS):
        operator.edit(*blocks(CHANGES, "Add an operator or an application", "diff"))
        operator.run(loop)
    assert "superuser" in operator.run("znoded whoami --profile oncall.toml")
    with operator.expecting():
        operator.run(loop)
    assert machines["zk1"].run("ls") == ""
