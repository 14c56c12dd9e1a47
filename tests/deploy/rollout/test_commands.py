"""What `znoded rollout` does in the cluster's directory. tests/systems/ansible runs it under Ansible."""

import base64
import io
import json
import shutil
import tarfile
from pathlib import Path

import click
import pytest

from tests.deploy.init.directory import add, contents, edit, run, update
from znoded.deploy.init.cluster_directory import deleted_servers, read_cluster
from znoded.deploy.rollout import local_steps

pytestmark = pytest.mark.tier("ci")


HERE = Path()


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    path = tmp_path_factory.mktemp("original") / "c"
    run(f"init {path} --hosts a,b")
    return path


@pytest.fixture(autouse=True)
def directory(original, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(original, tmp_path / "c", symlinks=True))


def output(command, capsys):
    capsys.readouterr()
    assert run(f"rollout {command}") == 0
    return json.loads(capsys.readouterr().out)


def test_an_edit_is_packed_without_a_change_to_the_directory(capsys):
    edit("cluster.toml", '2 = {host = "b"}', '3 = {host = "c"}')
    before, begun = contents(HERE), output("begin . . admin.toml", capsys)
    packed = output(f"pack . {begun['version']}", capsys)
    assert [each.get("host") for each in begun["servers"]] == [None, "c", None]
    assert [each["name"] for each in packed["targets"]["servers"] if each["is_deleted"]] == ["member-2"]
    assert (packed["targets"]["is_preview"], len(packed["bundles"]), contents(HERE)) == (True, 3, before)
    assert [each["group"] for each in begun["servers"]] == ["members", "members", "removed"]
    assert (begun["program"], begun["profile"], packed["targets"]["operators"]) == ("", "", ["admin"])
    for server, host, number in zip(packed["targets"]["servers"], "acb", (1, 3, None), strict=True):
        assert (server["hosts"][0], server["line"] and server["line"]["number"]) == (host, number)
        assert f"{host}:2281" in server["addresses"]
    add("settings", "backup.keep = 3")
    assert run(f"rollout pack . {begun['version']}") == 1


def test_a_bundle_is_packed_whole_and_private(capsys):
    pack = f"pack . {output('begin . . admin.toml', capsys)['version']}"
    packed = output(pack, capsys)
    assert not packed["targets"]["is_preview"]
    with tarfile.open(fileobj=io.BytesIO(base64.b64decode(packed["bundles"]["member-2"]))) as archive:
        assert {Path(each.name): archive.extractfile(each).read() for each in archive} == contents(Path("member-2"))
        assert {each.mode for each in archive} == {0o600}


def test_the_inventory_of_another_cluster_is_refused(capsys):
    run("init ../staging --hosts s")
    assert run("rollout begin . ../staging admin.toml") == 1
    assert output("begin . .. oncall.toml", capsys)["profile"] == "oncall.toml"


def test_an_inventory_that_cannot_be_parsed_is_refused_until_it_is_replaced(capsys):
    Path("inventory.yml").write_text("$ANSIBLE_VAULT;1.1;AES256\n6162\n")
    assert run("rollout begin . . admin.toml") == 1
    assert "inventory.yml: it is encrypted" in capsys.readouterr().err
    Path("inventory.yml").unlink()
    assert update() == 0
    assert [each.get("host") for each in output("begin . . admin.toml", capsys)["servers"]] == [None, None]


def test_an_edited_inventory_counts_until_the_host_changes(capsys):
    edit("inventory.yml", '"ansible_host": "a"', '"ansible_host": "10.0.0.1"')
    edit("inventory.yml", '"ansible_host": "b"', '"ansible_host": "10.0.0.2"')
    edit("inventory.yml", "admin.toml", "oncall.toml")
    edit("cluster.toml", '"b"', '"spare"')
    for _ in "before the update", "after it":
        begun = output("begin . . oncall.toml", capsys)
        assert ([each.get("host") for each in begun["servers"]], begun["profile"]) == ([None, "spare"], "oncall.toml")
        assert update() == 0


@pytest.mark.parametrize(
    ("entry", "is_current"),
    [
        ("{ansible_host: b}  # moves to spare", False),
        ("{ansible_host: b}\n    # member-2: {ansible_host: spare}", False),
        ("{ansible_host: b, rack: spare, old_address: spare}", False),
        ("{ansible_host: spare-1}", False),
        ("{ansible_host: spare}  # was b", True),
        ("\n      ansible_host: 10.0.0.2  # the bastion\n      address: 'spare:2281'", True),
    ],
)
def test_only_the_generated_variables_say_which_host_an_entry_is_for(entry, is_current, capsys):
    Path("inventory.yml").write_text(f"members:\n  hosts:\n    member-2: {entry}\n")
    edit("cluster.toml", '"b"', '"spare"')
    assert output("begin . . admin.toml", capsys)["servers"][1].get("host") == (None if is_current else "spare")


