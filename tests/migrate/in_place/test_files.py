"""What `znoded migrate run` makes of a zoo.cfg, and what it does to ZooKeeper's files."""

from __future__ import annotations

import os
import socket
from dataclasses import replace

import javaproperties
import pytest

from tests.support.ports import free_ports
from znoded.config import ConfigError, load_toml, load_zoo_cfg
from znoded.config.old_ensemble import read_ensemble
from znoded.config.zookeeper_data import FENCE
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.data_dir import ZooKeeperDirectory
from znoded.migrate.in_place.old_files import OldFiles
from znoded.migrate.in_place.plan import (
    check_unedited,
    host_of,
    make_plan,
    member_numbers,
    with_private_port,
    without_client_ports,
)
from znoded.migrate.in_place.ports import candidates, port_count
from znoded.migrate.in_place.work_dir import WorkDir

LINES = "".join(f"server.{number}=127.0.0.1:288{number}:388{number}\n" for number in (1, 2, 3))


@pytest.fixture(scope="module")
def first_port():
    return free_ports(port_count(3))[0]


@pytest.fixture
def plan_of(tmp_path, first_port):
    def plan_of(text, server=1):
        data_dir = tmp_path / str(server)
        (data_dir / "version-2").mkdir(parents=True, exist_ok=True)
        (data_dir / "myid").write_text(str(server))
        (data_dir / "zoo.cfg").write_text(f"dataDir={data_dir}\n{text}")
        return make_plan(str(data_dir / "zoo.cfg"), first_port, None, None, None)

    return plan_of


@pytest.fixture
def work_dir(tmp_path):
    (tmp_path / "1" / "znoded").mkdir(parents=True)
    return WorkDir(tmp_path / "1" / "znoded")


@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("end", ["last=1", "last=1\n", "last=1\\", "last=1\\\n", "last=1\n# comment"])
def test_the_edit_changes_only_the_client_ports(newline, end):
    text = (
        "# caf\xe9 clientPort=1\n  clientPort : 21\\\n  81\nclientPortAddress 10.0.0.1\nsecureClientPort=2281\n"
        "clientPortListenBacklog=9\nserver.1=a:1:2:participant;0.0.0.0:2181\nserver.11=b:1:2;2181\n"
    )
    before = (text + end).replace("\n", newline).encode("latin-1")
    after = with_private_port(without_client_ports(before, 1), 7803)
    assert javaproperties.loads(after) == {
        "clientPort": "7803",
        "clientPortAddress": "127.0.0.1",
        "clientPortListenBacklog": "9",
        "server.1": "a:1:2:participant",
        "server.11": "b:1:2;2181",
        "last": "1",
    }
    assert after.startswith(b"# caf\xe9 clientPort=1" + newline.encode())
    assert not {*b"\r\n"} & {*after.replace(newline.encode(), b"")}


def test_members_get_no_number_of_a_server():
    assert member_numbers([102, 1, 101]) == {1: 103, 101: 104, 102: 105}


def test_servers_on_one_machine_share_no_port_and_avoid_one_in_use(plan_of, first_port):
    choices = [candidates(first_port, [1, 2, 3], server) for server in (1, 2, 3)]
    assert len({port for each in choices for ports in each for port in ports}) == port_count(3)
    assert plan_of(f"clientPort=2181\n{LINES}").ports == choices[0][0]
    with socket.create_server(("127.0.0.1", choices[0][0].admin)):
        assert plan_of(f"clientPort=2181\n{LINES}").ports == choices[0][1]


def test_the_members_user_can_pass_the_parent_directories_under_any_umask(plan_of, work_dir, tmp_path):
    plan = plan_of(f"clientPort=2181\n{LINES}")
    plan.table["data_dir"] = str(tmp_path / "new" / "data")
    work_dir.write_plan(plan)
    lines = {str(each): f"zk{each}:2888:3888" for each in (1, 2, 3)}
    before = os.umask(0o077)
    try:
        work_dir.write_member(plan, {each: replace(plan.offer, server=each, lines=lines) for each in (1, 2, 3)})
    finally:
        os.umask(before)
    assert (tmp_path / "new").stat().st_mode & 0o777 == 0o755


def test_the_member_learns_its_own_host_and_every_client_address_from_the_others(plan_of, work_dir):
    plan = plan_of(f"clientPort=2181\nmaxClientCnxns=7\n{LINES}")
    offers = {}
    for server in (1, 2, 3):
        lines = {str(each): f"{'0.0.0.0' if each == server else f'zk{each}'}:2888:3888" for each in (1, 2, 3)}
        offers[server] = replace(plan.offer, server=server, lines=lines, plain=("", 2180 + server))
    work_dir.write_plan(plan)
    work_dir.write_member(plan, offers)
    assert (work_dir.read_plan(), work_dir.read_offers()) == (plan, offers)
    config = load_toml(plan.config_path)
    assert (config.member, config.limits.connections_per_address, config.migrate.in_place) == (101, 7, True)
    assert [each.peer.partition(":")[0] for each in config.cluster.members.values()] == ["zk1", "zk2", "zk3"]
    servers = read_ensemble(config.migrate.zoo_cfg).servers
    assert [server.clients for server in servers] == [("zk1:2181",), ("zk2:2182",), ("zk3:2183",)]


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("clientPort=2181\n", "a standalone ZooKeeper"),
        (LINES, "no fixed client port"),
        (f"clientPort=0\n{LINES}", "no"),
    ],
)
def test_an_ensemble_that_cannot_be_taken_over_is_refused(plan_of, text, problem):
    with pytest.raises(MigrationError, match=problem):
        plan_of(text)


