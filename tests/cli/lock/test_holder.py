"""The holder of `znoded lock` on simulated time: its deadlines, waits and exit statuses. The watchdog is a stand-in."""

import os
import select
import signal
import sys
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.cli.running import Znoded
from tests.recipes.simulated.testbed import simulated
from znoded.cli.connection.zk_client import Connection
from znoded.cli.lock import holder, holder_process, watchdog
from znoded.cli.lock.watchdog import Report
from znoded.recipes import FencedLock, FencedReadLock

LOCK = "/locks/job"


class Job:
    """One `znoded lock`, with a session of 12 s."""

    def __init__(self, sim):
        self.sim, self.other = sim, sim.program().connect(timeout=30)
        self.caller = Mock(group=77, blocked=(2, 5), descriptors=[], finish=sys.exit)
        self.arguments, self.pipes, self.is_killed, self.is_paused = None, [], False, False

    def start(self, *options):
        Znoded("a:2181").ok("lock", LOCK, *options, "--", "work", "hard")
        self.signal, self.kill_caller = self.caller.listen.call_args.args
        self.sim.sleep(0.4)

    def run_holder(self, hold, _if_killed):
        self.outcome = self.sim.start(hold, self.caller).result

    def open(self, any_member, writes, waits):
        assert (any_member, writes, waits) == (False, True, True)
        return nullcontext(self.sim.app.client)

    def popen(self, arguments, env, pass_fds, process_group):
        assert (arguments[7:9], process_group) == (list(map(str, pass_fds)), 0)
        self.arguments, self.token = arguments[9:], int(env["ZNODED_TOKEN"])
        self.pipes = [os.fdopen(os.dup(each), mode, 0) for each, mode in zip(pass_fds, ("rb", "wb"), strict=True)]
        os.set_blocking(self.pipes[0].fileno(), False)
        return SimpleNamespace(pid=0, kill=self.pipes[1].close, wait=lambda: None)

    def poll(self):
        real = select.poll()
        return SimpleNamespace(register=real.register, poll=lambda ms: real.poll(0) or self.sim.sleep(ms / 1000))

    def orders(self):
        return list(watchdog.ORDER.iter_unpack(self.pipes[0].read() or b""))

    def report(self, report, status=0):
        self.pipes[1].write(bytes((report, status)))
        self.sim.sleep(0.4)

    def is_free(self):
        return FencedLock(self.other, LOCK).try_acquire() is not None


@pytest.fixture
def sim(monkeypatch):
    """The simulation. It ends before `monkeypatch`, or its holder would kill the real descendants of this process."""
    with simulated() as testbed:
        yield testbed


@pytest.fixture
def job(monkeypatch, sim):
    job = Job(sim)
    monkeypatch.setattr(Connection, "open", lambda _, **options: job.open(**options))
    monkeypatch.setattr(holder, "subprocess", SimpleNamespace(Popen=job.popen))
    monkeypatch.setattr(holder, "select", SimpleNamespace(poll=job.poll, POLLIN=select.POLLIN))
    monkeypatch.setattr(holder_process, "run_holder", job.run_holder)
    processes = {
        "restore_locale": Mock(),
        "adopt_orphans": Mock(),
        "kill_descendants": lambda: setattr(job, "is_killed", True),
        "is_command_paused": lambda _pid: job.is_paused,
    }
    monkeypatch.setattr(holder, "watchdog", SimpleNamespace(**vars(watchdog) | processes))
    yield job
    for each in job.pipes:
        each.close()


@pytest.mark.parametrize("end", [Report.ENDED, Report.STOPPED_DAEMON])
def test_the_lock_is_held_until_the_background_processes_end(sim, job, end):
    job.start("--owner", "ann", "--grace", "9s")
    owner, stat = job.other.get(sim.children(LOCK)[0])
    assert (owner, job.token, job.arguments) == (b"ann", stat.czxid, ["77", "36", "9.0", "work", "hard"])
    job.signal(signal.SIGINT, True)
    assert job.orders()[-1][:2] == (signal.SIGINT, True)
    job.report(Report.IN_BACKGROUND, 5)
    job.caller.detach.assert_called_once_with(5)
    assert job.caller.leave_group.called
    assert any("__WRIT__" in each for each in sim.children(LOCK)), "Curator's readers wait for it"
    sim.sleep(13)
    assert (job.is_free(), job.is_killed) == (False, False)
    job.report(end, 6)
    status, message = job.outcome()
    assert (status, LOCK in message, job.is_free()) == (6, end is Report.STOPPED_DAEMON, True)
    assert not job.caller.finish_after.called


