"""The clients of a failover drill: each holds a lock and writes continuously."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from itertools import pairwise
from typing import Any

from kazoo.exceptions import CancelledError
from kazoo.protocol.states import KazooState

from znoded.cli.connection.zk_client import ERRORS, Connection

WRITE_PAUSE_S = 0.01


def longest_gap_s(times_s: Iterable[float], start_s: float, end_s: float) -> float:
    """The longest time without an acknowledged write that overlaps the period from `start_s` to `end_s`."""
    times_s = sorted(times_s)
    last_before_s = max((each for each in times_s if each <= start_s), default=start_s)
    marks_s = [last_before_s, *(each for each in times_s if start_s < each < end_s), end_s]
    return max(later - earlier for earlier, later in pairwise(marks_s))


class DrillClient:
    """One session. Its znodes lie below `path`."""

    def __init__(self, connection: Connection, client: Any, path: str, first_host: str) -> None:
        self._connection = connection
        self._client = client
        self._path = path
        self.first_host = first_host
        self.session_id: int = client.client_id[0]
        self.acknowledged_s: list[float] = []
        self.reconnects = 0
        self.has_expired = False
        self.lost_writes = False
        self.token = 0
        self._version = 0
        self._lock = client.Lock(f"{path}/lock", "drill holder")
        self._stopping = threading.Event()
        self._writer = threading.Thread(target=self._write, daemon=True)
        self._successor_token = 0
        self._is_released = False
        self._was_overtaken = False
        self._handed_over = threading.Event()
        client.add_listener(self._state_changed)

    def start(self, rival: DrillClient) -> None:
        """Take the lock, queue `rival` behind it, and begin to write."""
        result = self._connection.result
        result(self._client.create_async(f"{self._path}/counter", makepath=True))
        self._lock.acquire(timeout=self._connection.timeout_s)
        self.token = result(self._client.exists_async(f"{self._lock.path}/{self._lock.node}")).czxid
        self._rival_lock = rival._client.Lock(self._lock.path, "drill waiter")
        threading.Thread(target=self._wait_for_lock, daemon=True).start()
        self._writer.start()

    def _state_changed(self, state: str) -> None:
        self.reconnects += state == KazooState.SUSPENDED
        self.has_expired |= state == KazooState.LOST

    def _write(self) -> None:
        while not self._stopping.wait(WRITE_PAUSE_S):
            with suppress(*ERRORS):
                version = self._connection.result(self._client.set_async(f"{self._path}/counter", b"")).version
                self.acknowledged_s.append(time.monotonic())
                self.lost_writes |= version <= self._version
                self._version = version

    def _wait_for_lock(self) -> None:
        lock = self._rival_lock
        with suppress(CancelledError, *ERRORS):
            lock.acquire()
            self._was_overtaken = not self._is_released
            self._successor_token = lock.client.retry(lock.client.exists, f"{lock.path}/{lock.node}").czxid
            self._handed_over.set()

    def stop(self) -> None:
        """Stop writing."""
        self._stopping.set()

    def check_lock(self) -> str:
        """Release the lock. Returns what went wrong with it; empty if it was held throughout and then passed on."""
        node = f"{self._lock.path}/{self._lock.node}"
        try:
            stat = self._connection.result(self._client.exists_async(node))
            if stat is None or stat.czxid != self.token:
                return "lost"
            self._is_released = True
            self._connection.result(self._client.delete_async(node))
        except ERRORS:
            return "cannot be checked"
        if not self._handed_over.wait(self._connection.timeout_s):
            return "not passed on to the waiter"
        if self._was_overtaken:
            return "held twice"
        return "" if self._successor_token > self.token else "token did not grow"
