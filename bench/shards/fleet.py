"""Processes with workers, and what their tasks report.

A process reads the lines `start PATH WORKER` and `close PATH WORKER`, and runs them concurrently. It prints lines of
`NANOSECONDS EVENT WORKER SHARD`, by the machine's monotonic clock. The events are `ready` for the process, `started`
and `closed` for a worker, and `running` and `stopped` for a task. Only a task's events have a shard.
"""

from __future__ import annotations

import os
import selectors
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from bench.server import LOG_LINES_SHOWN, REPOSITORY, ServerError

#: A complete assignment is final once no task has started or stopped for so long.
QUIET_S = 1.0
TIMEOUT_S = 60.0
POLL_S = 0.05


class Change(NamedTuple):
    """What happened to the shards after an action."""

    #: Until the last task started; 0 if none did.
    seconds: float
    #: The shards that have another worker than before.
    moved: int
    #: The other shards whose task stopped.
    interrupted: int


@dataclass
class Tasks:
    """The running tasks, and what has happened to them since `begin`."""

    #: Pairs of a shard and a worker.
    running: set[tuple[int, str]] = field(default_factory=set)
    _before: frozenset[tuple[int, str]] = frozenset()
    _stopped: set[tuple[int, str]] = field(default_factory=set)
    _began_ns: int = 0
    _last_start_ns: int = 0

    def begin(self, now_ns: int) -> None:
        self._before, self._stopped = frozenset(self.running), set()
        self._began_ns = self._last_start_ns = now_ns

    def start(self, shard: int, worker: str, at_ns: int) -> None:
        self.running.add((shard, worker))
        self._last_start_ns = max(self._last_start_ns, at_ns)

    def stop(self, shard: int, worker: str) -> None:
        self.running.discard((shard, worker))
        self._stopped.add((shard, worker))

    def forget(self, worker: str) -> None:
        self.running = {each for each in self.running if each[1] != worker}

    def counts(self) -> Counter[str]:
        return Counter(worker for _, worker in self.running)

    def are_served(self, shards: int, workers: set[str], max_spread: int) -> bool:
        """Return whether each shard has one task, and just `workers` have some, in counts within `max_spread`."""
        counts = self.counts()
        is_complete = sorted(shard for shard, _ in self.running) == list(range(shards))
        return is_complete and counts.keys() == workers and max(counts.values()) - min(counts.values()) <= max_spread

    def change(self) -> Change:
        kept = self.running & self._before
        seconds = (self._last_start_ns - self._began_ns) / 1e9
        return Change(seconds, len(self.running - kept), len(kept & self._stopped))


class Fleet:
    """The processes of one library's workers. Close it, also if `launch` fails."""

    def __init__(self, log_path: Path, shards: int, max_spread: int) -> None:
        """`max_spread` is by how much the workers' counts of shards may differ in a final assignment."""
        self._shards = shards
        self._max_spread = max_spread
        self._tasks = Tasks()
        #: The workers that have started, and have not been closed or killed.
        self._started: set[str] = set()
        self._log_path = log_path
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._selector = selectors.DefaultSelector()
        self._ready = 0
        self._last_event_s = 0.0

    def launch(self, command: Sequence[str], groups: Sequence[Sequence[str]]) -> None:
        """Start one process of `command` for each group of workers, and wait until all are ready."""
        for group in groups:
            with self._log_path.open("ab") as log:
                pipe = subprocess.PIPE
                process = subprocess.Popen(command, bufsize=0, cwd=REPOSITORY, stdin=pipe, stdout=pipe, stderr=log)
            self._processes |= dict.fromkeys(group, process)
            self._selector.register(process.stdout, selectors.EVENT_READ, bytearray())
        self._wait_until(lambda: self._ready == len(groups), "the processes were not ready")

    def start_workers(self, path: str, workers: Sequence[str]) -> None:
        self._send("start", path, workers)
        self._wait_until(lambda: self._started.issuperset(workers), "the workers did not start")

    def close_workers(self, path: str, workers: Sequence[str]) -> None:
        self._send("close", path, workers)
        self._wait_until(lambda: self._started.isdisjoint(workers), "the workers did not close")

    def kill(self, worker: str) -> None:
        """Send SIGKILL to the process of a worker that is alone in it."""
        process = self._processes.pop(worker)
        self._selector.unregister(process.stdout)
        _end(process)
        self._started.remove(worker)
        self._tasks.forget(worker)

    def measure(self, action: Callable[[], object], workers: Iterable[str], at_least_s: float) -> Change:
        """Run `action`, and watch until the shards have settled on `workers` and `at_least_s` have passed."""
        self._tasks.begin(time.monotonic_ns())
        action()
        until_s, expected = time.monotonic() + at_least_s, set(workers)

        def has_settled() -> bool:
            is_quiet = time.monotonic() > max(until_s, self._last_event_s + QUIET_S)
            return is_quiet and self._tasks.are_served(self._shards, expected, self._max_spread)

        self._wait_until(has_settled, "the shards were not served evenly", at_least_s + TIMEOUT_S)
        return self._tasks.change()

    def close(self) -> None:
        self._selector.close()
        for process in set(self._processes.values()):
            _end(process)

    def _send(self, command: str, path: str, workers: Iterable[str]) -> None:
        for worker in workers:
            self._processes[worker].stdin.write(f"{command} {path} {worker}\n".encode())

    def _wait_until(self, is_done: Callable[[], bool], failure: str, timeout_s: float = TIMEOUT_S) -> None:
        deadline_s = time.monotonic() + timeout_s
        while not is_done():
            if time.monotonic() > deadline_s:
                raise self._error(f"{failure} within {timeout_s:.0f} s; running tasks: {self._tasks.counts()}")
            time.sleep(POLL_S)  # events have their own times, and reading them in batches takes less CPU time
            for key, _ in self._selector.select(0):
                if not (received := os.read(key.fd, 1 << 16)):
                    raise self._error("a process of the workers has ended")
                *lines, key.data[:] = (key.data + received).split(b"\n")
                for line in lines:
                    self._note(*line.decode().split())

    def _note(self, at_ns: str, event: str, worker: str, shard: str) -> None:
        self._last_event_s = time.monotonic()
        match event:
            case "ready":
                self._ready += 1
            case "started":
                self._started.add(worker)
            case "closed":
                self._started.remove(worker)
            case "running":
                self._tasks.start(int(shard), worker, int(at_ns))
            case "stopped":
                self._tasks.stop(int(shard), worker)

    def _error(self, reason: str) -> ServerError:
        lines = self._log_path.read_text(errors="replace").splitlines()[-LOG_LINES_SHOWN:]
        return ServerError("\n".join([f"{reason}. The end of the workers' log:", *lines]))


def _end(process: subprocess.Popen[bytes]) -> None:
    with process:
        process.kill()
