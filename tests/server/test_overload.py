"""A process admits about as many writes as it gets applied in a fraction of a lease."""

import pytest

from tests.server.harness import ServerHarness, ping, set_data
from znoded.common.write_window import HALF_LIFE_S, WriteWindow
from znoded.server.limiter import MIN_WINDOW_WRITES

STEP_S = 0.05
BATCH = [set_data(xid, b"/") for xid in range(1000)]


class BulkJob(ServerHarness):
    """Clients with 1,000 writes in flight each."""

    has_full_window = False

    def __init__(self, writers=10, **keys):
        super().__init__(**keys)
        self.bystander, *self.writers = (self.client(40_000) for _ in range(writers + 1))

    def send(self):
        for writer in self.writers:
            if not writer.connection.pending:
                writer.send(*BATCH)

    def run(self, seconds, writes_per_second):
        """Return the most writes that were in the log at once."""
        peak = 0
        for _ in range(round(seconds / STEP_S)):
            self.send()
            peak = max(peak, self.replica.outstanding)
            self.clock.advance(STEP_S)
            self.replica.commit(round(writes_per_second * STEP_S))
        return peak

    def finish(self):
        while self.replica.collected:
            self.replica.commit()


@pytest.mark.parametrize("writes_per_second", [1000, 5000])
def test_a_slow_log_never_holds_more_than_a_second_of_writes_and_all_are_answered(writes_per_second):
    job = BulkJob()
    assert job.run(4, writes_per_second) <= writes_per_second
    job.bystander.send(ping(), set_data(1, b"/"))
    assert job.bystander.connection.sequence == 1
    job.finish()
    for writer in job.writers:
        assert writer.replies() == [(xid % len(BATCH), 0) for xid in range(writer.connection.sequence)]
        assert writer.connection.sequence % len(BATCH) == 0


@pytest.mark.parametrize(("writers", "is_hit"), [(19, False), (20, True)])
def test_a_full_window_is_a_hit_only_if_its_writers_could_reach_the_configured_limit(writers, is_hit):
    job = BulkJob(writers)
    job.run(4, 1000)
    assert bool(job.member.limiter.hits["outstanding"]) == is_hit


def test_a_fast_log_gets_all_writes_and_a_burst_after_a_quiet_time_starts_small_again():
    job = BulkJob()
    assert job.run(1, 1_000_000) == 10_000
    job.finish()
    job.clock.advance(5)
    assert job.run(STEP_S, 1000) < 3 * MIN_WINDOW_WRITES
    assert not job.member.limiter.hits["outstanding"]


def test_a_window_that_does_not_adapt_admits_all_writes_at_once():
    job = BulkJob(**{"limits.adaptive_outstanding": False})
    assert job.run(STEP_S, 1000) == 10_000


def test_slow_round_trips_shrink_the_window_even_if_all_its_writes_are_applied_at_once():
    now_s, applied = 0.0, 40_000
    window = WriteWindow(100, lambda: now_s)
    for _ in range(30):
        size = window.update(applied)
        now_s += 2 * HALF_LIFE_S
        window.update(applied)
        applied += size
    assert 100 < size < 400
