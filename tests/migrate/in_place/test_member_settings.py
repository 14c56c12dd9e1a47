"""What a zoo.cfg and the options of `znoded migrate run` make of the member, and which of them are refused."""

from __future__ import annotations

import os
import pwd
import shlex
from dataclasses import replace
from pathlib import Path

import javaproperties
import pytest

from tests.migrate.in_place.host import LINES, OPTIONS, lacking
from tests.support.pki import Pki
from znoded.config import load_toml
from znoded.config.zoo_cfg import Jvm
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place import start
from znoded.migrate.in_place.paths_at_risk import path_warnings
from znoded.migrate.in_place.plan import ensemble_files
from znoded.migrate.in_place.steps import Listens
from znoded.migrate.in_place.work_dir import Mark


def refusal(host, **choices):
    with pytest.raises(MigrationError) as raised:
        host.new_plan(**choices)
    return str(raised.value)


def test_each_option_reaches_the_plan_and_cannot_change_later(host, monkeypatch):
    monkeypatch.chdir(home := host.home)
    monkeypatch.setattr(pwd, "getpwnam", {"ann": ("", "", 71, 72), "bob": ("", "", 73, 72)}.__getitem__)
    given = {
        "first_port": 2880,
        "config": "m.toml",
        "data_dir": "a b",
        "log_dir": "disk",
        "user": "ann",
        "reads": "serializable",
    }
    plan = host.new_plan(**given)
    assert (plan.ports, plan.owner, plan.reads) == ((2892, 2893, 2894, 2895), (71, 72), "serializable")
    assert shlex.split(plan.admin_options) == ["--admin", "127.0.0.1:2894", "--data-dir", f"{home}/a b"]
    assert not lacking(plan.supervisor_needs, f"--config {home}/m.toml", f'="{home}/a b" {home}/disk/znoded-log')
    host.work_dir.path.mkdir()
    host.work_dir.write_plan(plan)
    assert host.new_plan(**given) == host.new_plan() == plan
    for name, value, named in [
        ("first_port", 7800, ["--first-port 2880"]),
        ("config", "other", [f"--config {home}/m.toml"]),
        ("data_dir", "other", [f"--data-dir {home}/a b"]),
        ("log_dir", "other", [f"--log-dir {home}/disk"]),
        ("user", "bob", ["--user", "71"]),
        ("reads", "linearizable", ["--reads serializable", '"linearizable"', plan.config_path]),
    ]:
        assert not lacking(refusal(host, **given | {name: value}), *named)


def test_a_plan_needs_paths_that_it_can_write_and_that_hold_nothing(host, monkeypatch):
    home = host.home
    (home / "disk/znoded-log/segment").mkdir(parents=True)
    (home / "empty").mkdir()
    assert host.new_plan(data_dir=f"{home}/empty", first_port=65536 - 48).data_dir == f"{home}/empty"
    for choices, *named in [
        ({"first_port": 65536 - 47}, "48"),
        ({"data_dir": f"{home}/myid"}, f"{home}/myid", "--data-dir"),
        ({"log_dir": f"{home}/disk"}, f"{home}/disk/znoded-log", "--log-dir"),
        ({"config": f"{home}/myid"}, f"{home}/myid", "--config"),
        ({"config": f"{home}/myid/a/b"}, f"{home}/myid/a ", f"{home}/myid "),
    ]:
        assert not lacking(refusal(host, **choices), *named)
    for locked in (host.zoo_cfg, home, home / "empty"):
        monkeypatch.setattr(os, "access", lambda path, mode, locked=locked: (Path(path), mode) != (locked, os.W_OK))
        assert f"{locked} " in refusal(host, data_dir=f"{home}/empty/new", config=f"{home}/disk/m.toml")
    host.configure(LINES)
    assert not lacking(refusal(host), host.zoo_cfg, "server.3")
    host.zoo_cfg.write_text(LINES)
    assert not lacking(refusal(host), host.zoo_cfg, "dataDir")


