"""Starts, probes and signals one znoded server process on loopback.

Signals that Windows lacks are looked up by name, to satisfy mypy. On Windows the constructor raises an error.
"""

from __future__ import annotations

import http.client
import os
import signal
import socket
import subprocess
import time
import tomllib
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import NoReturn, Self

from znoded.common.word_client import parse_mode, send_word
from znoded.library_core.forks import Origin
from znoded.testing.control import send_command
from znoded.testing.ports import HOST, endpoint, free_port
from znoded.testing.program import server_command, server_environment
from znoded.testing.reaper import spawn
from znoded.testing.settings import ApiAddress, api_address

START_TIMEOUT_S = 120.0
STOP_TIMEOUT_S = 30.0
POLL_INTERVAL_S = 0.02
PAUSE_POLL_INTERVAL_S = 0.001
PROBE_TIMEOUT_S = 1.0


class Process:
    """Runs a znoded server as a subprocess, with its files in `directory`. A `with` block starts and stops it.

    `toml` is the server's configuration, except for the data directory and the client and admin listeners, which this
    class sets. If the test process forks, the child can connect to the server, but cannot stop or restart it.
    """

    def __init__(self, directory: Path, toml: str = "", port: int | None = None, admin_port: int | None = None) -> None:
        self.directory = directory.absolute()
        self.port = port or free_port()
        self.admin_port = admin_port or free_port()
        self.address = f"{HOST}:{self.port}"
        self.data_dir = self.directory / "data"
        self.log_path = self.directory / "znoded.log"
        self.paused = False
        self._config_path = self.directory / "member.toml"
        placeholder = 'data_dir = "data"\n'  # a server refuses an empty file; --data-dir overrides this key
        self._config_path.write_text(toml if "=" in toml else placeholder, encoding="utf-8")
        self._toml = toml
        self._origin = Origin()
        self._process: subprocess.Popen[bytes] | None = None
        self._control: socket.socket | None = None

    def __repr__(self) -> str:
        if self._origin.is_inherited:
            state = "inherited"
        else:
            state = "paused" if self.paused else "running" if self.running else "stopped"
        return f"<{type(self).__name__} {self.address} {state}>"

    @property
    def hosts(self) -> str:
        """The connection string for a ZooKeeper client."""
        return self.address

    @property
    def admin_url(self) -> str:
        return f"http://{HOST}:{self.admin_port}"

    @property
    def api_hosts(self) -> str:
        """The HTTP API's `HOST:PORT`, for `asyncio_client` and `twisted_client`."""
        return str(self._api().address)

    @property
    def api_url(self) -> str:
        return f"{self._api().scheme}://{self.api_hosts}"

    @property
    def api_port(self) -> int:
        return self._api().address.port

    def _api(self) -> ApiAddress:
        if address := api_address(tomllib.loads(self._toml)):
            return address
        raise RuntimeError(f"znoded at {self.address} has no HTTP API on a TCP port; leave api.listen out of config")

    @property
    def pid(self) -> int:
        return (self._process or self._started()).pid

    def _own_process(self) -> subprocess.Popen[bytes] | None:
        """Return the subprocess, if launched. Raises ForkError after a fork, since only the parent can manage it."""
        self._origin.check(f"znoded at {self.address}", "use only its addresses here, or make a new one")
        return self._process

    @property
    def launched(self) -> bool:
        """Whether the process was started and not yet stopped or killed by us. It may have exited by itself."""
        return self._own_process() is not None

    @property
    def running(self) -> bool:
        """Whether the process is alive, paused or not."""
        return self.launched and self._started().poll() is None

    def log(self) -> str:
        """Return the server's whole log, including that of earlier runs."""
        return self.log_path.read_text(encoding="utf-8", errors="replace") if self.log_path.exists() else ""

    def start(self) -> None:
        """Start the server if it is not running, and wait until it serves. Raises RuntimeError, with the log."""
        if not self.running:
            self.launch()
        self.wait_until_it_serves()

    def launch(self) -> None:
        """Start the server process without waiting for it to be ready."""
        if self.running:
            raise RuntimeError(f"znoded at {self.address} is running already")
        if not self.directory.is_dir():
            raise RuntimeError(f"znoded at {self.address} was closed and its directory removed; make a new one")
        self.kill()  # clean up after a previous process that exited by itself
        command = self._command()
        self._control, theirs = socket.socketpair()
        with theirs, self.log_path.open("ab") as log:
            self._process = spawn(
                command, cwd=self.directory, env=self._environment(), stdin=theirs, stdout=log, stderr=log
            )

    def _command(self) -> list[str]:
        return [
            *server_command(),
            "serve",
            "--test-control",
            f"--config={self._config_path}",
            f"--data-dir={self.data_dir}",
            f"--client={endpoint(self.port)}",
            f"--admin={endpoint(self.admin_port)}",
        ]

    def _environment(self) -> dict[str, str]:
        return server_environment()

    def wait_until_it_serves(self) -> None:
        """Wait until the server is ready for clients. On timeout, kill it and raise RuntimeError with its log."""
        self.wait_until(self.serves)

    def wait_until(self, has_started: Callable[[], bool]) -> None:
        """Poll until `has_started()` is true. On timeout, kill the server and raise RuntimeError with its log."""
        self._started()
        if self.paused:
            raise RuntimeError(f"znoded at {self.address} is paused; call resume()")
        deadline_s = time.monotonic() + START_TIMEOUT_S
        while not has_started():
            self.check_alive()
            if time.monotonic() > deadline_s:
                self._fail(f"is not ready after {START_TIMEOUT_S:.0f} s")
            time.sleep(POLL_INTERVAL_S)

    def check_alive(self) -> None:
        """Raise RuntimeError, with the server's log, if the process has exited by itself."""
        if self.launched and (status := self._started().poll()) is not None:
            self._fail(f"exited with status {status}")

    def _fail(self, reason: str) -> NoReturn:
        self.kill()
        raise RuntimeError(f"znoded at {self.address} {reason}; its log:\n{self.log()}")

    def serves(self) -> bool:
        """Return whether the server reports on /readyz that it is ready for clients."""
        return self.probe("/readyz") == http.client.OK

    def probe(self, path: str) -> int | None:
        """GET `path` from the admin listener, and return the HTTP status, or None if there is no response."""
        try:
            with closing(http.client.HTTPConnection(HOST, self.admin_port, timeout=PROBE_TIMEOUT_S)) as connection:
                connection.request("GET", path, headers={"Connection": "close"})
                response = connection.getresponse()
                response.read()
                return response.status
        except (OSError, http.client.HTTPException):
            return None

    def mode(self) -> str:
        """Return the server's role: `leader`, `follower`, `observer` or `standalone`, or "" if it reports none."""
        try:
            return parse_mode(send_word((HOST, self.port), b"srvr", PROBE_TIMEOUT_S))
        except (TimeoutError, ConnectionError):
            return ""

    def stop(self) -> int | None:
        """Stop the server with SIGTERM, keeping its data. Return the exit status, or None if it was already stopped."""
        return self.end(signal.SIGTERM) if self.launched else None

    def kill(self) -> None:
        """Kill the server with SIGKILL, keeping its data."""
        if self.launched:
            self.end(signal.Signals["SIGKILL"])

    def end(self, signal_number: signal.Signals) -> int:
        """Send a signal, wait for the process to exit, and return its status."""
        process = self._started()
        try:
            process.send_signal(signal_number)
            self.resume()
            return process.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            message = f"znoded at {self.address} did not exit within {STOP_TIMEOUT_S:.0f} s of {signal_number.name}"
            raise RuntimeError(f"{message}; its log:\n{self.log()}") from None
        finally:
            process.kill()
            process.wait()
            self._process = None
            if self._control is not None:
                self._control.close()

    def restart(self) -> None:
        """Stop the server, and start it again with the same data and ports."""
        self.stop()
        self.start()

    def pause(self) -> None:
        """Freeze the server with SIGSTOP. Its connections stay open, but get no responses."""
        process = self._started()
        process.send_signal(signal.Signals["SIGSTOP"])
        deadline_s = time.monotonic() + STOP_TIMEOUT_S
        while self.running and _can_run(process.pid):
            if time.monotonic() > deadline_s:
                self._fail(f"has not stopped {STOP_TIMEOUT_S:.0f} s after SIGSTOP")
            time.sleep(PAUSE_POLL_INTERVAL_S)
        self.check_alive()
        self.paused = True

    def resume(self) -> None:
        """Unfreeze the server after `pause()`."""
        if self.launched and self.paused:
            self._started().send_signal(signal.Signals["SIGCONT"])
            self.paused = False

    def disconnect_clients(self) -> None:
        """Close every client connection. Sessions live on, and clients can reconnect at once."""
        if not self.running or self.paused or self._control is None:
            raise RuntimeError(f"znoded at {self.address} is stopped or paused, so it cannot close connections")
        if tomllib.loads(self._config_path.read_text(encoding="utf-8")).get("client", {}).get("workers"):
            raise RuntimeError("disconnect_clients() does not reach the connections of client.workers; use restart()")
        send_command(self._control, self._ports_without_clients(), STOP_TIMEOUT_S)

    def _ports_without_clients(self) -> list[int]:
        return [self.admin_port]

    def _started(self) -> subprocess.Popen[bytes]:
        if (process := self._own_process()) is None:
            raise RuntimeError(f"znoded at {self.address} is not running")
        return process

    def close(self) -> None:
        """Stop the server, as at the end of a `with` block. Does nothing in a forked process."""
        if not self._origin.is_inherited:
            self.stop()

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _can_run(pid: int) -> bool:
    """Return whether any thread of the process has yet to stop after SIGSTOP. False if the state is unavailable.

    `waitpid` cannot be used: gevent's SIGCHLD handler consumes the stop notification and drops it.
    """
    states = []
    try:
        for thread in os.listdir(f"/proc/{pid}/task"):
            with suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
                states.append(Path(f"/proc/{pid}/task/{thread}/stat").read_bytes().rpartition(b") ")[2])
    except OSError:
        with suppress(OSError):
            states = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True).stdout.split()
    return any(not state.startswith((b"T", b"t")) for state in states)
