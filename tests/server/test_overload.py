"""A process admits about as many writes as it gets applied in a fraction of a lease."""

import pytest
from twisted.internet.task import Clock
from twisted.logger import capturedLogs

from tests.server.harness import ServerHarness, get_data, ping, set_data
from tests.server.sessions.follower import Follower
from tests.tree.world import TreeHarness
from znoded.common.fair_queue import FairQueue
from znoded.common.write_window import GROWTH, TARGET_FSYNCS, TARGET_S, WriteWindow
from znoded.jute.primitives import LONG
from znoded.member.application import costs_of
from znoded.server.limiter import MIN_WINDOW_WRITES, SLOWED_REPORTS

STEP_S = 0.05
#: The first client fills the window, and each of the others still gets its share of it.
MAX_AT_START = 2 * GROWTH * MIN_WINDOW_WRITES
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


@pytest.mark.tier("ci")
@pytest.mark.parametrize("writes_per_second", [1000, 5000])
def test_a_slow_log_holds_at_most_a_second_of_writes_once_it_is_measured_and_all_are_answered(writes_per_second):
    job = BulkJob()
    assert job.run(2, writes_per_second) <= max(writes_per_second, MAX_AT_START)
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


@pytest.mark.parametrize(
    ("limit", "value"), [("outstanding_per_connection", 5), ("outstanding_bytes_per_connection", 65_536)]
)
def test_bursts_on_one_connection_are_counted_and_only_a_lasting_excess_is_logged(limit, value):
    server = ServerHarness(**{f"limits.{limit}": value})
    client, limiter = server.client(), server.member.limiter

    def warnings(seconds):
        with capturedLogs() as events:
            for _ in range(seconds):
                client.send(*[set_data(1, b"/", bytes(10_000))] * 20)
                while server.replica.outstanding:
                    server.replica.commit()
                assert len(client.replies()) == 20
                limiter.report()
        return [each["limit"] for each in events if "limit" in each]

    assert warnings(SLOWED_REPORTS - 1) == []
    limiter.report()
    assert warnings(SLOWED_REPORTS - 1) == []
    assert warnings(1) == [limit]
    assert limiter.hits[limit] == 2 * SLOWED_REPORTS - 1


def test_small_reads_behind_one_large_write_reach_no_limit():
    server = ServerHarness()
    client = server.client()
    client.send(set_data(1, b"/", bytes(220_000)), *[get_data(2, b"/zookeeper")] * 1000)
    while server.replica.outstanding:
        server.replica.commit()
    server.clock.pump([0.01] * 10)
    assert client.replies() == [(1, 0)] + [(2, 0)] * 1000
    server.member.limiter.report()
    assert not server.member.limiter.hits


@pytest.mark.tier("ci")
def test_a_fast_log_gets_all_writes_and_a_burst_after_a_quiet_time_starts_small_again():
    job = BulkJob()
    assert job.run(1, 1_000_000) == 10_000
    job.finish()
    job.clock.pump([1] * 5)
    assert job.run(STEP_S, 1000) < MAX_AT_START
    assert not job.member.limiter.hits["outstanding"]


@pytest.mark.parametrize("fsync_ms", [0, 600])
def test_a_burst_starts_small_on_slow_disks_too_since_the_cpu_may_be_slow_as_well(fsync_ms):
    job = BulkJob()
    job.replica.fsync_ms = fsync_ms
    job.clock.advance(2)
    job.send()
    assert 1000 <= job.replica.outstanding < MAX_AT_START


def sizes_of_rounds(round_s, fsync_ms=0, applied=0):
    """Return the sizes of a window that is filled again and again, and whose `size` writes take `round_s(size)`."""
    clock, sizes = Clock(), []
    window = WriteWindow(100, clock.seconds)
    window.fsync_ms = fsync_ms
    for _ in range(30):
        sizes.append(size := window.update(applied, 0))
        clock.advance(round_s(size))
        window.update(applied, size)
        applied += size
    return sizes


def test_slow_round_trips_shrink_the_window_even_if_all_its_writes_are_applied_at_once():
    sizes = sizes_of_rounds(lambda _: 1, applied=40_000)
    assert sizes[0] >= 40_000
    assert sizes[-1] == 100


@pytest.mark.parametrize("writes_per_second", [500, 5000, 50_000])
@pytest.mark.parametrize("fsync_ms", [0, 20, 600, 2000])
def test_the_window_soon_holds_the_writes_of_the_target_time_and_never_many_more(fsync_ms, writes_per_second):
    disk_s, target_s = 2 * fsync_ms / 1000, TARGET_S + TARGET_FSYNCS * fsync_ms / 1000
    sizes = sizes_of_rounds(lambda size: disk_s + size / writes_per_second, fsync_ms)
    best = (target_s - disk_s) * writes_per_second
    assert all(0.8 * best < size < 1.2 * best for size in sizes[10:])
    assert max(sizes[1:]) < 1.2 * best


@pytest.mark.parametrize("writes_per_second", [1000, 5000, 50_000])
@pytest.mark.parametrize("fsync_ms", [100, 500, 2000])
def test_on_slow_disks_reads_wait_for_no_more_than_the_target_time(fsync_ms, writes_per_second):
    clock, applied, delay_s, delays_s = Clock(), 0, 0, []
    window = WriteWindow(100, clock.seconds, lambda: delay_s)
    window.fsync_ms = fsync_ms
    for _ in range(30):
        size = window.update(applied, 0)
        delays_s.append(delay_s := size / writes_per_second)
        clock.advance(2 * fsync_ms / 1000 + delay_s)
        window.update(applied, size)
        applied += size
    assert max(delays_s) < 1.2 * TARGET_S
    assert min(delays_s[10:]) > 0.8 * TARGET_S


def test_the_delay_of_reads_is_how_long_a_session_report_is_overdue(monkeypatch):
    server = Follower(monkeypatch)
    server.wait(1000)
    assert server.member.read_delay_s() <= 0
    server.stop_confirming()
    server.wait(1250)
    assert server.member.read_delay_s() == pytest.approx(1, abs=0.01)


def test_a_round_that_is_late_shrinks_the_window_before_it_ends():
    clock = Clock()
    window = WriteWindow(100, clock.seconds)
    size = window.update(10_000, 0)
    clock.advance(TARGET_S)
    assert window.update(10_001, size - 1) == size
    clock.advance(TARGET_S)
    assert window.update(10_002, size - 2) == size // GROWTH


def test_a_few_writes_at_a_time_leave_a_burst_its_full_start():
    clock = Clock()
    window = WriteWindow(100, clock.seconds)
    for applied in range(100):
        clock.advance(0.1)
        size = window.update(applied, 1)
    assert size == GROWTH * 100


@pytest.mark.parametrize(("has_moved", "ahead"), [(True, 2), (False, 20)])
def test_the_writes_of_superseded_connections_share_one_turn(has_moved, ahead):
    tree = TreeHarness()
    client = tree.session()
    queue = FairQueue(lambda _item: 100, costs_of(tree.raw).is_abandoned)
    for attach in range(client.attach + 1, client.attach + 12):
        key = LONG.pack(client.id) + LONG.pack(attach)
        for _ in range(3):
            queue.add(key, attach, 100)
    if has_moved:
        tree.raw.sessions[client.id].attach = attach
    order = [queue.pop() for _ in range(len(queue))]
    assert len(order) == 33
    assert order.index(attach, order.index(attach) + 1) - 1 in (ahead, ahead - 1)