@pytest.mark.parametrize(("grace_s", "is_paused", "killed_s"), [(0, True, 9), (5, False, 9), (5, True, 14)])
def test_a_command_that_is_cut_off_stops_before_its_session_can_expire(sim, job, grace_s, is_paused, killed_s):
    began_s, job.is_paused = watchdog.now_s(), is_paused
    job.start("--grace", grace_s)
    sim.app.cut()
    sim.until(lambda: job.is_killed)
    number, _, term_s, kill_s = job.orders()[-1]
    assert (number, term_s - began_s, kill_s - began_s) == pytest.approx((0, 7.2, 9), abs=0.3)
    assert killed_s <= watchdog.now_s() - began_s <= killed_s + 0.6
    assert (job.outcome().status, holder.CUT_OFF in job.outcome().message) == (76, True)
    outcome, clean_up = job.caller.finish_after.call_args.args
    sim.app.mend()
    clean_up()
    assert (outcome, sim.app.client.connected, job.is_free()) == (job.outcome(), False, True)


def test_a_command_whose_znode_is_deleted_is_gone_before_the_next_holder_begins(sim, job):
    job.start()
    job.other.delete(sim.children(LOCK)[0])
    FencedLock(job.other, LOCK).acquire()
    assert job.is_killed
    assert (job.outcome().status, holder.LOST in job.outcome().message) == (76, True)


@pytest.mark.parametrize("cause", ["deadline", "watchdog killed", "caller killed"])
def test_the_lock_delay_applies_only_if_the_lock_was_in_doubt(job, cause):
    job.other.create(f"/zookeeper/lock_delay{LOCK}", b"20000", makepath=True)
    job.start()
    if cause == "caller killed":
        job.kill_caller()
        job.orders()
        assert (job.pipes[0].read(), job.is_free()) == (b"", False)
    if cause == "watchdog killed":
        job.pipes[1].close()
    else:
        job.report(Report.STOPPED)
    assert (job.outcome().status, job.is_killed, job.is_free()) == (76, True, cause != "deadline")


@pytest.mark.parametrize("wait_s", [0, 3, 8])
def test_a_wait_has_a_limit(sim, job, wait_s):
    FencedReadLock(job.other, LOCK).acquire()
    with sim.takes(wait_s + 0.35, 0.15):
        job.start("--wait", wait_s, "--timeout", 5)
        assert (job.outcome().status, job.arguments) == (75, None)
    job.start("--wait", wait_s, "--timeout", 5, "--shared")
    job.report(Report.ENDED)
    assert job.outcome() == (0, "")


def test_a_signal_ends_the_wait_unless_it_is_a_resize(sim, job):
    FencedLock(job.other, LOCK).acquire()
    before = sim.children(LOCK)
    job.start()
    for number in signal.SIGWINCH, signal.SIGHUP:
        job.signal(number, False)
        sim.settle()
    assert (job.outcome(), job.arguments, sim.children(LOCK)) == ((129, ""), None, before)


@pytest.mark.parametrize("wait_s", [0, 1])
def test_a_short_wait_gets_a_free_lock_from_a_slow_cluster(sim, job, wait_s):
    assert sim.app.client.connected
    sim.app.latency_s = 0.4
    job.start("--wait", wait_s, "--timeout", 20)
    sim.until(lambda: job.arguments, 20)


def test_a_paused_command_gets_a_new_deadline_after_a_long_outage(sim, job):
    job.start("--grace", 90)
    job.is_paused = sim.server.is_paused = True
    sim.server.run(sim.server.begin_term)
    sim.sleep(60)
    assert job.orders()[-1][3] < watchdog.now_s() - 50
    sim.server.resume()
    sim.until(job.orders, 20)
    assert not job.is_killed


def test_a_caller_that_is_killed_while_connecting_ends_the_holder(sim, job):
    sim.app.stall()
    job.start()
    assert pytest.raises(SystemExit, job.kill_caller).value.code == (143, "")


def test_a_command_does_not_start_after_a_signal_or_the_loss_of_its_lock(job):
    signalled, lost = (holder.LeasedCommand(["work"], job.caller, 0) for _ in range(2))
    signalled.send_signal(signal.SIGINT, False)
    signalled.stop()
    lost.kill("deleted")
    with FencedLock(job.other, LOCK) as lease:
        assert signalled.run(lease) == 130
        pytest.raises(holder.CommandStopped, lost.run, lease).match("deleted")
    assert job.arguments is None


def test_the_lock_delay_applies_if_the_watchdog_is_killed_in_jeopardy(sim, job):
    job.other.create(f"/zookeeper/lock_delay{LOCK}", b"20000", makepath=True)
    job.start()
    sim.app.stall()
    sim.sleep(6.2)
    job.pipes[1].close()
    sim.until(lambda: job.is_killed)
    sim.app.mend()
    assert (job.outcome().status, job.is_free()) == (76, False)
