"""The open-loop driver keeps its schedule, and notices lost sessions and events."""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import socketserver
import struct
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from bench import driver
from bench.driver import DriverError, load, steady
from bench.run import main
from bench.znoded import Znoded
from tests.support.server_process import free_port

pytestmark = [
    pytest.mark.tier("bench-tests"),
    pytest.mark.skipif(shutil.which("cc") is None, reason="there is no C compiler (cc)"),
]

SHORT = {"sessions": 12, "watches": 3, "reads": 400, "writes": 100, "keys": 20, "seconds": 0.6, "warm_up": 0}
FAULTS = ("failed", "unanswered", "expired_sessions", "lost_sessions", "missed_events", "unexpected_events")


@pytest.fixture(scope="module")
def port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    """A real server with the keys, and drivers that are built in a directory of the tests' own."""
    server = Znoded(tmp_path_factory.mktemp("znoded"), free_port(), free_port())
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(driver, "CACHE", tmp_path_factory.mktemp("programs"))
        server.start()
        try:
            load(server.port, "fill", keys=20, connections=1)
            yield server.port
        finally:
            server.stop()


class Relay(socketserver.ThreadingTCPServer):
    """Stands before the server. It can drop events, hold replies, cut its connections or spoil a session's password."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.port = self.server_address[1]
        self.sources: set[str] = set()
        self.drops_events = self.spoils_passwords = False
        self.flowing = threading.Event()
        self.flowing.set()
        self._upstream_port = port
        self._clients: list[socket.socket] = []

    def finish_request(self, client, address) -> None:
        self.sources.add(address[0])
        if address[0] != "127.0.0.1":  # the session that changes the watched znodes is left alone
            self._clients.append(client)
        with socket.create_connection(("127.0.0.1", self._upstream_port)) as server, suppress(OSError):
            threading.Thread(target=self._pass_replies, args=(server, client), daemon=True).start()
            while data := client.recv(65536):
                server.sendall(data)
            server.shutdown(socket.SHUT_RDWR)

    def _pass_replies(self, server: socket.socket, client: socket.socket) -> None:
        with suppress(OSError), server.makefile("rb") as frames:
            is_first = True
            while header := frames.read(4):
                payload = frames.read(int.from_bytes(header))
                self.flowing.wait()
                if is_first and self.spoils_passwords:
                    payload = payload[:20] + bytes(16) + payload[36:]
                is_first = False
                if not (self.drops_events and payload.startswith(struct.pack(">i", -1))):
                    client.sendall(header + payload)

    def cut(self) -> None:
        for client in list(self._clients):
            with suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def relay(port: int) -> Iterator[Relay]:
    with Relay(port) as relay:
        threading.Thread(target=relay.serve_forever, args=(0.01,), daemon=True).start()
        yield relay
        relay.shutdown()


def disturbed(ports: list[int], disturb, **options: float) -> tuple[int, dict]:
    """The exit status and result of a run that `disturb()` meets once its sessions are open."""
    command = driver._command("steady", ports, {**SHORT, **options})
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert json.loads(process.stdout.readline())["sessions"] == SHORT["sessions"]
        disturb()
        result = json.loads(process.stdout.read())
    return process.returncode, result


def test_requests_and_events_are_counted_over_several_processes(relay: Relay) -> None:
    result = steady(relay.port, **SHORT, hot_interval=10, sessions_per_process=5)
    assert relay.sources == {"127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4"}
    assert (result["processes"], result["hot_changes"], result["events"]) == (3, 1, 12)
    assert 140 < result["reads"] < 340
    assert 15 < result["writes"] < 120
    assert not any(result[name] for name in (*FAULTS, "lost_connections", "interrupted", "all_resumed_ms"))
    assert 0 < result["write_gap_ms"] < 1000 * SHORT["seconds"]


def test_a_run_is_void_if_a_process_of_the_driver_gets_no_core(port: int) -> None:
    command = driver._command("steady", [port], {**SHORT, "seconds": 2, "session_timeout_ms": 10_000})
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        process.stdout.readline()
        worker = int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())
        os.kill(worker, signal.SIGSTOP)
        time.sleep(1.5)
        os.kill(worker, signal.SIGCONT)
        output, errors = process.communicate()
    result = json.loads(output)
    assert process.returncode == driver.EXIT_VOID
    assert result["driver_late_ms"] > 1400
    assert 0 < result["driver_cpu_share"] <= result["driver_cores"] < 0.9
    assert f"steady: void: {result['void']}" in errors


def test_a_stall_counts_for_every_request_that_was_due_during_it(relay: Relay) -> None:
    def stall() -> None:
        relay.flowing.clear()
        threading.Timer(0.8, relay.flowing.set).start()

    status, result = disturbed([relay.port], stall)
    assert status == 0
    assert result["reads"] > 140
    assert result["read_max_ms"] >= result["read_p50_ms"] > 100
    assert 100 < result["write_gap_ms"] <= 1000 * SHORT["seconds"]


def test_events_that_never_come_are_missed(relay: Relay) -> None:
    relay.drops_events = True
    with pytest.raises(DriverError, match="missed_events: 36"):
        steady(relay.port, **SHORT, hot_interval=10, drain=0.5)


def test_a_lost_connection_is_a_lost_session(relay: Relay) -> None:
    status, result = disturbed([relay.port], relay.cut)
    assert (status, result["lost_sessions"]) == (1, 12)


def test_sessions_resume_at_the_next_address_with_their_watches(relay: Relay, port: int) -> None:
    status, result = disturbed([relay.port, port], relay.cut, reconnect=1, hot_interval=0.1)
    assert (status, result["lost_connections"], result["reconnects"]) == (0, 6, 6)
    assert result["disconnected_sessions"] == 6
    assert result["all_resumed_ms"] >= result["reconnect_max_ms"] - 0.1 > 0
    assert not any(result[name] for name in FAULTS)


def test_a_session_that_cannot_resume_is_expired(relay: Relay, port: int) -> None:
    relay.spoils_passwords = True
    status, result = disturbed([relay.port, port], relay.cut, reconnect=1)
    assert (status, result["expired_sessions"]) == (1, 6)


def test_without_the_keys_it_says_what_to_do(port: int) -> None:
    with pytest.raises(DriverError, match="run `load fill` first"):
        steady(port, prefix="/nothing")


def test_idle_sessions_ping(port: int) -> None:
    assert steady(port, sessions=3, reads=0, writes=0, seconds=7, session_timeout_ms=4000)["lost_connections"] == 0


def test_the_benchmark_runs_an_open_loop_workload(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bench.run.can_run_zookeeper", lambda: False)
    results = tmp_path / "results.json"
    files = ["--directory", str(tmp_path / "data"), "--json", str(results), "--port", "25980"]
    assert main(["--only", "hot-key", "--sessions", "7", "--rounds", "1", "--seconds", "0.5", *files]) == 0
    (measured,) = json.loads(results.read_text())["open_loop"]
    assert measured["runs"]["znoded"][0]["events"] == 7
    assert "| hot key, znoded" in capsys.readouterr().out
