"""The plan has the settings of the running process. A shell with the name java stands in for the JVM."""

from __future__ import annotations

import subprocess
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.migrate.in_place.host import lacking
from tests.support.ports import free_ports
from znoded.command import main
from znoded.config.old_ensemble import read_ensemble
from znoded.config.zoo_cfg import NO_JVM
from znoded.migrate.in_place import old_process, paths_at_risk
from znoded.migrate.in_place.old_files import OldFiles
from znoded.migrate.in_place.old_process import find_jvm
from znoded.migrate.in_place.paths_at_risk import path_warnings
from znoded.migrate.in_place.plan import make_plan, work_dir_of
from znoded.migrate.in_place.ports import port_count
from znoded.migrate.in_place.work_dir import WorkDir

pytestmark = pytest.mark.tier("ci")


MAIN = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
SKIP = "-Dzookeeper.skipACL=yes"


class Machine(ExitStack):
    def __init__(self, home):
        super().__init__()
        self.home, self.zoo_cfg, self.ports = home, str(home / "zoo.cfg"), free_ports(port_count(1) + 1)
        (home / "data").mkdir()
        self.configure(home / "data")

    def configure(self, data_dir):
        line = f"server.1=127.0.0.1:1:2;127.0.0.1:{self.ports[-1]}"
        Path(self.zoo_cfg).write_text(f"dataDir={data_dir}\nstandaloneEnabled=false\n{line}\n")

    def start(self, *flags, file="zoo.cfg", **variables):
        arguments = ["java", "-s", "--", "-cp", "zookeeper.jar", *flags, MAIN, file]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        shell = self.enter_context(
            subprocess.Popen(arguments, executable="/bin/sh", cwd=self.home, env=variables, **pipes)
        )
        shell.stdin.write(b"echo\n")
        shell.stdout.readline()

    def plan(self):
        return make_plan(self.zoo_cfg, self.ports[0], None, None, None)

    def begin(self):
        plan, work_dir = self.plan(), WorkDir(work_dir_of(self.zoo_cfg))
        work_dir.path.mkdir()
        work_dir.write_plan(plan)
        work_dir.write_member(plan, {1: plan.offer})
        return plan, work_dir

    def dry_run(self, *options):
        return main(
            ["migrate", "run", "--dry-run", f"--zoo-cfg={self.zoo_cfg}", f"--first-port={self.ports[0]}", *options]
        )


@pytest.fixture
def machine(tmp_path):
    with Machine(tmp_path) as machine:
        yield machine


def test_flags_come_in_the_order_of_java(machine):
    (machine.home / "args").write_text('# it\'s -Dno\n-Da="4 #\\\\\\\n   x" # -Dno\r\n-Da=5\\n')
    (machine.home / "options").write_text("-Da=6")
    variables = {"JAVA_TOOL_OPTIONS": "-Da='1 x'", "JDK_JAVA_OPTIONS": "-Da=2", "_JAVA_OPTIONS": "-Da=7"}
    machine.start("-Da=3", "@args", "-XX:VMOptionsFile=options", JVMFLAGS="-Dno", **variables)
    flags = [each.removeprefix("-Da=") for each in find_jvm(machine.zoo_cfg).flags if each.startswith("-D")]
    assert flags == ["1 x", "2", "3", "4 #\\x", "5\\n", "6", "7"]


def test_only_the_process_of_this_file_counts(machine, capsys):
    (machine.home / "conf").symlink_to(".")
    (machine.home / "other.cfg").touch()
    (machine.home / "java.env").write_text(f"JVMFLAGS={SKIP}")
    machine.start(SKIP, file="other.cfg")
    debian = "-Dcom.sun.management.jmxremote", "-Dzookeeper.log.dir=/var/log/zookeeper", "-Dzookeeper.root.logger=INFO"
    secret = "-Dzookeeper.ssl.keyStore.password=sesame"
    machine.start("-Djute.maxbuffer=5000", secret, *debian, file=f"{machine.home}/conf/zoo.cfg")
    table = machine.plan().table
    assert (table["limits"], "auth" in table, machine.dry_run()) == ({"frame_bytes": 5000}, False, 0)
    output = capsys.readouterr().out
    assert [text in output for text in ("runs without it", "sesame", "may be missed")] == [True, False, False]