def test_members_have_the_roles_and_the_client_addresses_of_their_servers(host):
    lines = "server.3=0.0.0.0:2883:3883;2183\nserver.5=[::1]:2885:3885;127.0.1.5:2185\n"
    lines += "server.8=127.0.0.8:2888:3888:observer\n"
    (host.home / "dynamic").write_text(lines)
    host.configure(f"dynamicConfigFile={host.home}/dynamic\nznoded.zone.5=east\nznoded.priority.5=7\nforceSync=no\n")
    assert (host.plan.interface, host.plan.voters, host.plan.offer.plain) == ("", 2, ("", 2183))
    assert [javaproperties.loads(each.after).get("clientPort") for each in host.plan.edits] == ["7803", None]
    host.offers[5] = replace(host.offers[5], plain=("127.0.1.5", 2185), secure=("", 2285))
    host.offers[8] = replace(host.offers[8], plain=None, secure=("::1", 2288))
    config = load_toml(host.agreed().plan.config_path)
    assert {n: (each.peer, each.role, each.client or "") for n, each in config.cluster.members.items()} == {
        101: ("127.0.0.1:7801", "voter", "127.0.0.1:2183"),
        102: ("[::1]:7805", "voter", "127.0.1.5:2185"),
        103: ("127.0.0.8:7809", "learner", ""),
    }
    assert (config.cluster.members[102].zone, config.cluster.members[102].priority) == ("east", 7)
    assert (config.migrate.client_addresses, config.cluster.dynamic_file) == (("[::1]:2285", "[::1]:2288"), None)
    assert (config.peer_listen, str(config.admin.listen).count("7802:interface=127.0.0.1")) == ("tcp:7801", 1)

    def described(plan):
        keys = javaproperties.loads(ensemble_files(plan, host.offers)["zoo.cfg"])
        assert "dynamicConfigFile" not in keys
        return [keys[f"server.{n}"] for n in plan.servers]

    plain = [
        "127.0.0.1:2883:3883:participant;127.0.0.1:2183",
        "[::1]:2885:3885:participant;127.0.1.5:2185",
        "127.0.0.8:2888:3888:observer",
    ]
    secure = replace(host.plan, offer=replace(host.plan.offer, secure=("", 2283)))
    assert described(host.plan) == described(replace(secure, keys={"secureClientPort": "2283"})) == plain
    assert described(secure) == [plain[0], f"{plain[1]};[::1]:2285", f"{plain[2]};;[::1]:2288"]


def test_the_plan_notes_what_changes_for_clients_and_takes_the_metrics_port_too(host, monkeypatch):
    topics = "127.0.0.1:7802", "127.0.0.1:7803", "voters"
    host.configure(f"clientPort=2181\nadmin.enableServer=false\nnoSuchKey=1\n{LINES}")
    assert lacking(str(host.new_plan().notes), "noSuchKey", *topics) == list(topics)
    monkeypatch.chdir(host.home)
    Pki(host.home).issue("own")
    prometheus = "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
    stores = "ssl.keyStore.location=own.pem\nssl.trustStore.location=own.pem"
    host.configure(f"secureClientPort=2281\nadmin.serverPort=8081\n{stores}\n{prometheus}\n{LINES.rstrip()}:observer\n")
    plan = host.new_plan()
    assert (lacking(str(plan.notes), *topics), plan.offer.plain, plan.offer.secure) == ([], None, ("", 2281))
    before, after = map(javaproperties.loads, (plan.edits[0].before, plan.edits[0].after))
    assert before.keys() - after.keys() == {"secureClientPort", "metricsProvider.className"}
    assert (plan.keys["ssl.keyStore.location"], "server.3" in plan.keys) == (f"{host.home}/own.pem", False)
    assert not lacking(*start.problems_of(plan), "127.0.0.1:2281", "clientPort")


def test_a_new_plan_needs_a_zookeeper_in_the_quorum(host):
    assert list(start.problems_of(host.plan)) == []
    for host.mode, named in [("standalone", "'standalone'"), ("", "'not serving'")]:
        assert lacking(*start.problems_of(host.plan), named, "127.0.0.1:2181", "clientPort") == ["clientPort"]
    host.zookeeper = Listens.NOWHERE
    assert lacking(*start.problems_of(host.plan), "srvr") == ["srvr"]


def test_flags_are_passed_on_and_must_stay_the_same_until_the_machines_have_agreed(host):
    flags = "-Djute.maxbuffer=5000", "-Dzookeeper.skipACL=yes"
    host.jvm = Jvm("process 7", flags, gap="")
    [setting] = shlex.split((host.agreed().plan.ensemble_dir / "java.env").read_text())
    assert sorted(setting.removeprefix("SERVER_JVMFLAGS=").split()) == list(flags)
    host.jvm = Jvm("process 9", ("-Djute.maxbuffer=6000", flags[1], "-Dzookeeper.log.dir=/x"), gap="")
    assert host.new_plan(log_dir=host.plan.data_dir) == host.plan
    host.work_dir.erase(Mark.AGREED)
    assert lacking(refusal(host), "process 9", "maxbuffer", "skipACL", "log.dir") == ["skipACL", "log.dir"]
    host.jvm = Jvm(gap="unreadable")
    assert "unreadable" in str(list(start.warnings_of(host.new_plan(), host.work_dir)))
    host.work_dir.record(Mark.AGREED)
    assert "unreadable" not in str(list(start.warnings_of(host.plan, host.work_dir)))


