"""What the plan of `znoded migrate run` says and keeps: the kind of reads, and the disk of the log."""

from __future__ import annotations

import os
import re
from unittest.mock import patch

import pytest

from tests.support.ports import free_ports
from znoded.command import main
from znoded.config import load_toml
from znoded.migrate.in_place.plan import make_plan
from znoded.migrate.in_place.ports import port_count
from znoded.migrate.in_place.work_dir import WorkDir


@pytest.fixture(scope="module")
def ports():
    return free_ports(port_count(3) + 7)


@pytest.fixture
def home(tmp_path, ports):
    (tmp_path / "myid").write_text("1")
    (tmp_path / "disk").mkdir()
    lines = "".join(f"server.{n}=127.0.0.1:{ports[-2 * n]}:{ports[1 - 2 * n]}\n" for n in (1, 2, 3))
    (tmp_path / "zoo.cfg").write_text(
        f"dataDir={tmp_path}\ndataLogDir={tmp_path}/disk\nclientPort={ports[-7]}\nclientPortAddress=127.0.0.1\n{lines}"
    )
    return tmp_path


@pytest.fixture
def run(home, ports, capsys):
    def run(*options):
        common = ["--zoo-cfg", str(home / "zoo.cfg"), "--first-port", str(ports[0])]
        status = main(["migrate", "run", *common, *map(str, options)])
        return status, "".join(capsys.readouterr())

    return run


@pytest.fixture
def begin(home, ports):
    """Writes the files of a run that has met the other machines."""

    def begin(**choices):
        plan = make_plan(str(home / "zoo.cfg"), ports[0], None, str(home / "member"), None, **choices)
        work_dir = WorkDir(home / "znoded")
        work_dir.path.mkdir()
        work_dir.write_plan(plan)
        work_dir.write_member(plan, {1: plan.offer})
        return plan

    return begin


def test_the_plan_names_the_reads_and_the_round_trip_to_each_other_machine(run):
    output = run("--dry-run")[1]
    assert all(text in output for text in ("Reads become linearizable", "--reads serializable")), output
    assert re.search(r'about a tenth\s+of ZooKeeper.s rate.*reads = "serializable"', output, re.DOTALL), output
    assert re.search(r"Round trip from here: server.2 [0-9.]+ ms, server.3 [0-9.]+ ms", output), output
    output = run("--dry-run", "--reads", "serializable")[1]
    assert ("Reads stay serializable" in output, "linearizable" in output) == (True, False), output


def test_a_machine_that_does_not_answer_gets_no_figure(run):
    with patch("socket.socket.connect", side_effect=TimeoutError):
        status, output = run("--dry-run")
    assert (status, "server.2 not measured" in output) == (0, True), output


def test_the_member_gets_the_reads_and_the_log_disk(begin, home):
    config = load_toml(begin(reads="serializable").config_path)
    assert (config.client.reads, config.log.dir) == ("serializable", f"{home}/disk/znoded-log")


@pytest.mark.parametrize(("disk", "log"), [(None, "disk"), ("other", "other"), ("member", None)])
def test_the_plan_shows_where_the_log_goes_and_what_the_unit_needs_for_it(run, home, disk, log):
    options = ["--log-dir", home / disk] if disk else []
    output = run("--dry-run", "--data-dir", home / "member", "--start-command", "true", *options)[1]
    assert f"ReadWritePaths={home}/member{f' {home}/{log}/znoded-log' if log else ''})" in output


@pytest.mark.skipif(os.geteuid() != 0, reason="only root runs the member as another user")
def test_a_log_disk_that_the_user_may_not_enter_is_named(run, home):
    (home / "disk").chmod(0o700)
    options = ["--dry-run", "--user", "nobody", "--data-dir", home / "member"]
    assert f"may not enter {home}/disk" in run(*options)[1]
    assert "may not enter" not in run(*options, "--log-dir", home / "member")[1]
    assert "may not enter" not in run("--dry-run")[1]


def test_a_repeated_run_refuses_a_changed_option(run, begin, home):
    plan = begin()
    (home / "other.cfg").write_bytes((home / "zoo.cfg").read_bytes())
    for option, same, other in [
        ("--reads", "linearizable", "serializable"),
        ("--log-dir", home / "disk", home / "member"),
        ("--zoo-cfg", home / "disk/../zoo.cfg", home / "other.cfg"),
    ]:
        assert run("--dry-run", option, same)[0] == 0
        status, output = run("--dry-run", option, other)
        assert (status, option in output) == (1, True), output
    config = home / plan.config_path
    config.write_text(config.read_text().replace("[client]\n", '[client]\nreads = "serializable"\n'))
    assert run("--dry-run", "--reads", "serializable")[0] == 0


def test_a_plan_that_has_the_log_with_the_data_keeps_it_there(run, begin, home):
    """As version 0.4 planned with --data-dir."""
    begin(log_disk=str(home / "member"))
    status, output = run("--dry-run", "--data-dir", home / "member")
    assert (status, "znoded-log" in output) == (0, False), output


def test_an_undo_names_what_is_left_and_what_a_reboot_needs(run, begin, home):
    begin()
    status, output = run("--undo", "--restart-command", "false", "--stop-command", "false")
    left = re.search("you may delete (.*)\\.", output)[1].split(" and ")
    assert (status, len(left), all(map(os.path.isdir, left))) == (0, 3, True), output
    assert all(text in output for text in ("systemctl enable zookeeper", "systemctl disable znoded"))
    assert not (home / "disk/znoded-log").exists()


def test_the_member_keeps_the_zone_and_the_priority_of_its_server(home, begin):
    with (home / "zoo.cfg").open("a") as file:
        file.write("znoded.zone.1=a\nznoded.priority.1=7\nznoded.zone.2=b\n")
    config = load_toml(begin().config_path)
    assert (config.zone, config.priority) == ("a", 7)
