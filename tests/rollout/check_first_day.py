"""docs/operate/cluster.md on empty machines, with Ansible and without it."""

import re
import shlex
import sys

from tests.rollout.manual import CHANGES, FIRST_DAY, blocks, installation

MEMBERS = "zk1 zk2 zk3"


def test_the_playbook_makes_a_cluster_of_empty_machines(machines, operator):
    with operator.expecting(starts=MEMBERS):
        assert "\nhealthy" in operator.machine.run(installation(FIRST_DAY))
    operator.check_second_run()
    operator.run(shlex.join([sys.executable, "-c", *blocks(FIRST_DAY, "4. Connect an application", "python")]))
    operator.run("znoded stat /from-kazoo")
    assert machines["zk2"].run("sudo znoded status").startswith("healthy")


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
