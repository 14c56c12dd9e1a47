"""A cluster of the last release goes through docs/operate/changes.md, while Kazoo and Curator hold locks and write."""

import json
import tomllib

import pytest

from tests.contract.upgrade.conftest import COMMITS, LAST, check_out, python_of
from tests.support.waiting import wait_until
from tests.systems.ansible.applications import Applications
from tests.systems.ansible.manual import CHANGES, blocks, installation

pytestmark = pytest.mark.tier("rollout")


THREE, FIVE, REPLACED = "zk1 zk2 zk3", "zk1 zk2 zk3 zk4 zk5", "zk1 zk2 zk6"
LAST_SERVERS = f"{REPLACED} proxy1"
SETTING = "sed -i 's/^\\[settings\\]$/&\\nbackup.keep = 48/' cluster.toml\n"


def test_each_change_is_one_edit_and_one_roll_out(machines, operator):
    install_the_release(operator)
    applications = Applications(machines["applications"], operator)
    for change in upgrade, add_an_operator, change_a_setting, add_a_proxy, grow, shrink, replace, rebuild_one:
        change(machines, operator)
        applications.check()
    for change in renew, revoke, replace_the_ca:
        change(operator, applications)
    restore(machines, operator, applications)


def install_the_release(operator):
    """Follow the page of the last release with its own program, and add a setting before the first roll-out."""
    checkout = operator.machine.root / "tmp/release"
    checkout.mkdir()
    check_out(COMMITS[LAST], checkout)
    commands = installation(checkout / "docs/operate/cluster.md").replace("~/znoded", "/tmp/release")
    script = [
        f"PATH={python_of(LAST).parent}:$PATH\n",
        commands.replace("cd ~/prod\n", f"cd ~/prod\n{SETTING}"),
        "znoded certs . --clients kazoo,curator --pkcs12",
    ]
    with operator.expecting(starts=THREE):
        operator.machine.run("".join(script))


def installed(machine):
    return tomllib.loads((machine.root / "etc/znoded/znoded.toml").read_text())


def upgrade(machines, operator):
    with operator.step(f"upgrade from {LAST}", restarts=THREE):
        operator.type(*blocks(CHANGES, "Upgrade"))
        operator.type(operator.roll_out)
    operator.run("znoded backup --verify before-upgrade.backup")
    checksum = "find znoded -name '*.py' | LC_ALL=C sort | xargs cat | sha256sum"
    source = operator.run(f"cd ~/znoded; {checksum}")
    for name in THREE.split():
        assert machines[name].run(f"cd /opt/znoded/lib/*/site-packages; {checksum}") == source
        assert installed(machines[name])["backup"]["keep"] == 48
        assert machines[name].run("sudo znoded status").startswith("healthy")


def add_an_operator(machines, operator):
    with operator.step("a second operator", restarts=THREE):
        operator.edit(*blocks(CHANGES, "Add an operator or an application", "diff"))
        operator.type(operator.roll_out)
    operator.run("mkdir ~/oncall; cp oncall.toml oncall.crt oncall.key ca.crt ~/oncall")
    for name in THREE.split():
        assert "superuser" in operator.run(f"znoded whoami --profile ~/oncall/oncall.toml --hosts {name}.example:2281")


def change_a_setting(machines, operator):
    with operator.step("a setting for all", restarts=THREE):
        operator.edit(*blocks(CHANGES, "Change a setting", "diff"))
        operator.type(operator.roll_out)
    assert {installed(machines[name])["history"]["retention_ms"] for name in THREE.split()} == {"2h"}


def add_a_proxy(machines, operator):
    with operator.step("a proxy", starts="proxy1"):
        operator.edit(*blocks(CHANGES, "Add a proxy", "diff"))
        operator.type(operator.roll_out)
    operator.run("znoded create /by-proxy --hosts proxy1.example:2281; znoded stat /by-proxy")
    assert len(json.loads(operator.run("znoded status --json"))["proxies"]) == 1


def grow(machines, operator):
    operator.run("cp -a . ~/three")
    with operator.step("three to five", starts="zk4 zk5"):
        operator.edit(blocks(CHANGES, "Add or remove members", "diff")[0])
        operator.type(operator.roll_out)
    assert operator.voters() == FIVE
    assert installed(machines["zk5"])["backup"]["keep"] == 48
    operator.run("grep zk5.example admin.toml; grep -r zk5.example prometheus")
    try_a_stale_copy(machines, operator, "~/three", FIVE)