@pytest.mark.parametrize(("starts", "why"), [([], "no Java process"), (["@gone"], "'gone'"), (["-ea"] * 2, "the same")])
def test_without_a_readable_process_the_scripts_count_with_a_warning(machine, capsys, starts, why):
    (machine.home / "java.env").write_text(f"JVMFLAGS={SKIP}")
    for flag in starts:
        machine.start(flag)
    assert (machine.plan().table["auth"], machine.dry_run()) == ({"skip_acl": True}, 0)
    assert any(why in line and "may be missed" in line for line in capsys.readouterr().out.splitlines())


def test_relative_paths_are_the_processes_also_after_it_has_stopped(machine):
    machine.configure("data")
    (machine.home / "my jaas").write_text('Server { a.DigestLoginModule required user_ann="x"; };')
    machine.start("-Djava.security.auth.login.config=my jaas", "-Dzookeeper.superUser=ann lee")
    plan, work_dir = machine.begin()
    auth = read_ensemble(f"{plan.ensemble_dir}/zoo.cfg").service.table["auth"]
    assert auth == plan.table["auth"] == {"sasl_users": {"ann": "x"}, "superusers": ["sasl:ann lee"]}
    OldFiles(plan, work_dir).edit()
    machine.close()
    assert work_dir_of(machine.zoo_cfg) == machine.home / "data/znoded"
    assert (machine.dry_run(), machine.dry_run("--undo")) == (0, 0)


def test_a_plan_with_outdated_flags_can_only_be_undone(machine, capsys):
    machine.start(SKIP)
    machine.begin()
    assert machine.dry_run() == 0
    machine.close()
    machine.start()
    assert (machine.dry_run(), machine.dry_run("--undo")) == (1, 0)
    assert "other flags than the plan: -Dzookeeper.skipACL." in capsys.readouterr().err


@pytest.mark.parametrize(
    ("directory", "cause"),
    [
        *((each, "a reboot") for each in ("/tmp", "/var/tmp", "/run", "/dev/shm")),
        *((each, "apt purge") for each in ("/var/lib/zookeeper", "/var/log/zookeeper", "/etc/zookeeper/conf")),
        *((each, "") for each in ("/var/lib/znoded", "/var/lib/zookeeper-log", "/srv/tmp", "/etc/zookeeper")),
    ],
)
def test_each_path_that_would_be_deleted_gets_a_warning(machine, directory, cause):
    path = f"{directory}/x"
    table = {"data_dir": path, "log": {"dir": path}, "cluster": {"tls": {"certificate": path, "password": path}}}
    warnings = path_warnings(replace(machine.plan(), table=table, config_path=path), Path(path))
    assert [cause in each for each in warnings] == [True] * (5 if cause else 0)


@pytest.fixture
def purged(machine, monkeypatch):
    """A directory that the purge of an installed package deletes, with ZooKeeper's data. `temporary` is like /tmp."""
    (purged := machine.home / "lib/zookeeper").mkdir(parents=True)
    (machine.home / "temporary").mkdir()
    (machine.home / "var").symlink_to(".")
    deleted_by = {f"{machine.home}/var/lib/zookeeper": paths_at_risk._PURGE}
    deleted_by[f"{machine.home}/temporary"] = paths_at_risk._CLEANUP
    monkeypatch.setattr(paths_at_risk, "_DELETED_BY", deleted_by)
    monkeypatch.setattr(paths_at_risk, "_PURGE_SCRIPT", machine.zoo_cfg)
    monkeypatch.chdir(machine.home)
    machine.configure(purged)
    return purged


def test_the_default_paths_are_refused_where_a_purge_deletes_them(machine, purged, capsys):
    run = ["migrate", "run", f"--zoo-cfg={machine.zoo_cfg}", f"--first-port={machine.ports[0]}", "--yes"]
    for options in ["--dry-run"], ["--restart-command=true", "--stop-command=true"]:
        assert (main([*run, *options]), list(purged.iterdir())) == (1, [])
        assert not lacking(capsys.readouterr().err, "apt purge", "--data-dir /var/lib/znoded/data --config /", "--user")
    assert machine.dry_run("--data-dir=member", "--config=member.toml") == 0


