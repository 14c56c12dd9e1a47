"""Measures the cluster's load: every server process counts its requests for an interval, and the counts are merged."""

from __future__ import annotations

import secrets
from math import isfinite
from random import Random
from typing import NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.python.failure import Failure

from znoded.net.reactor.interface import Reactor
from znoded.status.cluster_survey import ClusterSurvey, Reply
from znoded.status.load.recording import MIN_SLICE_S, TOPIC
from znoded.status.load.rows import MEASURES, Counts, Key, add_to, downsample
from znoded.tree.paths import check_path

#: The most rows that a measurement keeps, over all processes.
MAX_MERGED_ROWS = 4000
#: A caller joins a measurement at most this old and less than half done. This keeps polling viewers in step.
JOIN_S = 0.5
#: Counts are scaled down if a process recorded beyond this multiple of the interval, as when another was slow.
TOLERANCE = 1.1


class NamedClient(NamedTuple):
    """A client and the process that serves it. An HTTP API client has no session id and no port."""

    process: str
    session_id: int
    host: str
    port: int
    login: str


class Process(NamedTuple):
    """A server process that was asked for its request counts. `error` is empty if it responded."""

    name: str
    error: str


class Measurement(NamedTuple):
    """The cluster's request counts over one interval, by (client, path). Callers share it: do not modify it."""

    rows: dict[Key, Counts]
    processes: list[Process]


class Measurements:
    """Runs load measurements. Callers with the same interval and path at about the same time share one run."""

    def __init__(self, survey: ClusterSurvey, reactor: Reactor) -> None:
        self._survey = survey
        self._reactor = reactor
        self._random = Random()
        #: The newest running measurement for each (interval, path): its start time and its waiting callers.
        self._latest: dict[tuple[float, bytes], tuple[float, list[Deferred[Measurement]]]] = {}

    def join(self, interval_s: float, top: bytes) -> Deferred[Measurement]:
        """Measure the load in the subtree `top`, joining an identical measurement if one has just started."""
        key, now_s = (interval_s, top), self._reactor.seconds()
        done: Deferred[Measurement] = Deferred()
        if key in self._latest and 0 <= now_s - self._latest[key][0] < min(JOIN_S, interval_s / 2):
            self._latest[key][1].append(done)
            return done
        running = self._latest[key] = now_s, [done]

        def deliver(result: Measurement | Failure) -> None:
            if self._latest.get(key) is running:
                del self._latest[key]
            for caller in running[1]:
                caller.callback(result)

        Deferred.fromCoroutine(self._measure(interval_s, top)).addBoth(deliver)
        return done

    async def _measure(self, interval_s: float, top: bytes) -> Measurement:
        mark = secrets.token_hex(8)
        await self._survey.ask(TOPIC, {"mark": mark, "interval_s": interval_s})
        await deferLater(self._reactor, interval_s)
        rows: dict[Key, Counts] = {}
        processes = []
        for reply in await self._survey.ask(TOPIC, {"since": mark, "path": top.decode()}):
            error = reply.error or ("" if reply.answer else "missed the start of the interval")
            own: dict[Key, Counts] = {}
            if not error:
                try:
                    own = _rows_of(reply, interval_s, top)
                except (ValueError, TypeError, LookupError, AttributeError, OverflowError):
                    error = "gave an answer that cannot be read"
            for key, counts in own.items():
                add_to(rows, key, counts)
            processes.append(Process(reply.name, error))
        return Measurement(downsample(rows, MAX_MERGED_ROWS, self._random), processes)


def _rows_of(reply: Reply, interval_s: float, top: bytes) -> dict[Key, Counts]:
    """Parse one process' reply into load counts by (client, path). Raises various errors if it is malformed.

    A path that is invalid or outside the subtree `top` is replaced with b"".
    """
    seconds = float(reply.answer["seconds"])
    scale = interval_s / seconds if seconds > interval_s * TOLERANCE + MIN_SLICE_S else 1
    clients = [
        NamedClient(reply.name, int(session_id), str(host), int(port), str(login))
        for session_id, host, port, login in reply.answer["clients"]
    ]
    rows: dict[Key, Counts] = {}
    for index, text, *numbers in reply.answer["rows"]:
        path, counts = text.encode(), tuple(float(number) * scale for number in numbers)
        if len(counts) != len(MEASURES) or not all(isfinite(count) and 0 <= count < 1e18 for count in counts):
            raise ValueError(counts)
        is_valid = check_path(path) and (path + b"/").startswith(top.rstrip(b"/") + b"/")
        add_to(rows, (clients[index], path if is_valid else b""), counts)
    return rows
