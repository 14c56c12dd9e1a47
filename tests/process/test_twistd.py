"""One real member under a shell, systemd, logrotate and a container runtime."""

from __future__ import annotations

import os
import signal
import socket
import ssl
import struct
import subprocess
import tempfile
from pathlib import Path

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import make_acl

from tests.net.sockets import needs_ipv6
from tests.process.twistd import ENVIRONMENT, FOREGROUND, TIMEOUT_S, client, command, loopback, running
from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from tests.support.words import word
from znoded.jute.frames import frame
from znoded.testing.certificates import make_certificates

pytestmark = pytest.mark.tier("servers")


PING_REPLY_BYTES = 20
MISSING = """
import os, select, socket
del select.epoll, socket.TCP_USER_TIMEOUT, socket.TCP_KEEPIDLE
for name in dir(os):
    if name.startswith(("RWF_", "sched_", "SCHED_")) or name in ("posix_fallocate", "fdatasync", "pwritev"):
        delattr(os, name)
"""
REFUSED = """
import errno, os, resource, select
def refuse(*arguments):
    raise OSError(errno.ENOSYS, "refused")
resource.setrlimit(resource.RLIMIT_NOFILE, (256, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
pwritev = os.pwritev
os.pwritev = lambda *arguments: refuse() if len(arguments) > 3 else pwritev(*arguments)
select.epoll = os.posix_fallocate = os.sched_getscheduler = os.sched_setscheduler = resource.setrlimit = refuse
"""


def member(port: int, *more: str) -> list[str]:
    return ["znoded", f"--client={loopback(port)}", "--admin=", *more]


def new_cell(folder: Path, size: int) -> str:
    """The option for member 1 of a cell whose other members never start."""
    tables = [f'[cluster.members.{number}]\npeer = "127.0.0.1:{free_port()}"\n' for number in range(1, size + 1)]
    (folder / "cell.toml").write_text("".join(tables) or "tick_ms = 2000")
    return "--config=cell.toml"


