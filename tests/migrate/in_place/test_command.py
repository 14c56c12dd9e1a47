"""`znoded migrate run` up to the point where it needs a real ZooKeeper, and the member's side of the handover."""

from __future__ import annotations

import io
import socket
import socketserver
import threading
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.support.ports import free_ports
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.admin.responses.endpoint import Endpoint
from znoded.cli.connection.admin_client import AdminError, admin_client
from znoded.command import main
from znoded.migrate.in_place.handover import PORTS_TAKEN
from znoded.migrate.in_place.plan import make_plan, with_private_port, without_client_ports
from znoded.migrate.in_place.ports import port_count
from znoded.migrate.in_place.probe import Probe
from znoded.migrate.in_place.processes import Process
from znoded.migrate.in_place.steps import Action, Step
from znoded.migrate.in_place.work_dir import Mark, WorkDir

pytestmark = pytest.mark.tier("ci")


COMMANDS = ["--restart-command", "false", "--stop-command", "false"]


class Leader(socketserver.BaseRequestHandler):
    def handle(self):
        self.request.recv(4)
        self.request.sendall(b"Zookeeper version: 3.8.0\nMode: leader\n")


@pytest.fixture
def zookeeper():
    with socketserver.TCPServer(("127.0.0.1", free_port()), Leader) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.fixture
def run(tmp_path, zookeeper, capsys, monkeypatch):
    (tmp_path / "myid").write_text("1")
    (tmp_path / "zoo.cfg").write_text(
        f"dataDir={tmp_path}\nclientPort={zookeeper.server_address[1]}\nclientPortAddress=127.0.0.1\n"
        f"ssl.keyStore.password=secret\nstandaloneEnabled=false\nserver.1=127.0.0.1:{free_port()}:{free_port()}\n"
    )
    monkeypatch.setattr("sys.stdin", io.StringIO())
    common = ["--zoo-cfg", str(tmp_path / "zoo.cfg"), "--first-port", str(free_ports(port_count(1))[0])]

    def run(*options):
        status = main(["migrate", "run", *common, *options])
        return status, "".join(capsys.readouterr())

    return run


def contents(directory):
    return {path.name: path.is_file() and path.read_bytes() for path in directory.iterdir()}


def test_a_dry_run_shows_the_edits_and_changes_nothing(run, tmp_path):
    before = contents(tmp_path)
    status, output = run("--dry-run")
    assert (status, contents(tmp_path)) == (0, before)
    assert "\n-clientPort=" in output
    assert "secret" not in output


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        (["--yes"], "--restart-command and --stop-command are needed"),
        (COMMANDS, "no terminal to ask before ZooKeeper is restarted; add --yes"),
        ([*COMMANDS, "--yes", "--start-command", "echo 'x"], "--start-command is not a shell command"),
        ([*COMMANDS, "--yes", "--user", "no such user"], "there is no user"),
        ([*COMMANDS, "--yes", "--config", __file__], "exists; remove it"),
        ([*COMMANDS, "--yes", "--data-dir", str(Path(__file__).parent)], "may hold a member's data. Name a new one"),
        ([*COMMANDS, "--yes", "--zoo-cfg", "missing.cfg"], "missing.cfg cannot be read"),
        ([*COMMANDS, "--yes", "--first-port", "65530"], "leaves no room"),
    ],
)
def test_a_refusal_names_its_cause_and_changes_nothing(run, tmp_path, options, problem):
    before = contents(tmp_path)
    status, output = run(*options)
    assert (bool(status), problem in output, contents(tmp_path)) == (True, True, before), output


def test_zookeeper_has_to_run(run, zookeeper):
    zookeeper.shutdown()
    zookeeper.server_close()
    status, output = run(*COMMANDS, "--yes")
    assert (status, "ZooKeeper does not listen" in output) == (1, True)


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        (["echo no unit for $ZNODED_MEMBER_CONFIG; exit 5"], "failed with status 5:\n  no unit for /"),
        (["sleep 600", "--command-timeout", "10ms"], "no member answers at"),
    ],
)
def test_an_undo_cleans_up_after_a_start_command_that_fails(run, tmp_path, options, problem):
    before = contents(tmp_path)
    status, output = run(*COMMANDS, "--yes", "--start-command", *options)
    assert (status, problem in output) == (1, True), output
    assert "began with --data-dir" in run(*COMMANDS, "--yes", "--data-dir", "other")[1]
    assert run(*COMMANDS, "--undo")[0] == 0
    assert {name: each for name, each in contents(tmp_path).items() if ".undone-" not in name} == before
    assert "nothing to undo" in run(*COMMANDS, "--undo")[1]


def test_another_program_at_the_admin_port_is_not_taken_for_the_member(run, tmp_path):
    assert run(*COMMANDS, "--yes", "--start-command", "false")[0] == 1
    with socket.create_server(("127.0.0.1", WorkDir(tmp_path / "znoded").read_plan().ports.admin)):
        status, output = run(*COMMANDS, "--yes", "--start-command", "true", "--command-timeout", "10ms")
    assert (status, "of --start-command" in output) == (1, True), output


@pytest.mark.parametrize("option", ["--yes", "--undo"])
def test_an_edited_file_without_its_plan_is_refused(run, tmp_path, option):
    zoo_cfg = tmp_path / "zoo.cfg"
    zoo_cfg.write_bytes(with_private_port(without_client_ports(zoo_cfg.read_bytes(), 1), free_port()))
    before = contents(tmp_path)
    status, output = run(*COMMANDS, option)
    assert (status, "has no plan" in output, contents(tmp_path)) == (1, True, before), output