def test_the_operator_confirms_each_direction_once(host):
    host.work_dir.path.mkdir()
    for mark, expected in [(Mark.EDITING, [True, False]), (Mark.AGREED, [False, True]), (Mark.UNDO, [False, False])]:
        host.work_dir.record(mark)
        cases = (replace(OPTIONS, is_undo=undo, is_confirmed=yes) for yes in (False, True) for undo in (False, True))
        assert [start.needs_confirmation(each, host.work_dir) for each in cases] == [*expected, False, False]


def test_each_file_at_risk_is_named_with_its_key_or_option(host):
    def warnings(work_dir="/srv/w", cluster=(), table=(), **changes):
        table = {"data_dir": "/srv/d", "cluster": dict(cluster), **dict(table)}
        return list(
            path_warnings(replace(host.plan, table=table, **{"config_path": "/srv/c"} | changes), Path(work_dir))
        )

    path, jaas = "/var/lib/zookeeper/x", "java.security.auth.login.config"
    keys = "certificate", "ca", "client_ca", "password_file", "ca_password_file", "keytab", "krb5_conf", "file"
    for changes, *named in [
        ({"table": {"data_dir": path}}, "--data-dir", "znodes"),
        ({"table": {"log": {"dir": path}}}, "--log-dir", "znodes"),
        ({"config_path": path}, "--config", "start"),
        ({"work_dir": path}, "--undo"),
        ({"cluster": {"secret": "s"}, "keys": {jaas: path}}, "JAAS", "start", "move"),
        ({"cluster": {"secret": "s"}, "keys": {jaas: "/srv/j"}, "flags": ["-Da=b", f"-D{jaas}={path}"]}, "JAAS"),
        *(({"cluster": {"tls": {key: path}}}, f"cluster.tls.{key} ", "not start", "move") for key in keys),
    ]:
        [warning] = warnings(**changes)
        assert not lacking(warning, path, "/var/lib/zookeeper,", "apt purge", *named)
    assert warnings(keys={jaas: path}, table={"auth": {"sasl_users": {"file": path}}}) == []
    (host.home / "link").symlink_to("/srv")
    is_temporary = bool(warnings(host.home))
    assert [f"{host.home}/link," in each for each in warnings(host.home / "link/x")] == [True] * is_temporary


def test_only_zoo_cfg_gets_an_absolute_data_dir_and_a_file_without_a_change_is_left_alone(host, monkeypatch):
    monkeypatch.chdir(host.home)
    Path("logs").mkdir()
    Path("dynamic").write_text(LINES)
    Path("java.env").write_text("JVMFLAGS='-Dzookeeper.skipACL=yes -Djute.maxbuffer=5000'")
    host.zoo_cfg.write_text("dataDir=.\ndataLogDir=logs\nclientPort=2181\ndynamicConfigFile=dynamic\n")
    host.jvm = Jvm("process 7", ("-Djute.maxbuffer=5000",), gap="")
    plan = host.new_plan(data_dir="member", log_dir="member")
    [edit], [note] = plan.edits, [each for each in plan.notes if "process 7" in each]
    assert [line for line in edit.after.splitlines() if line.startswith("dataDir")] == [f"dataDir={host.home}"]
    assert (plan.directories, plan.log_dir, "skipACL" in note) == ([str(host.home), f"{host.home}/logs"], None, True)


def test_settings_that_zookeeper_ignores_do_not_reach_the_member(host):
    host.configure(f"clientPort=2181\nzookeeper.skipACL=yes\njute.maxbuffer=5000\n{LINES}")
    host.jvm = Jvm("process 7", ("-Dzookeeper.jute.maxbuffer=6000",), gap="")
    assert ({"auth", "limits"} & host.plan.table.keys(), host.plan.flags) == (set(), [])
    assert not lacking(str(host.plan.notes), "skipACL", "maxbuffer")
    host.agreed().work_dir.erase(Mark.AGREED)
    assert host.new_plan() == host.plan
