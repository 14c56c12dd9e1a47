"""A real server whose log, audit file, syslog or supervisor takes nothing, or takes it late."""

from __future__ import annotations

import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import ExitStack, contextmanager, suppress

import pytest
from kazoo.client import KazooClient

from tests.process.twistd import ENVIRONMENT, FOREGROUND, TIMEOUT_S, client, command, loopback
from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from znoded.command_dispatch import INTERRUPTED

pytestmark = pytest.mark.tier("servers")


SHORT_WAITS = """
from znoded.process import output_queue, threads
output_queue.STALLED_S = threads.STEP_TIMEOUT_S = 0.2
"""
SMALL_QUEUE = "from znoded.process import output_queue; output_queue.MAX_QUEUED_BYTES = 2000"
#: Creates the file `waits` once the server waits for its audit log.
NOTE_WAITS = """
has_stop_signal = output_queue.has_stop_signal
output_queue.has_stop_signal = lambda: open("waits", "w").close() or has_stop_signal()
"""
#: Keeps the test's messages out of the machine's syslog.
SYSLOG_TO_STDOUT = "import os, syslog; syslog.syslog = lambda *given: os.write(1, given[-1].encode() + b'\\n')"
OWN_LOGGER = """
import sys, threading
from twisted.logger import formatEvent
def observe(event): print(threading.current_thread().name, formatEvent(event), file=sys.__stdout__, flush=True)
def observer(): return observe
"""
DESTINATIONS = {
    "stdout": [],
    "file": ["--logfile=pipe"],
    "syslog": ["--syslog"],
}
AUDIT_FILE = 'audit.file = "pipe"'


@pytest.fixture
def pipe(tmp_path):
    """The reading end of the FIFO `pipe`, which is full."""
    os.mkfifo(tmp_path / "pipe")
    with open(os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK), "rb") as reading:
        with open(os.open(tmp_path / "pipe", os.O_WRONLY | os.O_NONBLOCK), "wb", 0) as writing:
            while writing.write(b"\n" * 512):
                pass
        os.set_blocking(reading.fileno(), True)
        yield reading


@contextmanager
def started(folder, argv, output="pipe", **environment):
    options = {"cwd": folder, "env": {**ENVIRONMENT, **environment}}
    with (folder / output).open("ab") as file:
        process = subprocess.Popen(argv, stdout=file, stderr=file, **options)
    with process:
        try:
            yield process
        finally:
            process.kill()


@contextmanager
def auditing(folder, options, prelude, toml, output, **environment):
    """A server with auditing that has just been started, and its port."""
    port = free_port()
    (folder / "z.toml").write_text(f"audit.enabled = true\n{toml}")
    arguments = [*FOREGROUND, *options, "znoded", "--config=z.toml", "--admin=", f"--client={loopback(port)}"]
    argv = command(*arguments, prelude="\n".join((SYSLOG_TO_STDOUT, OWN_LOGGER, prelude)))
    with started(folder, argv, output, **environment) as process:
        yield process, port


@contextmanager
def server(folder, options=(), prelude="", toml="", output="pipe", **environment):
    """A server with auditing, after it has taken 50 writes."""
    with auditing(folder, options, prelude, toml, output, **environment) as (process, port):
        with client(port) as zk:
            for number in range(50):
                zk.create(f"/n{number}")
        yield process


def created(text):
    return [int(number) for number in re.findall(r"operation=create\tznode=/n(\d+)", text)]


def assert_sigterm_ends(process):
    process.terminate()
    assert process.wait(TIMEOUT_S) == -signal.SIGTERM


@pytest.mark.tier("test", only=["stdout"])
@pytest.mark.parametrize("options", DESTINATIONS.values(), ids=DESTINATIONS)
def test_a_stalled_log_stops_neither_writes_nor_sigterm(tmp_path, pipe, options):
    with server(tmp_path, options, SHORT_WAITS) as process:
        process.send_signal(signal.SIGHUP)
        process.send_signal(signal.SIGUSR1)
        assert_sigterm_ends(process)


@pytest.mark.parametrize("options", DESTINATIONS.values(), ids=DESTINATIONS)
def test_a_late_reader_gets_every_line_up_to_the_last(tmp_path, pipe, options):
    with server(tmp_path, options, "from znoded.process import output_queue; output_queue.STALLED_S = 600") as process:
        process.terminate()
        text = pipe.read().decode()
    assert created(text) == list(range(50))
    assert text.endswith("Server Shut Down.\n")


@pytest.mark.parametrize(
    ("toml", "output", "notice"),
    [("", "pipe", r"dropped (\d+) log lines"), (AUDIT_FILE, "out", r"auditLinesDropped\tomitted=(\d+)")],
    ids=["log", "audit"],
)
def test_the_reader_that_is_back_learns_how_many_lines_it_missed(tmp_path, pipe, toml, output, notice):
    with server(tmp_path, [], SMALL_QUEUE, f'audit.when_slow = "drop"\n{toml}', output):
        text = ""
        while not (found := re.search(notice, line := pipe.readline().decode())):
            assert line
            text += line
        kept = created(text)
        assert kept == list(range(len(kept)))
        assert int(found[1]) >= 50 - len(kept) > 0


