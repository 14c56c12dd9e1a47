"""Ages of changes: never too high, whatever wall clocks say, and not much too low."""

from __future__ import annotations

from tests.tree.world import TreeHarness
from znoded.tree.ages import PRECISION, SAMPLES_LIMIT, SKEW_MS, Ages
from znoded.tree.options import TreeOptions

YEAR_MS = 365 * 24 * 3_600_000


def test_a_sampled_change_ages_by_the_monotonic_clock_alone() -> None:
    ages = Ages(10, 0, SKEW_MS)
    assert not ages.is_older(5000, YEAR_MS, 11, 0, 1000), "not sampled yet"
    ages.sample(11, 5000)
    ages.sample(11, 5900)  # nothing new was applied
    assert not ages.is_older(6000, YEAR_MS, 11, 0, 1000)
    assert ages.is_older(6001, 0, 11, YEAR_MS, 1000)


def test_a_recovered_change_also_ages_by_the_wall_clock_beyond_the_skew() -> None:
    ages = Ages(10, 0, SKEW_MS)
    assert not ages.is_older(1, SKEW_MS + 1000, 10, 0, 1000)
    assert ages.is_older(1, SKEW_MS + 1001, 10, 0, 1000)
    assert ages.is_older(1001, 0, 10, 0, 1000)


def test_thinned_samples_are_few_and_err_only_towards_younger() -> None:
    ages, count, step_ms = Ages(0, 0, 0), 10 * SAMPLES_LIMIT, 200
    for zxid in range(1, count + 1):
        ages.sample(zxid, zxid * step_ms)
    assert len(ages._zxids) < SAMPLES_LIMIT
    for age in range(1, count, 97):
        found_age = count - ages.newest_older_than(age * step_ms, count * step_ms)
        assert age < found_age <= age * (1 + PRECISION) + 2


def test_a_clock_that_jumps_ahead_drops_no_young_history() -> None:
    tree = TreeHarness(TreeOptions(history_retention_ms=1000))
    history, client = tree.raw.history, tree.session()
    history.log.block_changes = history.log.segment_bytes = 1
    for number in range(5):
        client.create(b"/n%d" % number)
    tree.now_ms += YEAR_MS
    client.create(b"/late")
    history.expire(tree.now_ms, 0)
    assert history.oldest == 0
    history.expire(tree.now_ms, 4)
    assert history.oldest == 4