def run(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    argv = command(*arguments)
    return subprocess.run(argv, cwd=folder, env=ENVIRONMENT, capture_output=True, text=True, timeout=TIMEOUT_S)


@pytest.mark.parametrize("size", [0, 3], ids=["standalone", "new cell"])
def test_a_daemon_is_started_when_twistd_returns(tmp_path: Path, size: int) -> None:
    port, config = free_port(), new_cell(tmp_path, size)
    started = run(tmp_path, *member(port, config))
    assert (started.returncode, started.stderr) == (0, "")
    try:
        assert size or word(port, "ruok") == "imok"
        second = run(tmp_path, "--pidfile=second.pid", *member(free_port(), config))
        assert second.returncode == 1
        assert "is locked by another process" in second.stderr
    finally:
        os.kill(int((tmp_path / "twistd.pid").read_text()), signal.SIGTERM)
        wait_until(lambda: not (tmp_path / "twistd.pid").exists(), ignoring=OSError)


@pytest.mark.parametrize("size", [0, 3], ids=["standalone", "new cell"])
def test_a_daemon_whose_port_is_taken_exits_with_1_and_says_why(tmp_path: Path, size: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken = other.getsockname()[1]
        config = new_cell(tmp_path, size)
        with (tmp_path / "cell.toml").open("a") as file:
            file.write(f'[cluster]\nlisten = "{loopback(taken)}"\n' if size else "")
        ended = run(tmp_path, *member(free_port() if size else taken, config))
    assert ended.returncode == 1
    assert f"Couldn't listen on 127.0.0.1:{taken}" in ended.stderr


@pytest.mark.parametrize(("option", "text"), [("--logfile", "open the log file"), ("--pidfile", "write the pid file")])
def test_a_file_that_cannot_be_written_is_named(tmp_path: Path, option: str, text: str) -> None:
    ended = run(tmp_path, f"{option}=no/such/file", *member(free_port()))
    assert ended.returncode == 1
    assert ended.stderr.startswith(f"cannot {text} {tmp_path}/no/such/file")


@pytest.mark.tier("test", page="operate/systemd.md")
@pytest.mark.parametrize(("size", "status"), [(0, "running"), (3, "waiting for the other members of the cluster")])
def test_systemd_is_told_of_start_and_stop(tmp_path: Path, size: int, status: str) -> None:
    port = free_port()
    argv = command(*FOREGROUND, *member(port, new_cell(tmp_path, size)))
    with tempfile.TemporaryDirectory(dir="/tmp") as short, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"{short}/notify")
        systemd.settimeout(TIMEOUT_S)
        environment = {**ENVIRONMENT, "NOTIFY_SOCKET": f"{short}/notify"}
        with running(argv, tmp_path, tmp_path / "out", env=environment) as process:
            assert systemd.recv(1024).decode() == f"READY=1\nSTATUS={status}"
            if not size:
                assert word(port, "ruok") == "imok"
                with client(port) as zk:
                    assert zk.create("/ready") == "/ready"
            process.send_signal(signal.SIGHUP)
            wait_until(lambda: "received SIGHUP" in (tmp_path / "out").read_text(), ignoring=OSError)
            process.terminate()
            assert systemd.recv(1024) == b"STOPPING=1"


def test_signals_reopen_and_rotate_the_log_file(tmp_path: Path) -> None:
    log = tmp_path / "z.log"
    argv = command(*FOREGROUND, "--logfile=z.log", *member(free_port()))
    with running(argv, tmp_path, tmp_path / "out") as process:
        wait_until(lambda: "serves" in log.read_text(), ignoring=OSError)
        log.rename(tmp_path / "old.log")
        process.send_signal(signal.SIGHUP)
        wait_until(lambda: "received SIGHUP" in log.read_text(), ignoring=OSError)
        process.send_signal(signal.SIGUSR1)
        wait_until(lambda: "received SIGUSR1" in log.read_text(), ignoring=OSError)
        assert "received SIGHUP" in (tmp_path / "z.log.1").read_text()
        (kept := tmp_path / "kept.log").hardlink_to(log)
        (tmp_path / "link").symlink_to("no/such/file")
        (tmp_path / "link").replace(log)
        process.send_signal(signal.SIGHUP)
        wait_until(lambda: "#error] received SIGHUP: cannot start a new" in kept.read_text())
        assert "was reopened" not in kept.read_text()


@pytest.mark.parametrize("prelude", [MISSING, REFUSED], ids=["missing", "refused"])
def test_without_the_calls_of_linux_writes_survive_a_kill(tmp_path: Path, prelude: str) -> None:
    port = free_port()
    argv = command(*FOREGROUND, *member(port, new_cell(tmp_path, 1)), prelude=prelude)
    with running(argv, tmp_path, tmp_path / "out"), client(port) as zk:
        zk.create("/kept", b"x" * 500_000)
    with running(argv, tmp_path, tmp_path / "out"), client(port) as zk:
        assert zk.get("/kept")[0] == b"x" * 500_000
    assert "PollReactor" in (tmp_path / "out").read_text()


def test_any_user_runs_it_on_a_volume_root_from_a_read_only_directory(tmp_path: Path) -> None:
    """As root the test gives it another uid at each start, with the group and modes of Kubernetes' fsGroup."""
    code = [Path(each).resolve() for each in (__file__, pytest.__file__, os.__file__)]
    is_code_public = all(folder.stat().st_mode & 0o001 for each in code for folder in each.parents)
    if os.getuid() == 0 and not is_code_public:
        pytest.skip("another user cannot read this checkout or its Python")
    port, group = free_port(), 54_321 if os.getuid() == 0 else os.getgid()
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        top, volume = Path(name), Path(name, "volume")
        (volume / "lost+found").mkdir(mode=0o700, parents=True)
        top.chmod(0o555)
        for user in (1_000_680_000, 1_000_680_001):
            for path in (volume, *volume.rglob("*")):
                if path.name != "lost+found":
                    os.chown(path, -1, group)
                    path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))
            prelude = f"import os; os.setgroups([{group}]); os.setuid({user})"
            argv = command("--nodaemon", *member(port, f"--data-dir={volume}"), prelude="" if os.getuid() else prelude)
            with running(argv, top, tmp_path / "out"), client(port) as zk:
                zk.create(f"/{user}")
                assert zk.exists("/1000680000")
                assert "user.name=" in word(port, "envi")


