"""The decisions that the leaders and shard workers of both Python libraries share. No I/O."""

from __future__ import annotations

import inspect
import logging
import math
import os
import socket
from collections.abc import Callable

#: The pause before a candidate queues again, after its task has ended or its campaign has failed.
PAUSE_S = 1.0
#: How long a task may take to stop before that is logged, and how long a close waits for it.
STOP_S = 10.0
#: How long a shard worker waits before it lists the workers, so that those which start together move no shards.
SETTLE_S = 0.05
#: A task's exception is not logged within this time of one of the same class.
REPEAT_S = 60.0


def check_identifier(identifier: object) -> None:
    if not isinstance(identifier, str):
        raise TypeError(f"identifier is {identifier!r}; it must be text")


def identifier_or_default(identifier: str) -> str:
    return identifier or f"{socket.gethostname()}:{os.getpid()}"


def check_task(task: Callable[..., object], *parameters: str) -> None:
    """Raise TypeError unless `task` can be called with so many arguments. Otherwise each term would only log that."""
    if inspect.isgeneratorfunction(task) or inspect.isasyncgenfunction(task):
        raise TypeError("the task has a yield, so calling it would run none of its code")
    try:
        inspect.signature(task, follow_wrapped=False).bind(*parameters)
    except ValueError:  # some built-ins have no signature
        pass
    except TypeError as error:
        raise TypeError(f"the task is called as task({', '.join(parameters)}): {error}") from None


class Failures:
    """Keeps the reason why the leader or shard worker at `path` cannot take part, and logs each new one."""

    def __init__(self, path: str, log: logging.Logger) -> None:
        self.error: Exception | None = None
        self._path = path
        self._log = log

    def note(self, error: Exception) -> None:
        """Record an error. Its kind decides whether it is new, since the text may name any of a thousand shards."""
        previous, self.error = self.error, error
        if type(error) is not type(previous) or getattr(error, "code", None) != getattr(previous, "code", None):
            self._log.warning("%s: cannot take part, and keeps trying: %r", self._path, error)

    def clear(self) -> None:
        self.error = None


class TaskLog:
    """Logs what goes wrong in the task that runs under the lock at `path`."""

    def __init__(self, path: str, log: logging.Logger) -> None:
        self._path = path
        self._log = log
        self._logged_s: dict[type[BaseException], float] = {}

    def failed(self, error: BaseException, now_s: float) -> None:
        if now_s >= self._logged_s.get(type(error), -math.inf) + REPEAT_S:
            self._logged_s[type(error)] = now_s
            self._log.error("%s: the task failed, and is tried again in %g s", self._path, PAUSE_S, exc_info=error)

    def has_not_stopped(self) -> None:
        self._log.warning(
            "%s: the task was told to stop %g s ago, and still runs; its lock is released only when it ends",
            self._path,
            STOP_S,
        )
