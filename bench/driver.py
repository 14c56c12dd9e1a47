"""Builds the load drivers, the null server and the relay with `cc`, and runs them."""

from __future__ import annotations

import json
import shutil
import signal
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path
from types import TracebackType
from typing import Any, Self

SOURCES = Path(__file__).resolve().parent
CACHE = SOURCES.parent / ".cache" / "bench"
FLAGS = ("-O2", "-Wall", "-Wextra", "-std=gnu11", "-pthread")
TLS_FLAGS = ("-DTLS", "-lssl", "-lcrypto")
LOOPBACK = "127.0.0.1"

#: What the driver prints: requests, requests_per_s, p50_ms, p99_ms, max_ms, failed, driver_cpu_share and so on.
Result = dict[str, Any]
#: A loopback port, or those of several servers, over which the connections are spread.
Ports = int | Sequence[int]
#: The counts in a result of the open-loop driver that must be 0.
FAULTS = ("expired_sessions", "lost_sessions", "missed_events", "unexpected_events", "failed", "unanswered")
#: The exit status of `steady`, and of a benchmark, after a run in which the driver fell behind.
EXIT_VOID = 3
#: From this share of a core on, a thread of the closed-loop driver is saturated.
SATURATED_SHARE = 0.9


class DriverError(Exception):
    """The driver could not be built, or a run of it failed; the message is what it said."""


class VoidRun(DriverError):
    """The driver fell behind, so the run says nothing about the servers."""


def exit_status(error: Exception) -> int:
    """The exit status of a benchmark that this error has ended."""
    return EXIT_VOID if isinstance(error, VoidRun) else 1


def void_reason(results: Iterable[Result]) -> str:
    """Why the first void one of these runs is void; empty if the driver kept up in all."""
    return next((result["void"] for result in results if result.get("void")), "")


def driver_cell(results: Sequence[Result]) -> str:
    """A table's cell with the driver's highest CPU share in these runs, and a mark if one of them is void."""
    shares = [result["driver_cpu_share"] for result in results if "driver_cpu_share" in result]
    return f"{max(shares):.0%}{', void' if void_reason(results) else ''}" if shares else ""


def build(name: str, tls: bool = False) -> Path:
    """The program made of NAME.c, compiled anew when it or a header is newer. `tls` needs OpenSSL's headers."""
    source, program = SOURCES / f"{name}.c", CACHE / (f"{name}-tls" if tls else name)
    newest = max(path.stat().st_mtime for path in (source, *SOURCES.glob("*.h")))
    if program.exists() and program.stat().st_mtime >= newest:
        return program
    compiler = shutil.which("cc")
    if compiler is None:
        raise DriverError("no `cc` on the PATH: install a C compiler (Debian: gcc and libc6-dev)")
    CACHE.mkdir(parents=True, exist_ok=True)
    unfinished = program.with_suffix(".new")
    command = [compiler, *FLAGS, "-o", str(unfinished), str(source), "-lm", *(TLS_FLAGS if tls else ())]
    made = subprocess.run(command, capture_output=True, text=True)
    if made.returncode != 0:
        raise DriverError(f"{source} does not compile:\n{made.stderr}")
    unfinished.replace(program)  # a compiler that was interrupted leaves an empty file
    return program


def build_preload(name: str, directory: Path) -> Path:
    """Compile NAME.c into a library for LD_PRELOAD, in this directory."""
    library = directory / f"{name}.so"
    subprocess.run(["cc", *FLAGS, "-shared", "-fPIC", "-o", library, SOURCES / f"{name}.c", "-ldl"], check=True)
    return library


def load(ports: Ports, mode: str, tls: bool = False, /, **options: float | str) -> Result:
    """Run the driver in a mode against loopback ports, with its options by name (`warm_up=0` is `--warm-up 0`)."""
    result = _run(f"load {mode} {options}", _command("load", ports, options, mode, tls=tls))
    share = result["driver_cpu_share"]
    return result | {"void": f"a thread of the driver took {share:.0%} of a core" if share >= SATURATED_SHARE else ""}


def steady(ports: Ports, **options: float | str) -> Result:
    """Run the open-loop driver in the same way. `load(ports, "fill")` must have made its znodes."""
    return _run(f"steady {options}", _command("steady", ports, options))


