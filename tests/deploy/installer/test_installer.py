"""What install.sh refuses and restarts. No server runs; tests/systems/ansible has real ones."""

import shutil
from pathlib import Path

import pytest

from tests.deploy.init.directory import add, edit, run, update
from tests.support.bundles import Operator

pytestmark = pytest.mark.tier("servers")


ETC, DATA = "../machines/m/etc/znoded", "../machines/m/var/lib/znoded/data"
SYSTEMCTL = """#!/bin/sh
case $1 in
    is-active) test -e "$MACHINE/up" ;;
    start) touch "$MACHINE/up"; echo STARTED ;;
    stop) rm -f "$MACHINE/up" ;;
esac
"""


@pytest.fixture
def operator(tmp_path, monkeypatch):
    run(f"init {tmp_path}/c --hosts 127.0.81.1,127.0.81.2,127.0.81.3")
    monkeypatch.chdir(tmp_path / "c")
    with Operator(tmp_path) as operator:
        (tmp_path / "bin/systemctl").write_text(SYSTEMCTL)
        add("settings", f'client.tls.listen = [":{operator.ports[2281]}"]\nadmin.listen = ":{operator.ports[8080]}"')
        for host in "127.0.81.1", "127.0.81.2", "127.0.81.3":
            edit("cluster.toml", f'"{host}"', f'"{host}", peer = "{host}:{operator.ports[2888]}"')
        assert update() == 0
        assert "STARTED" in install(operator)
        operator.run(f"mkdir -p {DATA} && echo cell 1234 > {DATA}/meta", "c")
        yield operator


def install(operator, options="", directory="c", fails=False):
    command = f"tar -c member-1 | ssh m 'rm -rf member-1; tar -x && sudo sh member-1/install.sh {options}'"
    return operator.run("! " * fails + command, directory)


def test_only_a_setting_restarts_a_server(operator):
    assert "changes: none" in install(operator, "--update --dry-run")
    add("members", '4 = {host = "127.0.81.4"}')
    assert run("certs . --renew") == update() == 0
    assert "STARTED" not in install(operator, "--update")
    add("settings", "tick_ms = 1000")
    assert update() == 0
    assert "STARTED" not in install(operator, "--replace")
    assert "STARTED" in install(operator, "--update")
    assert "changes: none" in install(operator, "--update --dry-run")


def test_an_older_bundle_and_one_of_a_stale_directory_are_refused(operator, monkeypatch):
    shutil.copytree(".", "../old")
    add("members", '4 = {host = "127.0.81.4"}')
    assert update() == 0
    install(operator, "--update")
    assert "older than the installed" in install(operator, "--replace", "old", fails=True)
    monkeypatch.chdir("../old")
    for setting in "tick_ms = 1000", "backup.keep = 3":
        add("settings", setting)
        assert update() == 0
    assert "stale copy" in install(operator, "--update", "old", fails=True)
    install(operator, "--update --force", "old")
    assert "changes: none" in install(operator, "--update --dry-run", "old")


def test_members_may_be_edited_in_a_bundle_and_its_earlier_copy_does_not_undo_that(operator):
    shutil.copytree(".", "../old")
    edit("member-1/znoded.toml", "[cluster.members]", '[cluster.members]\n4 = {peer = "127.0.81.4:2888"}')
    install(operator, "--replace")
    assert "would change the members" in install(operator, "--replace", "old", fails=True)
    assert "stays" in install(operator, "", "old")
    edit("member-1/znoded.toml", "[cluster.members]", '[cluster.members]\n5 = {peer = "127.0.81.5:2888"}')
    install(operator, "--replace")
    install(operator, "--replace --force", "old")
    assert "would change the members" in install(operator, "--replace", fails=True)


def test_an_edit_on_the_machine_is_not_lost(operator):
    edit(f"{ETC}/znoded.toml", "[backup]", "[backup]\nkeep = 3")
    assert "+ backup.keep = 3" in install(operator, "--update", fails=True)
    add("settings", "backup.keep = 3\ntick_ms = 1000")
    assert update() == 0
    install(operator, "--update")
    edit(f"{ETC}/znoded.toml", "keep = 3", "")
    assert "- backup.keep = 3" in install(operator, "--update", fails=True)
    operator.run(f"cat metrics-ca.crt >> {ETC}/ca.crt", "c")
    assert "ca.crt was edited" in install(operator, fails=True)


def test_no_step_of_a_new_ca_may_be_left_out(operator):
    assert run("certs . --new-ca trust") == update() == 0
    shutil.copytree(".", "../trust")
    assert run("certs . --new-ca sign") == update() == 0
    assert "missed a step" in install(operator, "--update", fails=True)
    assert "STARTED" not in install(operator, "--update", "trust") + install(operator, "--update")


@pytest.mark.parametrize("sign", ["deployed", "../machines/m/var/backups/znoded/last.backup"])
def test_a_rebuilt_machine_does_not_start_empty_unasked(operator, sign):
    assert "has data" in install(operator, "--restore member-1/ca.crt", fails=True)
    operator.run(f"rm -r ../machines/m; install -D /dev/null {sign}", "c")
    assert update() == 0
    assert "--restore BACKUP" in install(operator, fails=True)
    assert "STARTED" not in install(operator, "--restore member-1/ca.crt", fails=True)
    assert "STARTED" in install(operator, "--bootstrap")


def test_a_member_that_lost_its_data_gets_no_second_first_start(operator):
    operator.run(f"test -e {ETC}/installed/deployed -a -e {DATA}/first-start; rm -r {DATA} ../machines/m/up", "c")
    assert "--restore BACKUP" in install(operator, fails=True)
    assert "STARTED" in install(operator, "--bootstrap")
    assert operator.run(f"ls {DATA}", "c") == "bootstrap\n"


def test_the_bundle_of_another_cluster_neither_installs_nor_removes(operator):
    Path("member-1/deployed").write_text('{"cluster_id": "5678", "peers": ["spare:2888"]}')
    for options in "--update --force", "--remove":
        assert "another cluster (1234)" in install(operator, options, fails=True)
    edit("member-1/deployed", "5678", "1234")
    assert "stopped and disabled" in install(operator, "--remove")