def test_a_generated_entry_is_stale_although_its_peer_has_the_new_host(capsys):
    edit("cluster.toml", '"b"', '"b+10.0.0.2", peer = "10.0.0.2:2888"')
    assert update() == 0
    edit("cluster.toml", "b+", "")
    assert output("begin . . admin.toml", capsys)["servers"][1]["host"] == "10.0.0.2"


@pytest.mark.parametrize("inventory", ["generated", "edited", "missing"])
@pytest.mark.parametrize(
    ("group", "line", "host"),
    [
        ("members", '"10.0.0.4"', "10.0.0.4"),
        ("members", '"10.0.0.4+old"', "10.0.0.4"),
        ("proxies", '"10.0.0.4"', "10.0.0.4"),
        ("members", '"old+10.0.0.4", peer = "10.0.0.4:2888"', "old"),
    ],
)
def test_a_deleted_server_is_sought_at_its_last_host(group, line, host, inventory):
    if inventory == "edited":
        edit("inventory.yml", "# Generated", "# Edited")
    add(group, '4 = {host = "old+10.0.0.4"}')
    assert update() == 0
    edit("cluster.toml", '"old+10.0.0.4"', line)
    assert update() == 0
    edit("cluster.toml", f"4 = {{host = {line}}}", "")
    if inventory == "missing":
        Path("inventory.yml").unlink()
        host = "10.0.0.4"
    for _ in "before the update", "after it":
        assert list(deleted_servers(HERE, read_cluster(HERE)).values()) == [host]
        assert update() == 0


def test_a_deleted_server_without_an_address_is_sought_at_the_first_name_in_its_certificate():
    edit("cluster.toml", '2 = {host = "b"}', "")
    for name in "inventory.yml", "member-2/znoded.toml":
        Path(name).unlink()
    assert deleted_servers(HERE, read_cluster(HERE)) == {"member-2": "b"}


def test_members_are_claimed_by_the_installer_in_their_bundle(capsys):
    add("proxies", '1 = {host = "p"}')
    assert update() == 0
    add("members", '3 = {host = "c"}')
    shutil.copytree("member-1", "member-1.old")
    installers = output("begin . . admin.toml", capsys)["installers"]
    assert installers == {name: f"{Path.cwd()}/{name}/install.sh" for name in ("member-1", "member-2")}


def test_a_check_needs_no_key_of_the_ca(capsys):
    Path("ca.key").rename("../ca.key")
    assert len(output("begin . . admin.toml --check", capsys)["servers"]) == 2
    edit("cluster.toml", '"app"', '"app", "billing"')
    edit("cluster.toml", '2 = {host = "b"}', '3 = {host = "c"}')
    begun = output("begin . . admin.toml --check", capsys)
    assert begun["is_before_edit"]
    assert begun["servers"] == [{"name": f"member-{number}", "group": "members"} for number in (1, 2)]
    targets = output(f"pack . {begun['version']} --before-edit", capsys)["targets"]
    assert [each["line"]["peer"] for each in targets["servers"]] == ["a:2888", "b:2888"]
    assert run(f"rollout pack . {begun['version']}") == 1
    Path("../ca.key").rename("ca.key")
    begun = output("begin . . admin.toml --check", capsys)
    assert (len(begun["servers"]), begun["is_before_edit"]) == (3, False)


def test_no_backup_is_overwritten(monkeypatch):
    @click.command()
    @click.argument("file")
    @click.option("--tree")
    def backup(file, tree):
        Path(file).write_text(tree)

    monkeypatch.setattr(local_steps, "backup", backup)
    for tree in "abc":
        local_steps.save_backup(HERE, {"tree": tree})
    assert sorted(path.read_text() for path in HERE.glob("*.backup")) == ["a", "b", "c"]
    assert Path("before-upgrade.backup").read_text() == "c"


def test_a_deleted_server_gets_the_installer_of_this_release(capsys):
    edit("cluster.toml", '2 = {host = "b"}', "")
    assert update() == 0
    Path("member-2/install.sh").write_text("an old script")
    packed = output(f"pack . {output('begin . . admin.toml', capsys)['version']}", capsys)
    with tarfile.open(fileobj=io.BytesIO(base64.b64decode(packed["bundles"]["member-2"]))) as archive:
        assert b"znoded.deploy.installer" in archive.extractfile("member-2/install.sh").read()
