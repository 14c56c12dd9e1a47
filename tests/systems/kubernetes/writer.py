"""A client that keeps writing, and remembers what was acknowledged."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from tests.support.waiting import wait_until

PAUSE_S = 0.05
TIMEOUT_S = 10
FAILURES = KazooException, KazooTimeoutError


class Writer:
    """`options` are those of Kazoo, and count from the next connection on. After a failure it makes a new one."""

    def __init__(self, hosts: str) -> None:
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.options: dict[str, object] = {"hosts": hosts}
        self.acknowledged: set[str] = set()
        self._is_closed = threading.Event()

    def _run(self) -> None:
        names = (f"write-{number}" for number in count())
        while not self._is_closed.is_set():
            with suppress(*FAILURES), self._connected() as client:
                while not self._is_closed.wait(PAUSE_S):
                    client.create_async(f"/{(name := next(names))}").get(timeout=TIMEOUT_S)
                    self.acknowledged.add(name)

    def close(self) -> None:
        self._is_closed.set()
        self.thread.join()

    def stored(self) -> set[str]:
        """The writes that the cluster has now."""

        def read() -> set[str]:
            with self._connected() as client:
                return set(client.get_children_async("/").get(timeout=TIMEOUT_S))

        return wait_until(read, "a read", ignoring=FAILURES) - {"zookeeper"}

    def check(self) -> None:
        """Writes go on, and none is lost."""
        before = len(self.acknowledged)
        wait_until(lambda: len(self.acknowledged) > before, "a new write")
        acknowledged = self.acknowledged.copy()
        assert not acknowledged - self.stored()

    @contextmanager
    def _connected(self) -> Iterator[KazooClient]:
        client = KazooClient(**self.options, timeout=TIMEOUT_S, connection_retry={"max_tries": -1, "max_delay": 0.5})
        try:
            client.start(TIMEOUT_S)
            yield client
        finally:
            client.stop()
            client.close()
