"""The commands and settings of the task pages fit the cluster that `znoded init` makes."""

import re
import sys
from textwrap import dedent

import pytest

from tests.access.gssapi_stand_in import Gssapi
from tests.cli.running import Znoded
from tests.contract.docs.shell_blocks import ShellBlocks
from tests.support.server_process import ROOT
from tests.support.trial_machine import trial_machine

pytestmark = pytest.mark.tier("servers")


THREE = "for n in 1 2 3; do start member-$n; done; soon znoded status"


@pytest.fixture
def machine(tmp_path):
    with trial_machine(tmp_path) as machine:
        machine.run("export ZNODED_PROFILE=$PWD/admin.toml")
        yield machine


def follow(machine, page, words, changes=()):
    places = {"/var/lib/znoded": "member-3", "zk1.example": "127.0.0.1", **dict(changes)}
    return machine.run(f"(set -e -o pipefail\n{ShellBlocks(f'operate/{page}.md').script(words, places)})")


def curl(machine, page, request):
    """Send a request with the TLS options that a reference page gives for its plain examples."""
    options = re.search(r"`(--cacert .*?)`", (ROOT / f"docs/reference/{page}.md").read_text())[1]
    return machine.run(f"curl -fsS {options} {request}")


def test_from_daily_work_to_a_disaster(machine):
    machine.run("znoded init . --hosts 127.0.0.1,127.0.0.2,127.0.0.3 && ln -s $PWD/member-3 etc/znoded")
    machine.run(THREE)
    assert follow(machine, "running", "curl") == "ready\n"
    assert '"item"' in curl(machine, "http-api", "https://127.0.0.1:2380/v1/get?key=/")
    assert '"path"' in curl(machine, "without-init", "-X POST https://127.0.0.1:8080/backup")
    assert "leads" in follow(machine, "upgrades", "znoded members")
    assert follow(machine, "upgrades", "grep") == "format 2\n"
    assert follow(machine, "failover-drill", "drill", {"drill": "drill --observe 2 --timeout 30"}).endswith("passed\n")
    assert " ok " in follow(machine, "failover-drill", "--probe", {"--probe": "--probe --count 1"})
    machine.run("znoded rebalance && znoded sessions && znoded alarms list && znoded alarms clear")
    machine.run("znoded create /app && znoded create /app/orders kept && znoded rm /app/orders")
    follow(machine, "incidents", "znoded top")
    follow(machine, "incidents", "znoded du")
    deletion = re.search(r"(\d+)\t.*x509:CN=admin", follow(machine, "incidents", "znoded history"))
    follow(machine, "incidents", "znoded revert", {"123": f"{int(deletion[1]) - 1} --yes"})

    follow(machine, "backup-and-restore", "znoded backup")
    machine.run("znoded rm /app/orders; stop member-{1,2,3}")
    for number in 1, 2, 3:
        follow(machine, "backup-and-restore", "znoded restore", {"/var/lib/znoded": f"member-{number}"})
    machine.run(THREE)

    machine.run("stop member-{1,2}; soon eval 'sudo znoded status | grep no.quorum' && stop member-3")
    follow(machine, "disaster-recovery", "--give-up")
    machine.run("rm -r member-{1,2}/data; start member-3; soon eval 'znoded status | grep ^healthy'")
    for number in 1, 2:
        follow(machine, "disaster-recovery", "members add", {"1=zk1.example": f"{number}=127.0.0.{number}"})
        machine.run(f"start member-{number}; soon eval 'znoded status | grep ^healthy'")
    machine.run("soon znoded status")  # it exits with 1 until every host of the profile is back
    machine.run("stop member-3; rm -r member-3/data; soon eval 'znoded status | grep degraded'")
    follow(machine, "resizing", "members add")
    machine.run("start member-3; soon znoded status")
    assert machine.run("sudo znoded get /app/orders").strip() == "kept"


def test_a_team_is_onboarded(machine):
    machine.run("znoded init . --hosts 127.0.0.1 --clients ops,app,deploy; start member-1; soon znoded status")
    limits = "billing\t10000\t10485760\t65536\t100000\t5000\t50\trefuse\n"
    assert follow(machine, "tenants", "--max-znodes").endswith(limits)
    assert follow(machine, "tenants", "retries=3").endswith("refused without a role\n")
    assert "x509:CN=deploy" in follow(machine, "tenants", "--prefix")
    without_role = "--tls-cert member-1/member-1.crt --tls-key member-1/member-1.key"
    assert machine.run(f"znoded get /billing/config {without_role}").strip() == "retries=3"
    assert "reads_per_second" not in follow(machine, "tenants", "tenant remove")
    assert machine.run("znoded tenant list --json") == "{}\n"
    assert len(ShellBlocks("operate/tenants.md").not_run) == 4


def test_a_tenant_moves_between_clusters_with_different_cas(machine):
    for number, name in enumerate(("east", "west"), 1):
        machine.run(f"znoded init {name} --hosts 127.0.0.{number}; start {name}/member-1")
        machine.run(f"export ZNODED_PROFILE={name}/admin.toml; soon znoded status")
    machine.run("znoded tenant set billing --profile east/admin.toml")
    follow(machine, "moving-tenants", "--abort")
    assert "moved billing" in follow(machine, "moving-tenants", "tenant move")
    assert "moved to" in follow(machine, "moving-tenants", "tenant list")
    assert "free again" in follow(machine, "moving-tenants", "tenant forget")


@pytest.mark.parametrize("page", ["kerberos", "scheduled-backups", "systemd", "upgrades", "workers"])
def test_the_settings_reach_a_bundle(tmp_path, monkeypatch, page):
    monkeypatch.setitem(sys.modules, "gssapi", Gssapi())
    (block,) = re.findall(r"```toml\n(.*?)```", (ROOT / f"docs/operate/{page}.md").read_text(), re.DOTALL)
    Znoded().ok("init", tmp_path, "--hosts", "zk1.example", "--proxies", "proxy1.example")
    with (tmp_path / "cluster.toml").open("a") as file:
        file.write(dedent(block).removeprefix("[settings]\n"))
    (tmp_path / "member-1/zookeeper.keytab").write_bytes(b"\5\2")
    Znoded().ok("init", tmp_path, "--update")
    bundle = (tmp_path / "member-1/znoded.toml").read_text()
    assert [line for line in re.findall(r"\w+ = .*", block) if line not in bundle] == []