@pytest.mark.parametrize(("toml", "output"), [("", "pipe"), (AUDIT_FILE, "out")], ids=["log", "audit"])
@pytest.mark.parametrize("setting", ["", 'audit.when_slow = "wait"'], ids=["queue", "wait"])
@pytest.mark.usefixtures("pipe")
def test_sigterm_ends_a_server_that_waits_for_its_audit_log(tmp_path, toml, output, setting):
    prelude = SHORT_WAITS + NOTE_WAITS + ("" if setting else SMALL_QUEUE)
    with auditing(tmp_path, [], prelude, f"{toml}\n{setting}", output) as (process, port):
        writer = KazooClient(f"127.0.0.1:{port}", timeout=30, connection_retry={"max_tries": -1, "max_delay": 0.2})
        writer.start_async()
        try:
            wait_until(lambda: writer.create_async("/n", sequence=True) and (tmp_path / "waits").exists())
            assert_sigterm_ends(process)
        finally:
            writer.stop()
            writer.close()


def test_an_observer_of_the_user_is_called_in_the_reactor_s_thread(tmp_path):
    with server(tmp_path, ["--logger=__main__.observer"], output="out"):
        lines = (tmp_path / "out").read_text().splitlines()
    assert created("".join(line for line in lines if line.startswith("MainThread"))) == list(range(50))


def test_fifos_without_a_reader_do_not_hold_up_the_start(tmp_path):
    for name in ("pipe", "log"):
        os.mkfifo(tmp_path / name)
    with server(tmp_path, ["--logfile=log"], SHORT_WAITS, AUDIT_FILE, "out") as process:
        with (tmp_path / "pipe").open() as audit:
            assert created("".join(audit.readline() for _ in range(51))) == list(range(50))
        assert_sigterm_ends(process)


def test_the_log_says_what_a_stalled_audit_file_has_missed_at_the_exit(tmp_path, pipe):
    with server(tmp_path, [], SHORT_WAITS, AUDIT_FILE, "out") as process:
        assert_sigterm_ends(process)
    assert "dropped 52 lines of the audit log" in (tmp_path / "out").read_text()


def test_a_supervisor_with_a_full_socket_gets_its_message_later(tmp_path):
    with ExitStack() as stack:
        address = stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")) + "/notify"
        systemd, other = (stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)) for _ in range(2))
        systemd.bind(address)
        systemd.settimeout(TIMEOUT_S)
        with suppress(BlockingIOError):
            while other.sendto(b"other", socket.MSG_DONTWAIT, address):
                pass
        with server(tmp_path, output="out", NOTIFY_SOCKET=address):
            while (message := systemd.recv(1024)) == b"other":
                pass
        assert message == b"READY=1\nSTATUS=running"


HUNG_JOB = """
import threading
from znoded.daemon.service import ServerService
start = ServerService.startService
ServerService.startService = lambda self: (self._reactor.callInThread(threading.Event().wait), start(self))[1]
"""
HUNG_PID_FILE = """
import os, threading
unlink = os.unlink
os.unlink = lambda path, **more: threading.Event().wait() if str(path).endswith(".pid") else unlink(path, **more)
"""


@pytest.mark.parametrize("hang", [HUNG_JOB, HUNG_PID_FILE], ids=["pool", "pid file"])
def test_a_step_that_hangs_after_the_stop_does_not_keep_the_process(tmp_path, hang):
    with server(tmp_path, ["--pidfile=z.pid"], SHORT_WAITS + hang, output="out") as process:
        assert_sigterm_ends(process)
    assert (tmp_path / "z.pid").exists() == (hang == HUNG_PID_FILE)


def znoded(*arguments, prelude=SHORT_WAITS):
    return [sys.executable, "-c", f"{prelude}\nfrom znoded.command import main\nraise SystemExit(main())", *arguments]


@pytest.mark.parametrize(
    ("options", "statuses"),
    [([], {0}), (["--workers=1"], {0}), (["--members=1"], {0, INTERRUPTED})],  # it may not have seen its member serve
    ids=["alone", "worker", "members"],
)
def test_sigterm_ends_serve_although_its_output_is_stalled(tmp_path, pipe, options, statuses):
    port = free_port()
    argv = znoded("serve", f"--client=127.0.0.1:{port}", f"--admin=127.0.0.1:{free_port()}", *options)
    with started(tmp_path, argv) as process:
        with client(port) as zk:
            zk.create("/a")
        process.terminate()
        assert process.wait(TIMEOUT_S) in statuses


def test_sigterm_ends_a_cluster_that_still_starts_although_its_output_is_stalled(tmp_path, pipe):
    prelude = "from znoded.testing.process import Process; Process.serves = lambda _: open('waits', 'w').close()"
    options = "--members=1", "--client=127.0.0.1:0", "--admin=127.0.0.1:0"
    with started(tmp_path, znoded("serve", *options, prelude=SHORT_WAITS + prelude)) as process:
        wait_until((tmp_path / "waits").exists)
        process.terminate()
        assert process.wait(TIMEOUT_S) == INTERRUPTED


def test_a_refused_start_exits_although_its_log_is_stalled(tmp_path, pipe):
    with started(tmp_path, znoded("serve", "--data-dir=/dev/null/data", "--admin=")) as process:
        assert process.wait(TIMEOUT_S) == 1
