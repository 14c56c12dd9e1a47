"""Runs Java programs on small heaps, and follows what a load program has had acknowledged."""

import itertools
import subprocess
from collections import defaultdict

from bench import maven, zookeeper
from tests.support.waiting import wait_until
from tests.systems.consumers.web import TIMEOUT_S
from tests.systems.interop.java_programs import QUICK_JVM

SIMPLE_LOGGER = ("org.slf4j:slf4j-api:2.0.13", "org.slf4j:slf4j-simple:2.0.13")
LOG4J_BINDINGS = ("org.apache.logging.log4j:log4j-slf4j-impl", "org.apache.logging.log4j:log4j-slf4j2-impl")


def logging_jars(*coordinates, without=()):
    """The folder of these artifacts, with a logger that writes to standard error and needs no configuration."""
    return maven.jars(*coordinates, *SIMPLE_LOGGER, without=(*zookeeper.OTHER_LOGGERS, *LOG4J_BINDINGS, *without))


def java(jars, *flags, heap_mb=256, folders=()):
    """The start of a command line. `folders` come first on the class path."""
    class_path = ":".join([*map(str, folders), f"{jars}/*"])
    return ["java", *QUICK_JVM, f"-Xmx{heap_mb}m", "-Djava.net.preferIPv4Stack=true", *flags, "-cp", class_path]


def write_properties(path, settings):
    """Leaves out the settings that are None, and returns the path."""
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items() if value is not None))
    return path


def output_of(command, **options):
    """Runs a tool, which must succeed."""
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=TIMEOUT_S, **options)
    assert done.returncode == 0, f"{done.stdout[-5000:]}\n{done.stderr[-5000:]}"
    return done.stdout


class Load:
    """A running program that prints `acked KIND System.nanoTime()` to its log for each acknowledged operation.

    It can be the `workload` of a migration's `Site`.
    """

    def __init__(self, process, log, kinds):
        self._process, self._log, self._kinds = process, log, kinds

    def goes_on(self, step):
        """Waits for two more operations of each kind, so that one has begun after this call."""
        before = self._times()

        def went_on():
            assert self._process.poll() is None, self._end()
            now = self._times()
            return all(len(now[kind]) >= len(before[kind]) + 2 for kind in self._kinds)

        wait_until(went_on, lambda: f"the load to go on after {step}:\n{self._end()}", timeout_s=300, min_pause_s=0.5)

    def pauses_s(self, since_s):
        """The longest time between two acknowledgements of each kind. Java's clock is `time.monotonic`."""
        pairs = {kind: itertools.pairwise(times) for kind, times in self._times().items()}
        return {kind: round(max(b - a for a, b in pairs[kind] if b > since_s), 1) for kind in self._kinds}

    def longest_pause_s(self, since_s):
        print("longest pauses in seconds:", pauses := self.pauses_s(since_s))
        return max(pauses.values())

    def finish(self):
        """Sends a line, on which the program stops, reads everything back and exits with 0."""
        self._process.stdin.write(b"\n")
        self._process.stdin.flush()
        assert self._process.wait(TIMEOUT_S) == 0, self._end()
        print("acknowledged and read back:", {kind: len(times) for kind, times in self._times().items()})

    def _times(self):
        times = defaultdict(list)
        for line in self._log.read_text(errors="replace").split("\n")[:-1]:
            if line.startswith("acked "):
                _, kind, nanoseconds = line.split()
                times[kind].append(int(nanoseconds) / 1e9)
        return times

    def _end(self):
        lines = self._log.read_text(errors="replace").splitlines()
        return "\n".join([line for line in lines if not line.startswith("acked ")][-60:])
