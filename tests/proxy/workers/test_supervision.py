"""Real workers that die and hang, and parents that stop."""

import json
import os
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, suppress

import pytest

from tests.proxy.workers.processes import (
    DEADLINE_S,
    answer_of,
    clients,
    connect,
    is_gone,
    metrics,
    wait_for_spread,
    wait_for_workers,
    word,
    worker_pids,
)
from tests.support.server_process import ROOT, TWISTD, free_port
from tests.support.waiting import wait_until

pytestmark = pytest.mark.tier("servers")


def twistd(tmp_path, options, znoded_options, **more):
    """The process, its client port and its admin port."""
    port, admin_port = free_port(), free_port()
    listeners = [f"--client=tcp:{port}:interface=127.0.0.1", f"--admin=tcp:{admin_port}:interface=127.0.0.1"]
    command = [sys.executable, "-c", TWISTD, *options, "znoded", *listeners, *znoded_options]
    environment = {**os.environ, "PYTHONPATH": str(ROOT), **more}
    return subprocess.Popen(command, cwd=tmp_path, env=environment, start_new_session=True), port, admin_port


def test_a_worker_that_dies_or_hangs_is_replaced_and_its_sessions_go_on(start_server):
    server = start_server("[client]\nworkers = 2\n")
    first = worker_pids(server.log_path)
    with clients(server.address, 9) as kazoos:
        assert all(wait_for_spread(server.admin_port, 9))
        for client in kazoos:
            client.create("/held-", ephemeral=True, sequence=True)
        word(server.port, "srvr")
        writes = 'request_duration_seconds_count{kind="write"}'
        written = metrics(server.admin_port)[writes]
        os.kill(first[1], signal.SIGKILL)
        wait_until(lambda: worker_pids(server.log_path)[1] != first[1])
        wait_for_workers(server.admin_port, 2)
        assert metrics(server.admin_port)[writes] >= written >= 9

        os.kill(first[2], signal.SIGSTOP)
        asking = [connect(server.port) for _ in range(30)]
        for client in asking:
            client.sendall(b"srvr")
        assert all("Mode: standalone" in answer_of(client) for client in asking)
        wait_until(lambda: is_gone(first[2]) and worker_pids(server.log_path)[2] != first[2])
        wait_for_workers(server.admin_port, 2)
        assert [len(client.retry(client.get_children, "/")) for client in kazoos] == [10] * 9
    figures, log = metrics(server.admin_port), server.log_path.read_text()
    assert figures['worker_restarts_total{worker="1"}'] == figures['worker_restarts_total{worker="2"}'] == 1
    assert "worker 1 was ended by signal 9" in log
    assert "worker 2 has not responded for 10 s; killing it" in log
    assert "Traceback" not in log

    pids = worker_pids(server.log_path)
    if sys.platform == "linux":
        os.kill(pids[1], signal.SIGSTOP)
    server.kill()
    wait_until(lambda: all(map(is_gone, pids.values())))
    server.start()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT], ids=["SIGTERM", "SIGINT"])
def test_a_signal_to_the_group_drains_all_processes_and_a_second_one_ends_the_drain(tmp_path, number):
    log_path = tmp_path / "log"
    (tmp_path / "znoded.toml").write_text("[client]\ndrain_ms = 3000000\n[limits]\nhandshake_timeout_ms = 600000\n")
    options = ["-n", "--pidfile=", f"--logfile={log_path}"]
    process, port, admin_port = twistd(tmp_path, options, ["--config=znoded.toml", "--workers=2"])
    with ExitStack() as stack:
        stack.callback(process.wait)
        stack.callback(process.kill)
        wait_until(lambda: log_path.exists() and log_path.read_text().count("serving clients") == 2)
        wait_for_workers(admin_port, 2)
        for _ in range(12):
            stack.enter_context(connect(port))
        assert min(wait_for_spread(admin_port, 12)) >= 2
        os.killpg(process.pid, number)
        wait_until(lambda: log_path.read_text().count("draining") == 3)
        wait_for_spread(admin_port, 9)
        assert "cut short" not in log_path.read_text()
        process.send_signal(number)
        process.wait(DEADLINE_S)
    log = log_path.read_text()
    assert all(map(is_gone, worker_pids(log_path).values()))
    assert log.count("cut short") == 3
    assert "#error" not in log
    assert "Traceback" not in log


def test_a_daemon_with_a_json_log_that_is_rotated(tmp_path):
    log_path, pid_path = tmp_path / "log", tmp_path / "pid"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind("")
        address = "@" + systemd.getsockname()[1:].decode()
        options = [f"--pidfile={pid_path}", f"--logfile={log_path}"]
        process, port, admin_port = twistd(
            tmp_path, options, ["--workers=1", "--log-format=json"], NOTIFY_SOCKET=address
        )
        assert process.wait(DEADLINE_S) == 0
        pid = int(pid_path.read_text())
        try:
            wait_for_workers(admin_port, 1)
            first = worker_pids(log_path)[1]
            os.killpg(os.getpgid(pid), signal.SIGUSR1)
            wait_until(lambda: log_path.with_suffix(".1").exists())
            assert not is_gone(first)
            os.kill(first, signal.SIGTERM)
            wait_until(lambda: log_path.exists() and "serving clients" in log_path.read_text())
            assert word(port, "ruok") == "imok"
        finally:
            os.kill(pid, signal.SIGTERM)
            wait_until(lambda: is_gone(pid))
        assert is_gone(worker_pids(log_path)[1])
        notifications = []
        with suppress(BlockingIOError):
            while True:
                notifications.append(systemd.recv(1000, socket.MSG_DONTWAIT).split()[0])
    assert notifications == [b"READY=1", b"STOPPING=1"]
    messages = [json.loads(line)["message"] for line in log_path.read_text().splitlines()]
    assert "worker 1 exited with status 0; restarting it in 0.1 s" in messages
    assert "worker 1: serving clients, with a copy of 4 znodes" in messages
