"""Two operators share a cluster's directory through git, and follow the manual through mishaps and rare changes."""

import json
import re
import shutil
import sys

import pytest

from tests.systems.ansible.manual import CHANGES, FIRST_DAY, GIT_USER, blocks

pytestmark = pytest.mark.tier("rollout")


MEMBERS = "zk1 zk2 zk3"
BACKUPS = CHANGES.with_name("backup-and-restore.md")
COMMIT, PACK_KEYS, CLONE = blocks(CHANGES, "Work in a team")


def test_a_team_runs_a_cluster_from_git(machines, operator):
    mishaps = check_without_the_ca, revert_a_bad_setting, rebuild_a_venv, rehearse
    for step in install_from_wheels, clone, *mishaps, rename, move_the_port, rename_and_demote:
        step(machines, operator)
        assert operator.voters() == MEMBERS
        assert "blue" in operator.run("znoded get /colour")


def install_from_wheels(machines, operator):
    for name in MEMBERS.split():
        (machines[name].root / "etc/pip.conf").write_text("[global]\ncompile=no\n")
    operator.machine.run(*blocks(FIRST_DAY, "2. Write the cluster's files"))
    (commands,) = blocks(CHANGES, "Install from wheels")
    operator.run(commands.replace("python3 -m pip", f"{sys.executable} -m pip --python=/usr/bin/python3"))
    with operator.expecting(starts=MEMBERS):
        operator.run(operator.roll_out)
    operator.run("znoded create /colour blue")


def clone(machines, operator):
    """From here on, ~/prod is the colleague's clone."""
    operator.run(GIT_USER + COMMIT + PACK_KEYS)
    without_keys, unpack = CLONE.replace("URL", "~/prod").splitlines()
    with operator.expecting():
        operator.is_refused(f"{without_keys}; {operator.roll_out}", "colleague")
    operator.run(f"cd ~/prod-clone; {unpack}; mv ~/prod ~/first; mv ~/prod-clone ~/prod")
    operator.check_second_run()
    assert operator.run("git status --short") == ""


def check_without_the_ca(machines, operator):
    """An edit that needs a certificate, on a machine that may not sign one."""
    check, config = f"{operator.roll_out.strip()} --check", machines["zk2"].root / "etc/znoded/znoded.toml"
    operator.run("""mv ca.key ..; sed -i 's/^3 = {host = "zk3/4 = {host = "zk4/' cluster.toml""")
    installed = config.read_text()
    with operator.expecting():
        assert re.search("checked without this edit.*member-3 is up to date", operator.run(check), re.DOTALL)
        config.write_text(f"batch_delays = false\n{installed}")
        operator.is_refused(check, "edited by hand")
    config.write_text(installed)
    operator.run("mv ../ca.key .; git checkout cluster.toml")


def revert_a_bad_setting(machines, operator):
    """An address that the machine lacks passes the checks, and fails each start."""
    operator.run("""echo 'member-2.metrics.listen = "10.0.0.99:7000"' >>cluster.toml""")
    operator.is_refused(operator.roll_out, "member-2")
    assert "failed" in [state for _, state in machines["zk2"].states()]
    operator.run(f"{COMMIT}git revert --no-edit HEAD; {operator.roll_out}znoded status")
    assert [len(machines[name].states()) for name in ("zk1", "zk3")] == [2, 2]


def rebuild_a_venv(machines, operator):
    """A new system Python looks for its packages in a folder of another name."""
    machines["zk3"].run("sudo systemctl stop znoded; cd /opt/znoded/lib; sudo mv python3.* python3.0")
    assert machines["zk3"].attempt("znoded --help 2>/dev/null")[0] != 0
    with operator.step("a broken venv", starts="zk3"):
        operator.type(operator.roll_out)


def rehearse(machines, operator):
    restore, clean_up = (each.replace("spare.", "zk4.") for each in blocks(BACKUPS, "Rehearse a restore"))
    operator.run(*blocks(BACKUPS, "Take a backup"))
    with operator.expecting(starts="zk4"):
        assert "colour" in operator.run(restore)
    operator.run("znoded set /colour red --profile ~/rehearsal/admin.toml")
    with operator.expecting(stops="zk4"):
        operator.run(clean_up)
    assert not list(machines["zk4"].root.glob("var/*/znoded/*"))


def rename(machines, operator):
    rounds = blocks(CHANGES, "Rename the hosts", "diff")
    for diff, host in zip(rounds, ("zk1.example", "zk1.dc1.example"), strict=True):
        with operator.step(f"clients at {host}", restarts="zk1"):
            operator.edit(diff)
            operator.type(operator.roll_out)
        operator.run(f"znoded get /colour --hosts {host}:2281")
    assert "zk1.dc1.example:2888" in operator.run("znoded members --json")


def move_the_port(machines, operator):
    for diff, port in zip(blocks(CHANGES, "Move the client port", "diff"), (2281, 2181), strict=True):
        with operator.step(f"clients at port {port}", restarts=MEMBERS):
            operator.edit(diff)
            operator.type(operator.roll_out)
        operator.run(f"znoded get /colour --hosts zk2.example:{port}")


def rename_and_demote(machines, operator):
    """Two voters could not move, so the rename comes first."""
    operator.run("""sed -i 's/"zk2.example"/"zk2.dc1.example"/; /^3 = /s/}/, role = "learner"}/' cluster.toml""")
    with operator.expecting(restarts="zk2"):
        operator.run(operator.roll_out)
    members = json.loads(operator.run("znoded members --json"))["members"]
    assert [each["phase"] for each in members] == ["voter", "voter", "learner"]
    assert members[1]["peer"] == "zk2.dc1.example:2888"
    operator.run(f"""sed -i 's/, role = "learner"//' cluster.toml; {operator.roll_out}""")


def test_a_sole_member_is_renamed_while_another_joins(machines, operator):
    operator.machine.run("znoded init prod --hosts zk1.example --proxies proxy1.example --program ~/znoded")
    operator.run(f"{operator.roll_out}znoded create /colour blue")
    operator.run("""sed -i 's/^1 = .*zk1.*/1 = {host="zk1.dc1.example"}\\n2 = {host="zk2.example"}/' cluster.toml""")
    with operator.expecting(starts="zk2", restarts="zk1"):
        operator.run(operator.roll_out)
    assert operator.voters() == "zk1 zk2"
    assert "blue" in operator.run("znoded get /colour --hosts zk2.example:2281")
    operator.check_second_run()
    delete_a_machine_without_python(machines, operator)


def delete_a_machine_without_python(machines, operator):
    machines["proxy1"].rebuild()
    shutil.copytree(operator.directory / "proxy-1", machines["proxy1"].home / "proxy-1")
    machines["proxy1"].run("sudo mount --bind /bin/false /usr/bin/python3; sudo sh proxy-1/install.sh --remove")
    assert "has not answered" in operator.run(f"sed -i '/^1 = .*proxy1/d' cluster.toml; {operator.roll_out}")
    operator.check_second_run()
