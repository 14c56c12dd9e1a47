"""Process-level status: version, environment, file descriptors, garbage collection and reactor stalls."""

from __future__ import annotations

import getpass
import os
import platform
import resource
import socket
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime

import znoded
from znoded.common.feature_level import BUILD_ID
from znoded.common.metrics.histogram import Histogram
from znoded.common.metrics.metric import PARENT, Metric, counter, durations, gauge
from znoded.net.blocking import BlockingCall
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.process.garbage_collection import GarbageCollection

#: The ZooKeeper release whose protocol and output we match. Clients use it to decide which requests they may send.
ZOOKEEPER_RELEASE = "3.9.5"
MIB = 1 << 20

INTERVAL_S = 0.1
#: A timer that is later than this counts as a stall. It is one of the histogram's bounds.
STALL_S = 0.1
_BUILT = datetime.fromtimestamp(os.path.getmtime(__file__), UTC)


def version_text() -> str:
    """Return the version as ZooKeeper's tools expect it: `3.9.5-<40 hex digits>, built on <minute> UTC`.

    The digits identify the release of znoded. The time is the modification time of its files.
    """
    return f"{ZOOKEEPER_RELEASE}-{BUILD_ID}, built on {_BUILT:%Y-%m-%d %H:%M} UTC"


def release_text() -> str:
    """Return `version_text` without the build time, which differs between installations."""
    return version_text().partition(",")[0]


def environment() -> dict[str, str]:
    """Return the keys and values that the four-letter word `envi` prints."""
    try:
        user, home = _ACCOUNT.latest()
    except TimeoutError:
        user, home = str(os.getuid()), "<NA>"
    return {
        "zookeeper.version": version_text(),
        "host.name": socket.gethostname(),
        "znoded.version": znoded.__version__,
        "python.version": platform.python_version(),
        "os.name": platform.system(),
        "os.arch": platform.machine(),
        "os.version": platform.release(),
        "user.name": user,
        "user.home": home,
        "user.dir": _working_directory(),
        "os.memory.free": _in_mb(_system_pages("SC_AVPHYS_PAGES")),
        "os.memory.max": _in_mb(_system_pages("SC_PHYS_PAGES")),
        "os.memory.total": _in_mb(_resident_pages()),
    }


def descriptor_metrics() -> Iterator[Metric]:
    """Yield the number of open files and their limit. The number is omitted if unreadable, as when no fd is free."""
    with suppress(OSError):
        count = len(os.listdir("/dev/fd"))
        yield gauge("open_file_descriptor_count", count, "descriptors", "Open files", PARENT)
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    yield gauge("max_file_descriptor_count", limit, "descriptors", "The limit of open files", PARENT)


def garbage_metrics(garbage: GarbageCollection) -> Iterator[Metric]:
    """Yield the count and duration of garbage collection pauses, by generation."""
    for generation, pauses in enumerate(garbage.pauses):
        labels = {"generation": str(generation)}
        yield counter("gc_collections", pauses.count, "collections", "Garbage collections", PARENT, **labels)
        yield counter("gc_pause_seconds", pauses.total_s, "seconds", "Time spent in the collector", PARENT, **labels)
        yield gauge("gc_longest_pause_seconds", pauses.longest_s, "seconds", "The longest GC pause", PARENT, **labels)


def _user_name() -> str:
    try:
        return getpass.getuser()
    except (KeyError, OSError):
        return str(os.getuid())  # a container's uid may have no name


#: The name and home directory of this process's user, which may come from a directory server.
_ACCOUNT = BlockingCall("the user database", lambda: (_user_name(), os.path.expanduser("~")))


def _working_directory() -> str:
    try:
        return os.getcwd()
    except OSError:
        return "<NA>"  # the directory was removed; this is ZooKeeper's text for an unknown value


def _system_pages(name: str) -> int:
    return os.sysconf(name) if name in os.sysconf_names else 0


def _resident_pages() -> int:
    try:
        with open("/proc/self/statm", encoding="ascii") as file:
            return int(file.read().split()[1])
    except OSError:
        return 0  # there is no /proc


def _in_mb(pages: int) -> str:
    return f"{pages * os.sysconf('SC_PAGE_SIZE') // MIB}MB"


class StallMonitor:
    """Measures how long the reactor is blocked, by how late a periodic timer fires.

    A long request, a garbage collection, swapping and CPU starvation all show here.
    """

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._delays = Histogram()
        self._timer = Periodic(reactor, self._record_delay, fixed_delay=True)
        self._due_s = 0.0

    def start(self) -> None:
        self._timer.start(INTERVAL_S, now=False)
        self._due_s = self._timer.due_s

    def stop(self) -> None:
        """Stop measuring. Safe to call before `start`."""
        self._timer.stop()

    def _record_delay(self) -> None:
        self._delays.observe(max(0.0, self._reactor.seconds() - self._due_s))
        self._due_s = self._timer.due_s

    def metrics(self) -> Iterator[Metric]:
        """Yield the histogram of timer delays and the number of stalls."""
        yield durations("reactor_delay_seconds", self._delays, "How late a timer fired", PARENT)
        stalls = self._delays.count_above(STALL_S)
        yield counter("reactor_stalls", stalls, "stalls", "Timers that fired more than 100 ms late", PARENT)
