"""Runs the application's callbacks on a thread pool, so that a slow callback delays no other."""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress

from znoded.common.kazoo_types import KazooLike

IDLE_S = 1.0


class Workers:
    """A thread pool that grows on demand, keeping a spare thread ready while jobs run. Idle threads time out."""

    def __init__(self, client: KazooLike) -> None:
        self._handler = client.handler
        self._guard = threading.Lock()
        self._jobs = client.handler.queue_impl()
        self._idle = 0

    def run(self, job: Callable[[], object]) -> None:
        """Run the job on a pool thread, or on the calling thread if no thread can be started."""
        self._jobs.put(job)
        if not self._provide_idle():
            with suppress(self._handler.queue_empty):
                self._jobs.get_nowait()()

    def _provide_idle(self) -> bool:
        with self._guard:
            if self._idle:
                return True
            self._idle += 1
        try:
            self._handler.spawn(self._work)
        except RuntimeError:
            self._count_idle(-1)
            return False
        return True

    def _count_idle(self, change: int) -> None:
        with self._guard:
            self._idle += change

    def _work(self) -> None:
        while True:
            try:
                job = self._jobs.get(timeout=IDLE_S)
            except self._handler.queue_empty:
                with self._guard:
                    if self._jobs.empty():
                        self._idle -= 1
                        return
                continue
            self._count_idle(-1)
            self._provide_idle()
            job()
            self._count_idle(1)