@pytest.mark.parametrize("option", ["--data-dir", "--log-dir", "--config"])
@pytest.mark.parametrize("folder", ["lib/zookeeper", "into", "lib/zookeeper/out", "through", "temporary"])
def test_a_path_that_would_be_deleted_is_refused_also_behind_links(machine, purged, capsys, option, folder):
    Path("into").symlink_to(purged)
    (purged / "out").symlink_to(machine.home / "data")
    Path("through").symlink_to("lib/zookeeper/out")
    assert machine.dry_run("--data-dir=member", "--config=member.toml", f"{option}={folder}/x") == 1
    assert not lacking(capsys.readouterr().err, f"{machine.home}/{folder}/x", f"such as: {option} /")


def test_a_data_log_dir_that_a_purge_deletes_is_refused(machine, purged, capsys):
    machine.configure(f"{machine.home}/data\ndataLogDir={purged}")
    assert (machine.dry_run(), "the member's log" in capsys.readouterr().err) == (1, True)
    assert machine.dry_run("--data-dir=member", "--log-dir=member") == 0


def test_a_path_gets_only_a_warning_without_the_package_or_beside_temporary_data(machine, purged, capsys, monkeypatch):
    monkeypatch.setattr(paths_at_risk, "_PURGE_SCRIPT", "missing")
    for data_dir in purged, machine.home / "temporary":
        machine.configure(data_dir)
        assert machine.dry_run() == 0
        assert f"warning: the member's data ({data_dir}/znoded/data) is in " in capsys.readouterr().out


def test_a_migration_that_has_begun_at_such_a_path_goes_on_and_can_be_undone(machine, purged, monkeypatch):
    plan, _ = machine.begin()
    monkeypatch.setattr("znoded.migrate.in_place.start.carry_out", carry_out := Mock())
    run = ["migrate", "run", f"--zoo-cfg={machine.zoo_cfg}", "--restart-command=true", "--stop-command=true", "--yes"]
    assert (main(run), main([*run, "--undo"])) == (0, 0)
    assert [call.args[0].data_dir for call in carry_out.call_args_list] == [plan.data_dir] * 2


def test_a_loop_of_links_ends(machine, purged):
    Path("loop").symlink_to("loop")
    assert (
        list(
            path_warnings(
                replace(machine.plan(), table={"data_dir": "loop", "cluster": {}}, config_path="c"), Path("w")
            )
        )
        == []
    )


def test_a_process_is_known_by_its_program_its_main_class_and_its_own_view_of_the_file(tmp_path, monkeypatch):
    def found(*arguments, pid=77, comm="other", cwd=tmp_path, root="/"):
        (home := tmp_path / str(pid)).mkdir(exist_ok=True)
        (home / "cmdline").write_text("\0".join([*arguments, ""]))
        (home / "comm").write_text(f"{comm}\n")
        for name, target in {"cwd": cwd, "root": root}.items():
            (home / name).unlink(missing_ok=True)
            if target:
                (home / name).symlink_to(target)
        return find_jvm(zoo_cfg)

    monkeypatch.setattr(old_process, "Path", {"/proc": tmp_path}.get)
    Path(zoo_cfg := f"{tmp_path}/zoo.cfg").touch()
    (tmp_path / "70").mkdir()  # it has ended
    (tmp_path / "args").write_text('"-Da=\\t\\n\\r\\f"')
    assert found("sh", MAIN, zoo_cfg) is found("java", "Editor", zoo_cfg) is NO_JVM
    assert found("java", MAIN, zoo_cfg, root=tmp_path) is found("java", MAIN, "zoo.cfg", cwd="/") is NO_JVM
    jvm = found("renamed", "@args", "-jar", "ZooKeeper.jar", "server", "zoo.cfg", comm="java")
    assert (jvm.flags, jvm.directory, "77" in jvm.name) == (("-Da=\t\n\r\f", "-jar"), str(tmp_path), True)
    assert ("environment" in jvm.gap, "77" in jvm.gap) == (True, True)
    for option in ("-classpath", "-p", "--module-path", "--add-opens", "--limit-modules", "--patch-module"):
        jvm = found("/bin/java", option, "x", SKIP, MAIN, zoo_cfg, cwd=None, root=None)
        assert (jvm.flags, jvm.directory) == ((option, SKIP), "")
    assert "'gone'" in found("java", "-XX:VMOptionsFile=gone", MAIN, zoo_cfg).gap
    gap = found("java", MAIN, zoo_cfg, pid=78).gap
    assert ("process 77" in gap, "process 78" in gap) == (True, True)