def shrink(machines, operator):
    operator.run("cp -a . ~/five")
    with operator.step("five to three", stops="zk4 zk5"):
        operator.edit(blocks(CHANGES, "Add or remove members", "diff")[1])
        operator.type(operator.roll_out)
    assert operator.voters() == THREE
    machines["zk5"].run("! systemctl is-enabled znoded")
    try_a_stale_copy(machines, operator, "~/five", THREE)


def try_a_stale_copy(machines, operator, copy, voters):
    """Check that neither its playbook nor its bundle changes the members, also once that server restarts and leads."""
    with operator.expecting():
        operator.is_refused(f"cd {copy}; {operator.roll_out}", "older|newer")
        operator.run(f"tar -c -C {copy} member-1 | ssh zk1.example tar -x")
        for option in "", "--update", "--replace":
            machines["zk1"].attempt(f"sudo sh member-1/install.sh {option}")
    assert len(installed(machines["zk1"])["cluster"]["members"]) == len(voters.split())
    machines["zk1"].run("rm -r member-1; sudo systemctl restart znoded")
    for command in "znoded status", "znoded transfer-leader 1", "znoded status":
        eventually(operator.run, command)
    assert operator.voters() == voters


def eventually(check, *arguments):
    """Repeat a check until it passes."""
    wait_until(lambda: [check(*arguments)], lambda: check(*arguments), ignoring=AssertionError, min_pause_s=0.5)


def replace(machines, operator):
    machines["zk3"].kill()
    with operator.step("a dead machine replaced", starts="zk6"):
        operator.edit(*blocks(CHANGES, "Replace a machine", "diff"))
        operator.type(operator.roll_out)
    assert operator.voters() == REPLACED


def rebuild_one(machines, operator):
    machines["zk6"].rebuild()
    with operator.step("a machine rebuilt", starts="zk6"):
        operator.type(operator.roll_out)
    assert operator.voters() == REPLACED


def check_served_certificates(operator):
    """Check that each server shows the certificate of its bundle."""
    for name in LAST_SERVERS.split():
        bundle = name.replace("zk", "member-").replace("proxy", "proxy-")
        connect = f"openssl s_client -connect {name}.example:2281 -cert admin.crt -key admin.key"
        operator.run(f"cmp <({connect} | openssl x509) <(openssl x509 -in {bundle}/{bundle}.crt)")


def check_only_the_new_key_works(operator, old_directory):
    for name in LAST_SERVERS.split():
        read = f"znoded ls / --hosts {name}.example:2281 --tls-cert app.crt --tls-key app.key"
        operator.run(read)
        operator.is_refused(f"cd {old_directory}; {read} --timeout 3", "certificate")


def renew(operator, applications):
    certificates = [operator.directory / name for name in ("member-1/member-1.crt", "kazoo.crt", "curator.p12")]
    before = {path.read_bytes() for path in certificates}
    with operator.step("renewal"):
        operator.type(*blocks(CHANGES, "Renew the certificates"))
        operator.type(operator.roll_out)
    assert before.isdisjoint(path.read_bytes() for path in certificates)
    check_served_certificates(operator)
    applications.take_new_files()


def revoke(operator, applications):
    operator.run("cp -a . ~/revoked")
    with operator.step("a revoked key"):
        operator.type(*blocks(CHANGES, "Revoke a key"))
        operator.type(operator.roll_out)
    check_only_the_new_key_works(operator, "~/revoked")
    applications.reconnect()


def replace_the_ca(operator, applications):
    operator.run("cp -a . ~/old-ca")
    (rounds,) = blocks(CHANGES, "Replace the CA")
    for number, command in zip((1, 2, 3), rounds.splitlines(), strict=True):
        with operator.step(f"a new CA, round {number}"):
            operator.type(command)
            operator.type(operator.roll_out)
        check_served_certificates(operator)
        check_only_the_new_key_works(operator, "~/revoked")
        applications.reconnect()
        applications.take_new_files()
    check_only_the_new_key_works(operator, "~/old-ca")


def next_token(operator):
    return int(operator.run("znoded lock /tokens -- printenv ZNODED_TOKEN"))


def restore(machines, operator, applications):
    saved = applications.acknowledged()
    operator.run("znoded backup last.backup")
    applications.check()
    machines["applications"].kill()
    last_token = next_token(operator)
    for name in LAST_SERVERS.split():
        machines[name].rebuild()
    with operator.expecting():
        operator.is_refused(operator.roll_out, "restore=")
    with operator.step("all machines restored", starts=LAST_SERVERS):
        operator.type(*blocks(CHANGES, "Rebuild all machines"))
    assert operator.voters() == REPLACED
    assert next_token(operator) > last_token
    applications.check_stored(saved)
    check_only_the_new_key_works(operator, "~/revoked")
