"""Who waits under backpressure, and how the write rate falls."""

from __future__ import annotations

from itertools import pairwise

import pytest
from twisted.internet.task import Clock

from znoded.common.fair_queue import MAX_TURN_COST, FairQueue
from znoded.zab_raft.replica.loop.backpressure import UNLIMITED, write_rate
from znoded.zab_raft.replica.loop.own_proposals import OwnProposals
from znoded.zab_raft.replica.loop.throttle import MIN_WINDOW_COST_BYTES, UNQUEUED_SHARE, WINDOW_COST_BYTES, Throttle
from znoded.zab_raft.replica.machine import Costs, Flow
from znoded.zab_raft.replica.options import WAITING_BYTES

LIMIT_BYTES = 80_000
UNQUEUED_COST_BYTES = int(UNQUEUED_SHARE * WINDOW_COST_BYTES)


def flow_of(command):
    """A command is its flow's letter, then W for a write, S for a session command or E for an expiry."""
    return None if command[1:2] == b"E" else Flow(command[:1], command[1:2] == b"W")


def weight_of(commands):
    return sum(len(command) for command in commands if command[2:3] == b"M")


COSTS = Costs(len, len, lambda commands: not weight_of(commands))


def at_full_speed(own, costs, waiting_bytes=WAITING_BYTES, clock_s=lambda: 0):
    """A throttle that has just seen so much applied that its window is at the maximum."""
    throttle = Throttle(
        own, flow_of, costs, limit_bytes=LIMIT_BYTES, waiting_limit_bytes=waiting_bytes, clock_s=clock_s
    )
    command = b"aWM" + bytes(1 << 20)
    throttle.add([command] * (2 * WINDOW_COST_BYTES // costs.of(command) + 1))
    while batch := own.take():
        own.applied(batch)
        throttle.release()
    return throttle


def limited(allowed_bytes=0, waiting_bytes=WAITING_BYTES):
    own = OwnProposals(bytes)
    throttle = at_full_speed(own, COSTS, waiting_bytes)
    throttle.tick(allowed_bytes, is_limited=True)
    return throttle, own


def test_the_rate_falls_steadily_from_half_of_the_limit_to_nothing_at_the_limit():
    rates = [write_rate(LIMIT_BYTES * percent // 100, LIMIT_BYTES) for percent in range(49, 101)]
    assert rates[0] == UNLIMITED
    assert rates[-1] == write_rate(2 * LIMIT_BYTES, LIMIT_BYTES) == 0
    assert all(0 < higher - lower < rates[1] / 20 for higher, lower in pairwise(rates[1:]))


def test_a_small_write_passes_a_flood_and_a_large_one_is_not_starved():
    throttle, own = limited()
    flood = [b"aW%d" % number + bytes(1000) for number in range(3)]
    throttle.add([*flood, b"bW"])
    assert not own
    throttle.tick(100, is_limited=True)
    assert own.take() == [b"bW"]
    for _ in range(10):
        throttle.tick(100, is_limited=True)
    assert own.take() == flood[:1]


def test_session_commands_wait_only_for_their_own_flow_and_expiries_for_nothing():
    throttle, own = limited()
    throttle.add([b"aW", b"aS", b"bS", b"aE"])
    assert own.take() == [b"bS", b"aE"]
    throttle.tick(1000, is_limited=False)
    throttle.add([b"aW2"])
    assert own.take() == [b"aW", b"aS", b"aW2"]
    assert (throttle.count, throttle.size_bytes) == (0, 0)


def test_session_commands_have_a_bound_too_until_writes_go_on():
    throttle, own = limited()
    throttle.add([b"aS" + bytes(1000)] * 100)
    assert own.size_bytes <= LIMIT_BYTES // 4 + 1000
    own.applied(own.take())
    throttle.add([b"bS", b"bE"])
    assert own.take() == [b"bE"]
    throttle.tick(1, is_limited=True)
    throttle.add([b"cS"])
    assert own.take() == [b"cS"]


def test_new_sessions_cannot_add_waiting_writes_without_end():
    throttle, own = limited(waiting_bytes=1000)
    throttle.add([b"aS", b"aW" + bytes(1000), b"bS"])
    assert own.take() == [b"aS"]


def test_what_waited_leaves_no_faster_than_the_log_takes_it():
    throttle, own = limited()
    throttle.add([b"aW" + bytes(1000)] * 50)
    throttle.tick(LIMIT_BYTES, is_limited=False)
    assert own.size_bytes <= LIMIT_BYTES // 8 + 1002
    assert throttle.count


def test_a_flood_of_multis_is_under_way_a_window_at_a_time_and_others_pass_it():
    own = OwnProposals(bytes)
    throttle = at_full_speed(own, COSTS)
    flood = [b"aWM%03d" % number + bytes(100_000) for number in range(100)]
    throttle.add([*flood, b"aW"])
    throttle.tick(LIMIT_BYTES / 10, is_limited=False)
    throttle.add([b"bW" + bytes(500_000), b"cWM"])
    batches = []
    while batch := own.take():
        assert weight_of(batch) < WINDOW_COST_BYTES + 100_006
        batches.append(batch)
        own.applied(batch)
        throttle.release()
    assert batches[0][-1].startswith(b"bW")
    assert b"cWM" in batches[1]
    assert [each for batch in batches for each in batch if each.startswith(b"a")] == [*flood, b"aW"]


def test_multis_that_are_applied_in_time_never_wait():
    own = OwnProposals(bytes)
    throttle = at_full_speed(own, COSTS)
    for _ in range(100):
        batch = [b"aWM" + bytes(100_000), b"bWM" + bytes(100_000)]
        throttle.add(batch)
        assert own.take() == batch
        own.applied(batch)
        throttle.release()


@pytest.mark.parametrize(("fsync_ms", "times"), [(0, 4), (100, 4)])
def test_after_a_quiet_time_a_flood_of_multis_starts_with_a_small_window(fsync_ms, times):
    own, clock = OwnProposals(bytes), Clock()
    throttle = at_full_speed(own, COSTS, clock_s=clock.seconds)
    for _ in range(10):
        clock.advance(1)
        throttle.update_window(fsync_ms)
    throttle.add([b"aWM" + bytes(10_000)] * 1000)
    assert abs(weight_of(own.take()) - times * MIN_WINDOW_COST_BYTES) < 10_003


def costly(cost_bytes):
    """Each command with an M costs so much, however short it is."""
    own = OwnProposals(bytes)
    costs = COSTS._replace(of=lambda command: cost_bytes if weight_of([command]) else len(command))
    return at_full_speed(own, costs), own


def test_the_window_counts_what_commands_cost_and_not_their_length():
    throttle, own = costly(WINDOW_COST_BYTES // 2)
    throttle.add([b"aWM"] * 1000 + [b"bW"])
    assert sorted(own.take()) == [b"aWM", b"aWM", b"bW"]


def test_under_backpressure_a_small_write_does_not_wait_for_one_write_of_each_flood():
    throttle, own = costly(100_000)
    throttle.tick(150_000, is_limited=True)
    throttle.add([bytes([flow]) + b"WM" for flow in range(50)] * 2)
    assert len(own.take()) == 1
    throttle.add([b"zW"])
    assert own.take() == [b"zW"]


def test_a_command_that_costs_more_than_any_limit_leaves_while_small_writes_go_on():
    throttle, own = costly(100 * LIMIT_BYTES)
    throttle.tick(0, is_limited=True)
    throttle.add([b"aWM"])
    for _ in range(101):
        throttle.tick(LIMIT_BYTES, is_limited=True)
        own.applied(own.take())
        throttle.add([b"bW"])
        assert own.take() == [b"bW"]
        own.applied([b"bW"])
    assert not throttle.count


def test_it_leaves_at_once_when_the_backpressure_ends():
    throttle, own = costly(100 * LIMIT_BYTES)
    throttle.tick(LIMIT_BYTES, is_limited=True)
    throttle.add([b"aWM"])
    assert not own
    throttle.tick(LIMIT_BYTES, is_limited=False)
    assert own.take() == [b"aWM"]


def test_a_flood_delays_the_deletion_of_a_whole_tree_only_so_long():
    queue = FairQueue(int)
    for _ in range(1000):
        queue.add(b"flood", 1 << 10, 50)
    queue.add(b"operator", 1 << 30, 50)
    assert [queue.pop() for _ in range(1001)].index(1 << 30) == MAX_TURN_COST >> 10


def test_a_few_heavy_writes_pass_as_they_come_and_a_flood_shares_the_window():
    throttle, own = costly(UNQUEUED_COST_BYTES // 4)
    for _ in range(3):
        throttle.add(few := [b"bWM", b"bWM", b"aWM"])
        assert own.take() == few
        own.applied(few)
    throttle.add([*[b"aWM"] * 100, b"bWM"])
    passed = own.take()
    assert passed.index(b"bWM") == 5
    assert len(passed) == 4 * WINDOW_COST_BYTES // UNQUEUED_COST_BYTES


def test_the_pace_ends_after_backpressure_although_writes_keep_coming_faster():
    throttle, _ = limited()
    counts = []
    for is_limited in (True, False, False, False, False):
        throttle.add([b"aW" + bytes(200)] * 3)
        throttle.tick(100, is_limited)
        counts.append(throttle.count)
    assert counts == [3, 5, 7, 9, 0]
