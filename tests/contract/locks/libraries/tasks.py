"""What the Python libraries share for leader loops and shard workers."""

from contextlib import contextmanager
from itertools import count
from types import SimpleNamespace

from tests.contract.locks.libraries.base import ENDED, RUNS, Library, Task

LINGER_POLL_S = 0.05


class TaskLog:
    """The calls of one loop's task, of which the first `failures` raise."""

    def __init__(self, failures):
        self.calls, self._failures, self._numbers = [], failures, count()

    @contextmanager
    def call(self, shard, lease):
        self.calls.append(call := SimpleNamespace(shard=shard, lease=lease, phase=RUNS))
        try:
            if next(self._numbers) < self._failures:
                raise RuntimeError("the task fails")
            yield call
        finally:
            call.phase = ENDED


class PythonLibrary(Library):
    """`serve` sets `worker` and `task_log`."""

    lingers = False

    def tasks(self):
        return [Task(each.shard, each.lease.token, each.phase, each.lease.standing) for each in self.task_log.calls]

    def linger(self, lingers):
        self.lingers = lingers

    def error(self):
        return self.worker.error

    def leave(self):
        self.stop(self.worker)