@pytest.mark.parametrize("kind", ["client.tls", "ssl endpoint"])
def test_replies_over_tls_come_in_a_record_each(tmp_path: Path, kind: str) -> None:
    port, made = free_port(), make_certificates(tmp_path)
    key, certificate = made.server_key, made.server_certificate
    toml = f'[client]\nlisten = ["ssl:{port}:interface=127.0.0.1:privateKey={key}:certKey={certificate}"]'
    if kind == "client.tls":
        files = f'certificate = "{certificate}"\nprivate_key = "{key}"'
        toml = f'[client]\nlisten = []\n[client.tls]\nlisten = ["{loopback(port)}"]\n{files}'
    (tmp_path / "toml").write_text(toml)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(made.ca_certificate)
    with running(command(*FOREGROUND, "znoded", "--config=toml", "--admin="), tmp_path, tmp_path / "out"):
        wait_until(lambda: "serves" in (tmp_path / "out").read_text(), ignoring=OSError)
        plain = socket.create_connection(("127.0.0.1", port), TIMEOUT_S)
        with context.wrap_socket(plain, server_hostname="localhost") as connection:
            connection.sendall(frame(struct.pack(">iqiqi16s", 0, 0, 30_000, 0, 16, b"")))
            connection.recv(4096)  # which returns one record
            connection.sendall(frame(struct.pack(">ii", -2, 11)) * 5)
            assert [len(connection.recv(4096)) for _ in range(5)] == [PING_REPLY_BYTES] * 5


def test_as_pid_1_it_restarts_after_a_kill_reaps_orphans_and_ends_on_sigterm(tmp_path: Path) -> None:
    unshare = ["unshare", "--user", "--map-root-user", "--pid", "--kill-child"]
    if subprocess.call(f"{' '.join(unshare)} true", shell=True, stderr=subprocess.DEVNULL):
        pytest.skip("no PID namespace can be made here")
    port = free_port()
    (tmp_path / "twistd.pid").write_text("1")
    orphan = "import os; os.fork() or os._exit(0)"
    argv = [*unshare, *command("--nodaemon", *member(port), prelude=orphan)]
    with running(argv, tmp_path, tmp_path / "out") as process:
        wait_until(lambda: word(port, "ruok") == "imok", ignoring=OSError)
        (pid,) = children_of(process.pid)
        wait_until(lambda: not children_of(pid), ignoring=OSError)
        os.kill(pid, signal.SIGTERM)
        assert process.wait(TIMEOUT_S) == 0


def children_of(pid: int) -> list[int]:
    found = subprocess.run(["grep", "-ls", f"^PPid:.{pid}$", *Path("/proc").glob("[0-9]*/status")], capture_output=True)
    return [int(path.split(b"/")[2]) for path in found.stdout.split()]


@needs_ipv6
def test_an_ipv4_client_of_a_dual_stack_port_is_known_by_its_ipv4_address(tmp_path: Path) -> None:
    port = free_port()
    argv = command(*FOREGROUND, "znoded", f"--client=tcp:{port}", "--admin=")
    with running(argv, tmp_path, tmp_path / "out"), client(port) as ipv4, client(port, "[::1]") as ipv6:
        ipv4.create("/ipv4", b"seen", [make_acl("ip", "127.0.0.1", all=True)])
        assert ipv4.get("/ipv4")[0] == b"seen"
        with pytest.raises(NoAuthError):
            ipv6.get("/ipv4")
        assert " /127.0.0.1:" in word(port, "cons", "::1")


@pytest.mark.parametrize(("option", "priority"), [("--log-level=loud", "<3>"), ("--data-dir=/dev/null/data", "<2>")])
def test_a_failed_start_has_its_priority_in_the_journal(tmp_path: Path, option: str, priority: str) -> None:
    (journal := tmp_path / "journal").touch()
    environment = {**ENVIRONMENT, "JOURNAL_STREAM": f"{journal.stat().st_dev}:{journal.stat().st_ino}"}
    with running(command(*FOREGROUND, *member(free_port(), option)), tmp_path, journal, env=environment) as process:
        assert process.wait(TIMEOUT_S) == 1
    prefixes = {line[:3] for line in journal.read_text().splitlines()}
    assert priority in prefixes
    assert prefixes <= {priority, "<4>", "<6>"}