@pytest.mark.usefixtures("run")
def test_a_member_of_the_release_that_began_the_migration_is_not_taken_for_zookeeper(tmp_path):
    plan = make_plan(str(tmp_path / "zoo.cfg"), free_ports(port_count(1))[0], None, None, None)
    assert [Probe(each).local_state(False)[1] for each in (plan, replace(plan, release="3.8.0"))] == ["leader", ""]


@pytest.mark.parametrize(("caller", "owner", "user"), [(0, 54321, 54321), (0, 0, None), (1000, 54321, None)])
def test_only_root_starts_the_member_as_another_user(tmp_path, caller, owner, user):
    with patch("os.geteuid", return_value=caller), patch("subprocess.Popen") as popen:
        Process.of_member(tmp_path / "log", "", (owner, owner), None)
    assert [call.kwargs["start_new_session"] for call in popen.call_args_list] == [True, True]  # also its log writer
    assert [popen.call_args.kwargs.get(key) for key in ("user", "group", "extra_groups")] == [
        user,
        user,
        user and [user],
    ]


def test_logs_and_locks_are_private_and_follow_no_link(tmp_path):
    with WorkDir(tmp_path).lock("run"):
        process = Process.of_command("true", tmp_path / "log", "")
    wait_until(lambda: process.status() == 0)
    assert {path.stat().st_mode & 0o777 for path in tmp_path.iterdir()} == {0o600}
    (tmp_path / "link.lock").symlink_to(tmp_path / "target")
    with pytest.raises(OSError, match=r"link\.lock"):
        WorkDir(tmp_path).lock("link")
    assert not (tmp_path / "target").exists()


def test_a_command_keeps_its_lock_while_it_runs_and_a_daemon_that_it_starts_does_not(tmp_path):
    work_dir, wait = WorkDir(tmp_path), f"until [ -e {tmp_path}/%s ]; do sleep 0.02; done"
    with work_dir.lock("command") as lock:
        process = Process.of_command(f"({wait % 'second'}) & {wait % 'first'}", tmp_path / "log", "", lock)
    try:
        assert work_dir.lock("command") is None
        (tmp_path / "first").touch()
        wait_until(lambda: process.status() == 0)
        work_dir.lock("command").close()
    finally:
        (tmp_path / "first").touch()
        (tmp_path / "second").touch()


def test_a_member_opens_its_ports_only_when_they_are_handed_over_and_remembers_that(tmp_path):
    (tmp_path / "zoo.cfg").write_text(f"server.11=127.0.0.1:{free_port()}:{free_port()}\n")
    metrics_port = free_port()
    toml = (
        f'[migrate]\nzoo_cfg = "{tmp_path}/zoo.cfg"\nin_place = true\n[metrics]\nlisten = "127.0.0.1:{metrics_port}"\n'
    )
    member = ServerProcess(tmp_path, toml)

    def post(route):
        admin = admin_client(f"127.0.0.1:{member.admin_port}", None, str(member.data_dir))
        return admin.json(Endpoint("POST", f"/migration/in-place/{route}"), timeout_s=120)

    def start():
        member.launch()
        wait_until(lambda: post("look")["cluster"], ignoring=Exception)

    def open_ports():
        def is_open(port):
            with closing(socket.socket()) as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        return [is_open(member.port), is_open(metrics_port)]

    try:
        with socket.create_server(("127.0.0.1", metrics_port)):
            start()
            with pytest.raises(AdminError, match="cannot take over"):
                post("take-ports")
        assert open_ports() == [False, False]
        post("take-ports")
        (member.data_dir / PORTS_TAKEN).unlink()
        post("take-ports")
        member.kill()
        start()
        wait_until(lambda: open_ports() == [True, True])
        with pytest.raises(AdminError, match="serves clients"):
            post("stop")
        with pytest.raises(AdminError, match="hexadecimal"):
            post("board?board=00")
        post("release-ports")
        assert open_ports() == [False, False]
    finally:
        member.kill()


def test_both_questions_name_the_ensemble(run, tmp_path, monkeypatch):
    named = f"Restart the ZooKeeper servers of {tmp_path / 'zoo.cfg'} (127.0.0.1:"
    terminal = io.StringIO("n\nn\n")
    terminal.isatty = lambda: True
    monkeypatch.setattr("sys.stdin", terminal)
    with (
        patch("znoded.migrate.in_place.run.next_step", return_value=Step(Action.CONFIRM, "verifying")),
        patch("znoded.cli.migrate.client.MigrationClient.request", return_value={"failed_checks": {}}),
        patch("znoded.cli.migrate.console.Terminal.show_verdict"),
    ):
        assert named in run(*COMMANDS, "--start-command", "false")[1]
    WorkDir(tmp_path / "znoded").record(Mark.AGREED)
    assert named in run(*COMMANDS, "--undo")[1]


def test_each_option_reaches_the_run_under_its_own_name():
    line = "migrate run --zoo-cfg z --restart-command r --stop-command p --start-command s --command-timeout 7"
    for flag in ("--yes", "--undo", "--dry-run"):
        with patch("znoded.cli.migrate.console.run_migration") as run_migration:
            assert main([*line.split(), "--waive=tls", "--waive=quotas", flag]) == 0
        _, _, options, is_dry = run_migration.call_args.args
        assert (options.restart_command, options.stop_command, options.start_command) == ("r", "p", "s")
        assert (options.timeout_s, options.waive) == (7, ("tls", "quotas"))
        flags = {"--yes": options.is_confirmed, "--undo": options.is_undo, "--dry-run": is_dry}
        assert list(filter(flags.get, flags)) == [flag]
