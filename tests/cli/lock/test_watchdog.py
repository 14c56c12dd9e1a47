"""A real watchdog and real commands, on a clock that the test sets."""

import os
import select
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.server_process import ROOT
from tests.support.waiting import WAIT_TIMEOUT_S, wait_until
from znoded.cli.lock import watchdog
from znoded.cli.lock.watchdog import Report

#: The time in seconds is the size of a file.
LAUNCHER = """
import os, sys, time
time.clock_gettime = lambda _: os.path.getsize("clock")
exec(open(sys.argv.pop(1)).read())
"""
#: Prints its process id, then the number of each signal, and outlives them all.
LISTENER = """
import _signal as signal, posix
signal.alarm(600)
signal.pthread_sigmask(signal.SIG_BLOCK, numbers := {signal.SIGINT, signal.SIGTERM, signal.SIGWINCH})
posix.write(1, b"%d\\n" % posix.getpid())
while True: posix.write(1, b"%d\\n" % signal.sigwait(numbers))
"""
PYTHON = sys.executable, "-I", "-S", "-c"
LISTEN = shlex.join([*PYTHON, LISTENER])


def state(pid):
    """Return the letter of a process's state; Z also if it is gone."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0]
    except OSError:
        return "Z"


def is_readable(pipe, timeout_s=WAIT_TIMEOUT_S):
    poll = select.poll()
    poll.register(pipe, select.POLLIN)
    return bool(poll.poll(1000 * timeout_s))


class Watched:
    """A watchdog that starts at the time 100. Its first deadlines are 110 and 120."""

    def __init__(self, directory):
        self.clock, self.deadlines = directory / "clock", (110, 120)
        self.clock.write_bytes(bytes(100))
        self.pipes = [os.fdopen(*each, 0) for _ in range(2) for each in zip(os.pipe(), ("rb", "wb"), strict=True)]
        self.unread, self.orders, self.reports, self.their_reports = self.pipes

    def start(self, *command, grace_s=0):
        theirs = self.unread.fileno(), self.their_reports.fileno()
        line = [*PYTHON, LAUNCHER, watchdog.__file__, *map(str, (*theirs, 0, 0, grace_s)), *command]
        self.process = subprocess.Popen(
            line, 0, stdout=subprocess.PIPE, pass_fds=theirs, cwd=self.clock.parent, start_new_session=True
        )
        self.their_reports.close()
        self.order()

    def script(self, text, **options):
        self.start("sh", "-c", text, **options)
        return self.printed()

    def order(self, number=0):
        self.orders.write(watchdog.ORDER.pack(number, False, *self.deadlines))

    def at(self, time_s):
        """Set the clock, and wait until the watchdog has acted on it."""
        os.truncate(self.clock, time_s)
        self.order()
        wait_until(lambda: (not is_readable(self.unread, 0) and state(self.process.pid) == "S") or self.has_ended())

    def has_ended(self):
        return self.process.poll() is not None

    def printed(self):
        assert is_readable(self.process.stdout)
        return int(self.process.stdout.readline())

    def is_undisturbed(self):
        self.order(signal.SIGWINCH)
        return self.printed() == signal.SIGWINCH

    def report(self):
        assert is_readable(self.reports)
        return tuple(self.reports.read(2))

    def run_to_report(self):
        wait_until(lambda: is_readable(self.reports, 0) or self.at(self.clock.stat().st_size + 1))
        return self.report()


@pytest.fixture
def watched(tmp_path):
    yield (watched := Watched(tmp_path))
    with watched.process:
        watched.process.kill()
    for each in watched.pipes:
        each.close()


@pytest.mark.parametrize(("command", "status"), [("sh -c 'kill -PIPE $$'", 141), ("./absent", 127), ("./clock", 126)])
def test_the_status_is_that_of_a_shell(watched, command, status):
    watched.start(*shlex.split(command))
    assert watched.report() == (Report.ENDED, status)


def test_nothing_starts_after_its_deadline(watched):
    watched.deadlines = 100, 120
    watched.start("echo")
    watched.at(100)
    watched.order(signal.SIGHUP)
    assert (watched.report(), watched.process.stdout.read()) == ((Report.ENDED, 129), b"")


def test_all_descendants_get_sigterm_and_sigkill_at_the_deadlines(watched):
    pids = watched.script(f"(setsid {LISTEN} &); exec {LISTEN}"), watched.printed()
    watched.at(109)
    assert watched.is_undisturbed()
    watched.at(110)
    assert watched.printed() == watched.printed() == signal.SIGTERM
    watched.at(119)
    assert watched.is_undisturbed()
    watched.at(120)
    assert (watched.report()[0], *map(state, pids)) == (Report.STOPPED, "Z", "Z")


@pytest.mark.parametrize(("deadlines", "killed_s"), [((110, 120), 102), ((100.5, 101), 101)])
def test_without_a_holder_the_command_has_two_seconds_at_most(watched, deadlines, killed_s):
    watched.deadlines = deadlines
    pid = watched.script(f"exec {LISTEN}")
    watched.orders.close()
    assert watched.printed() == signal.SIGTERM
    os.truncate(watched.clock, killed_s)
    watched.process.send_signal(signal.SIGCHLD)
    assert (watched.report()[0], state(pid)) == (Report.STOPPED, "Z")


def test_the_process_group_gets_signals_and_dies_with_the_watchdog(watched):
    pids = watched.script(f"{LISTEN} & exec {LISTEN}"), watched.printed()
    assert watched.is_undisturbed()
    watched.order(signal.SIGTERM)
    assert watched.printed() == watched.printed() == signal.SIGTERM
    watched.process.kill()
    wait_until(lambda: set(map(state, pids)) == {"Z"})


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_a_command_is_paused_in_its_grace_and_runs_only_with_a_new_deadline(watched, is_interrupted):
    pids = watched.script(f"{LISTEN} & exec {LISTEN}", grace_s=30), watched.printed()
    watched.at(110)
    wait_until(lambda: set(map(state, pids)) == {"T"})
    watched.at(139)
    watched.deadlines = 150, 160
    watched.at(139)
    assert watched.is_undisturbed()
    watched.at(165)
    wait_until(lambda: set(map(state, pids)) == {"T"})
    if is_interrupted:
        watched.order(signal.SIGINT)
    else:
        watched.at(180)
    assert (watched.report()[0], watched.process.stdout.read()) == (Report.STOPPED, b"")


@pytest.mark.parametrize(
    ("prefix", "redirect", "report"),
    [
        ("", ">/dev/null", Report.IN_BACKGROUND),
        ("setsid", "", Report.IN_BACKGROUND),
        ("setsid", ">/dev/null", Report.STOPPED_DAEMON),
    ],
)
def test_background_processes_are_waited_for_and_a_daemon_is_stopped(watched, prefix, redirect, report):
    watched.deadlines = 1e9, 2e9
    pid = watched.script(f"{prefix} sh -c 'echo $$ >&3; exec sleep 600' 3>&1 {redirect} & exit 3")
    wait_until(lambda: Path(f"/proc/{pid}/comm").read_text() == "sleep\n")
    assert watched.run_to_report() == (report, 3)
    if report is Report.IN_BACKGROUND:
        os.kill(pid, signal.SIGKILL)
        assert watched.report() == (Report.ENDED, 3)
    assert state(pid) == "Z"


def test_only_a_process_with_children_has_descendants():
    program = """
import os, subprocess
from znoded.cli.lock.watchdog import descendants
assert not descendants()
with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
    assert descendants()[child.pid].parent == os.getpid()
    child.kill()
    os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
    assert descendants()[child.pid].state == b"Z"
assert child.returncode == -9 and not descendants()
"""
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, check=True)
