"""Periodic jobs get into step, share timers, and do not disturb each other."""

from itertools import pairwise

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from znoded.net.reactor.periodic import Periodic


def started(clock, interval_s, rests=False):
    """A job, and the times of its runs in ms."""
    times_ms = []
    job = Periodic(clock, lambda: times_ms.append(round(clock.seconds() * 1000)), rests)
    job.start(interval_s, now=False)
    return job, times_ms


@pytest.mark.parametrize("interval_ms", [100, 200, 1000, 3000])
@pytest.mark.parametrize("offset_ms", [0, 1, 37, 99, 951])
def test_a_job_gets_into_step_and_is_never_late_or_much_early(interval_ms, offset_ms):
    clock = Clock()
    _, first_ms = started(clock, 0.1)
    clock.pump([0.001] * offset_ms)
    _, times_ms = started(clock, interval_ms / 1000)
    clock.pump([0.001] * 12 * interval_ms)
    assert all(0.9 * interval_ms <= b - a <= interval_ms for a, b in pairwise([offset_ms, *times_ms]))
    assert set(times_ms[-2:]) <= set(first_ms)


def test_jobs_share_a_timer_which_ends_with_the_last_one():
    clock = Clock()
    jobs = [started(clock, 0.1)[0] for _ in range(3)]
    for job in jobs:
        assert len(clock.getDelayedCalls()) == 1
        job.stop()
        job.stop()
    assert not clock.getDelayedCalls()


@pytest.mark.parametrize(("rests", "expected_ms"), [(False, [570, 600, 700]), (True, [570, 660, 750])])
def test_missed_runs_are_not_made_up_for(rests, expected_ms):
    clock = Clock()
    _, times_ms = started(clock, 0.1, rests)
    clock.pump([0.57] + [0.001] * 200)
    assert times_ms == expected_ms


def test_a_job_that_an_earlier_one_of_its_tick_stops_does_not_run():
    clock = Clock()
    first = Periodic(clock, lambda: (first.stop(), second.stop()))
    first.start(0.1, now=False)
    second, times_ms = started(clock, 0.1)
    clock.advance(0.1)
    assert (times_ms, clock.getDelayedCalls()) == ([], [])


def test_a_job_that_raises_takes_no_other_one_with_it():
    clock = Clock()
    Periodic(clock, lambda: 1 / 0).start(0.1, now=False)
    _, times_ms = started(clock, 0.1)
    for _ in range(2):
        with pytest.raises(ZeroDivisionError):
            clock.advance(0.1)
        clock.advance(0)
    assert times_ms == [100, 200]


def test_a_job_waits_for_its_deferred():
    clock, results = Clock(), []
    Periodic(clock, lambda: results.append(Deferred()) or results[-1]).start(0.1)
    clock.pump([0.1] * 5)
    assert len(results) == 1
    results[0].callback(None)
    clock.advance(0.1)
    assert len(results) == 2