def _run(name: str, command: list[str]) -> Result:
    run = subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL)
    result: Result = json.loads(run.stdout.splitlines()[-1]) if run.stdout else {}
    if run.returncode != 0 and not result.get("void"):
        raise _error(run.returncode, f"{name}: {run.stderr.strip() or run.returncode}")
    return result


def _error(status: int, message: str) -> DriverError:
    return VoidRun(message) if status == EXIT_VOID else DriverError(message)


class BackgroundLoad:
    """A run of the driver beside something else: `finish` waits for its result, `end` makes it `hold` no longer."""

    def __init__(self, ports: Ports, mode: str, **options: float | str) -> None:
        self._process = subprocess.Popen(
            _command("load", ports, options, mode),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    @property
    def running(self) -> bool:
        return self._process.poll() is None

    def first_line(self) -> Result:
        """The line that `hold` prints once its sessions are open."""
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        if not line:
            raise DriverError(f"load: {self._process.communicate()[1].strip()}")
        result: Result = json.loads(line)
        return result

    def finish(self) -> Result:
        output, errors = self._process.communicate()
        if self._process.returncode != 0:
            raise DriverError(f"load: {errors.strip() or self._process.returncode}")
        result: Result = json.loads(output)
        return result

    def end(self) -> None:
        """Close the driver's input and wait until it has closed its sessions."""
        self._process.communicate()


class BackgroundSteady:
    """A run of the open-loop driver. The block begins when its sessions are open, and ends the driver if it still runs.

    `opened` is the driver's first line.
    """

    def __init__(self, ports: Ports, tls: bool = False, /, **options: float | str) -> None:
        self._command = _command("steady", ports, options, tls=tls)

    def __enter__(self) -> Self:
        self._process = subprocess.Popen(
            self._command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        )
        assert self._process.stdout is not None
        if not (line := self._process.stdout.readline()):
            raise self._no_result(self._process.communicate()[1])
        self.opened: Result = json.loads(line)
        return self

    def finish(self) -> Result:
        """Wait for the result. Faults are counted in it; DriverError is raised only if there is none."""
        output, errors = self._process.communicate()
        if not output:
            raise self._no_result(errors)
        return {**self.opened, **json.loads(output)}

    def _no_result(self, errors: str) -> DriverError:
        return _error(self._process.returncode, errors.strip() or "steady: it ended without a result")

    def __exit__(self, *_: object) -> None:
        if self._process.returncode is None:
            self._process.kill()
            self._process.communicate()


class NullServer:
    """The server that does nothing, on a loopback port."""

    def __init__(self, port: int, size_bytes: int = 100) -> None:
        self.port = port
        self.size_bytes = size_bytes
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        self._process = subprocess.Popen(
            [build("null_server"), str(self.port), str(self.size_bytes)], stdout=subprocess.PIPE
        )
        assert self._process.stdout is not None
        self._process.stdout.readline()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        assert self._process is not None
        self._process.send_signal(signal.SIGTERM)
        self._process.communicate()


class Relay:
    """Forwards each port of `routes` to its target on the loopback interface, at first without a delay."""

    def __init__(self, routes: dict[int, int]) -> None:
        self._routes = [f"{port}:{target}" for port, target in routes.items()]
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self._process = subprocess.Popen(
            [build("relay"), *self._routes], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0
        )
        self._wait_until_ready()

    def delay(self, round_trip_ms: float) -> None:
        """From now on, hold back what passes in either direction for half of this time."""
        assert self._process is not None
        assert self._process.stdin is not None
        self._process.stdin.write(f"{round_trip_ms}\n".encode())
        self._wait_until_ready()

    def stop(self) -> None:
        if self._process is not None:
            self._process.communicate()
            self._process = None

    def _wait_until_ready(self) -> None:
        assert self._process is not None
        assert self._process.stdout is not None
        if not self._process.stdout.readline():
            raise DriverError(f"the relay for {' '.join(self._routes)} has ended")


def _command(program: str, ports: Ports, options: dict[str, float | str], *mode: str, tls: bool = False) -> list[str]:
    pairs = (pair for name, value in options.items() for pair in (f"--{name.replace('_', '-')}", str(value)))
    addresses = ",".join(f"{LOOPBACK}:{port}" for port in ([ports] if isinstance(ports, int) else ports))
    return [str(build(program, tls)), addresses, *mode, *pairs]
