"""Finds and ends the threads and processes that tests leave behind.

A leftover thread allocates memory and draws from `random`, and so fails later tests that measure either.
"""

from __future__ import annotations

import ctypes
import os
import threading
from contextlib import suppress

import psutil

from tests.support.waiting import wait_until

#: How long a thread or a process may take to exit.
GRACE_S = 30.0
#: Descendants inherit it, so that they are recognized after their parent has exited.
OWNER_VARIABLE = "STARTED_BY_TEST_PROCESS"


class _Ended(BaseException):
    """Raised in a leftover thread."""


def mark_descendants():
    os.environ[OWNER_VARIABLE] = str(os.getpid())


class Leftovers:
    """What is started from now on and still runs. `shared()` gives the threads and process ids that serve all tests."""

    def __init__(self, shared=tuple):
        self._shared = shared
        self._earlier = {*threading.enumerate(), *psutil.pids()}

    def _threads(self):
        """Return the new threads, but for Python's stand-ins for greenlets and native threads, which never end."""
        new = set(threading.enumerate()).difference(self._earlier, self._shared())
        return [each for each in new if not isinstance(each, threading._DummyThread)]

    def _processes(self):
        """Return the new descendants, each with its command line."""
        found = {}
        for pid in set(psutil.pids()).difference(self._earlier, self._shared()):
            with suppress(psutil.Error):
                process = psutil.Process(pid)
                is_ours = process.ppid() == os.getpid() or process.environ().get(OWNER_VARIABLE) == str(os.getpid())
                if is_ours and process.status() != psutil.STATUS_ZOMBIE:
                    found[process] = " ".join(process.cmdline())
        return found

    def end(self, grace_s=GRACE_S):
        """End those that do not end by themselves, and return a line about each."""
        with suppress(AssertionError):
            wait_until(lambda: not self._threads() and not self._processes(), timeout_s=grace_s)
            return []
        threads, processes = self._threads(), self._processes()
        _end_threads(threads)
        for process in processes:
            with suppress(psutil.Error):
                process.kill()
        return [f"thread {each.name}" for each in threads] + [f"process {each}" for each in processes.values()]


def _end_threads(threads):
    """Make each thread exit as soon as it runs Python code again. That may be much later, so the hook stays."""
    report = threading.excepthook
    threading.excepthook = lambda failure: failure.thread in threads or report(failure)
    for thread in threads:
        ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread.ident), ctypes.py_object(_Ended))
