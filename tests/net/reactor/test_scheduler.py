"""All client work shares one budget in each reactor turn."""

from __future__ import annotations

from functools import partial

from twisted.logger import capturedLogs

from znoded.net.reactor.scheduler import scheduler_of

STEP_S = 1 / 1024


class Process:
    """A reactor whose turns the test runs, and a clock that only work moves."""

    def __init__(self):
        self.now_s = 0.0
        self.calls = []
        self.done = []
        self.scheduler = scheduler_of(self)

    def seconds(self):
        return self.now_s

    def callLater(self, _delay_s, call):
        self.calls.append(call)

    def work(self, name, steps=1):
        self.now_s += steps * STEP_S
        self.done.append(name)

    def turn(self, other_steps=0):
        """Returns how many calls ran."""
        before = len(self.done)
        self.now_s += other_steps * STEP_S
        calls, self.calls = self.calls, []
        for call in calls:
            call()
        return len(self.done) - before


def test_light_work_runs_at_once_for_ever():
    process = Process()
    for number in range(1000):
        process.scheduler.run(partial(process.work, number))
        assert process.done[-1] == number
        process.turn()
    assert not process.calls


def test_thousands_run_in_order_and_get_half_of_a_busy_process():
    process = Process()
    for number in range(2000):
        process.scheduler.run(partial(process.work, number))
    assert len(process.done) == 21
    process.turn()
    assert process.turn() == 6
    assert process.turn(other_steps=30) == 30
    assert process.turn(other_steps=5000) == 52
    while process.calls:
        process.turn()
    assert process.done == list(range(2000))


def test_all_lanes_share_the_budget():
    process = Process()
    for number in range(100):
        scheduler_of(process).run(partial(process.work, number), number % 10)
    assert len(process.done) == 21


def test_lanes_get_equal_time():
    process = Process()
    for _ in range(1000):
        process.scheduler.defer(partial(process.work, "long", 10), "long")
    for _ in range(50):
        process.turn()
    process.done.clear()
    for _ in range(100):
        process.scheduler.defer(partial(process.work, "short"), "short")
    while process.done.count("short") < 100:
        process.turn()
    assert 9 <= process.done.count("long") <= 11


def test_a_lane_that_is_refilled_by_other_lanes_starves_nobody():
    process = Process()

    def again(lane):
        process.work(lane)
        process.scheduler.defer(partial(again, not lane), not lane)

    for _ in range(10):
        process.scheduler.defer(partial(process.work, "waiting"), "waiting")
    again(True)
    for _ in range(10):
        process.turn()
    assert process.done.count("waiting") == 10


def test_repeated_work_is_queued_once_and_ends():
    process = Process()

    def step():
        process.work("step")
        return len(process.done) < 100

    for _ in range(10):
        process.scheduler.repeat(step, "steps")
    while process.calls:
        process.turn()
    assert len(process.done) == 100


def test_a_fault_in_queued_work_is_logged_and_stops_nothing():
    process = Process()
    process.scheduler.defer(lambda: 1 / 0)
    process.scheduler.defer(partial(process.work, "next"))
    with capturedLogs() as events:
        process.turn()
    assert process.done == ["next"]
    assert len(events) == 1
