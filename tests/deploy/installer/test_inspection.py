"""The facts that the installer reads from real bundles, and their way through JSON."""

import json
import shutil
from contextlib import nullcontext
from dataclasses import asdict

import pytest

from tests.deploy.init.directory import add, run, update
from znoded.deploy.installer import inspection
from znoded.deploy.installer.changes import check_identity
from znoded.deploy.installer.configuration import ports_of
from znoded.deploy.installer.facts import (
    Data,
    InstallError,
    Machine,
    Member,
    Program,
    member_lists_in,
    members_text,
    parse_members,
)
from znoded.deploy.installer.system import Paths
from znoded.deploy.rollout.decoding import decode
from znoded.zab_raft.storage.directory import Meta, Origin


@pytest.fixture
def paths(tmp_path, monkeypatch):
    run(f"init {tmp_path}/c --hosts 127.0.0.1")
    monkeypatch.chdir(tmp_path / "c")
    monkeypatch.setattr(inspection, "is_running", lambda: False)
    return Paths(*(tmp_path / name for name in Paths._fields))._replace(bundle=tmp_path / "c/member-1")


def facts(paths):
    return inspection.inspect("member-1", paths, Program(), "")


def test_a_report_has_no_secret_and_is_read_back_whole(paths):
    add("settings", 'cluster.secret = "correct horse battery"\nclient.tls.listen = [":2281", "tcp:2181"]')
    assert update() == 0
    shutil.copytree(paths.bundle, paths.etc)
    machine = facts(paths)
    report = json.dumps(asdict(machine))
    assert "horse" not in report
    assert machine.installed.configuration.client_ports == (2281, 2181)
    assert decode(Machine, report) == machine


@pytest.mark.parametrize(
    ("endpoint", "ports"),
    [
        *((each, (2281,)) for each in (":2281", "zk:2281", "[2001:db8::1]:2281", "tcp:2281", "tcp:port=2281")),
        (r"tcp6:2281:interface=2001\:db8\:\:1", (2281,)),
        ("tcp:interface=127.0.0.1:2281", (2281,)),
        ("unix:/run/znoded:1", ()),
        ("2281", ()),
    ],
)
def test_a_listeners_port_is_no_other_number_in_its_address(endpoint, ports):
    assert ports_of(endpoint) == ports_of([endpoint]) == ports


def test_member_lists_are_read_back_and_damaged_lines_are_no_lists():
    members = Member(1, "[2001:db8::1]:2888"), Member(11, "b:2888", "learner", "b:2281")
    assert parse_members(members_text(members)) == members
    assert member_lists_in(["<<<<<<< HEAD", f"7 abcd {members_text(members)}", "======="]) == [members]
    assert parse_members("1=a/voter/b/c") == (Member(1, "a", client="b/c"),)


def test_trust_follows_the_steps_of_a_new_ca(paths):
    steps = [facts(paths).bundle]
    for step in "trust", "sign", "finish":
        assert run(f"certs . --new-ca {step}") == update() == 0
        steps.append(facts(paths).bundle)
    assert [steps[0].trusts(each) for each in steps] == [True, True, False, False]
    assert [each.trusts(steps[0]) for each in steps] == [True, True, True, False]


@pytest.mark.parametrize(
    ("meta", "data"),
    [
        (Meta("ab" * 16, 2, True, 2, "cd" * 16), Data(True, "ab" * 16, 2)),
        (Meta("ab" * 16, 1, True), Data(True, "ab" * 16)),
        (Meta("", 1, False, 0, "cd" * 16), Data(True, "", 1)),
        (Meta("", 1, True, seed=Origin.RESTORE), Data(True, is_seed=True)),
    ],
)
def test_the_servers_own_meta_file_is_understood(paths, meta, data):
    (paths.state / "data").mkdir(parents=True)
    (paths.state / "data/meta").write_bytes(meta.encode())
    assert facts(paths).data == data
    with pytest.raises(InstallError, match="data of member 2") if data.number == 2 else nullcontext():
        check_identity(facts(paths))