def test_a_dynamic_file_behind_a_link_comes_back_as_it_was(plan_of, work_dir, tmp_path):
    real, link = tmp_path / "real", tmp_path / "zoo.cfg.dynamic"
    real.write_text(LINES.replace("\n", ";2181\n", 1))
    real.chmod(0o640)
    link.symlink_to(real)
    files = OldFiles(plan_of(f"dynamicConfigFile={link}"), work_dir)
    before = real.read_bytes(), real.stat().st_ino, real.stat().st_mode
    files.edit()
    assert javaproperties.loads(link.read_text()) == javaproperties.loads(LINES)
    real.write_text("somebody's change")
    files.restore()
    assert (real.read_bytes(), real.stat().st_ino, real.stat().st_mode, link.is_symlink()) == (*before, True)
    assert (work_dir.path / "saved" / "zoo.cfg.dynamic.replaced").read_text() == "somebody's change"


def test_a_file_that_changed_since_the_plan_is_not_edited(plan_of, work_dir, tmp_path):
    files = OldFiles(plan_of(f"clientPort=2181\n{LINES}"), work_dir)
    (tmp_path / "1" / "zoo.cfg").write_text("new")
    with pytest.raises(MigrationError, match="has changed since"):
        files.edit()
    assert (tmp_path / "1" / "zoo.cfg").read_text() == "new"


def test_an_export_replaces_the_data_and_deletes_nothing(plan_of, work_dir, tmp_path):
    log_folder = tmp_path / "log" / "version-2"
    log_folder.mkdir(parents=True)
    files = OldFiles(plan_of(f"clientPort=2181\ndataLogDir={log_folder.parent}\n{LINES}"), work_dir)
    (log_folder / "log.1").write_text("txns")
    (tmp_path / "1" / "version-2" / "snapshot.9").write_text("old")
    assert (files.first_zxid, files.last_zxid) == (9, 9)
    files.import_export(0x4200000001, [b"new ", b"tree"])
    assert ([path.read_text() for path in files.data_files], files.first_zxid) == (["new tree"], 0x4200000001)
    assert {path.read_text() for path in tmp_path.glob("*/version-2.before-znoded-*/*")} == {"txns", "old"}
    (tmp_path / "1" / "version-2" / "snapshot.4300000000").touch()
    assert files.last_zxid == 0x4200000001
    (log_folder / "log.4300000001").touch()
    assert (files.first_zxid, files.last_zxid) == (0x4200000001, 0x4300000001)


def test_the_files_are_judged_by_what_they_contain(plan_of, work_dir, tmp_path):
    files, zoo_cfg = OldFiles(plan_of(f"clientPort=2181\n{LINES}"), work_dir), tmp_path / "1" / "zoo.cfg"
    original = zoo_cfg.read_text()
    for text in (original, f"# rendered anew\n{original}"):
        files.edit()
        assert (files.is_edited, files.is_original) == (True, False)
        zoo_cfg.write_text(text)
        assert (files.is_edited, files.is_original) == (False, False)
    files.edit()
    assert (work_dir.path / "saved" / "zoo.cfg.replaced").read_text() == text
    files.restore()
    assert (files.is_edited, files.is_original, zoo_cfg.read_text()) == (False, True, original)


@pytest.mark.parametrize("left", ["data/version-2", "log/version-2", "myid.before-znoded"])
def test_any_trace_of_the_fence_stops_a_start_from_zoo_cfg_until_zookeeper_is_enabled(
    plan_of, work_dir, tmp_path, left
):
    (tmp_path / "log").mkdir()
    plan = plan_of(f"clientPort=2181\ndataLogDir={tmp_path}/log\n{LINES}")
    files, myid = OldFiles(plan, work_dir), tmp_path / "1" / "myid"
    files.fence()
    files.disable()
    assert (files.is_disabled, files.is_enabled, files.data_files) == (True, False, [])
    traces = {
        "data/version-2": tmp_path / "1" / "version-2" / FENCE,
        "log/version-2": tmp_path / "log" / "version-2" / FENCE,
        "myid.before-znoded": myid.with_name("myid.before-znoded"),
    }
    for name in traces.keys() - {left}:
        traces[name].unlink()
    myid.write_text("1")
    assert (files.is_disabled, files.is_enabled) == (False, False)
    for overrides in ({}, {"data_dir": str(tmp_path / "new")}):
        with pytest.raises(ConfigError, match="would be empty or outdated"):
            load_zoo_cfg(plan.zoo_cfg, overrides)
    with pytest.raises(MigrationError, match="would be empty or outdated"):
        ZooKeeperDirectory(*plan.directories).load()
    myid.unlink()
    files.enable()
    assert (files.is_enabled, load_zoo_cfg(plan.zoo_cfg)[0].member) == (True, 1)


def test_a_server_is_dialled_by_the_name_that_the_others_have_for_it(plan_of):
    offer, offers = plan_of(f"clientPort=2181\n{LINES}").offer, {}
    for server in (1, 2, 3):
        lines = {str(each): f"{'localhost' if each == server else f'zk{each}'}:2888:3888" for each in (1, 2, 3)}
        offers[server] = replace(offer, server=server, lines=lines)
    assert [host_of(server, offers) for server in offers] == ["zk1", "zk2", "zk3"]
    assert host_of(1, {1: offers[1]}) == "localhost"


def test_an_edit_of_the_dynamic_file_alone_is_recognised(plan_of, work_dir, tmp_path):
    (tmp_path / "dynamic").write_text(LINES.replace("\n", ";2181\n", 1))
    plan = plan_of(f"dynamicConfigFile={tmp_path}/dynamic")
    check_unedited(plan.zoo_cfg)
    OldFiles(plan, work_dir).edit()
    with pytest.raises(MigrationError, match="dynamic was edited by"):
        check_unedited(plan.zoo_cfg)
