"""The endurance run's verdict tells a slow leak from caches that fill, noise and restarts."""

import random

import pytest

from tests.faults.endurance.verdict import leaks

LEVELS = {"resident MB": 70, "descriptors": 33, "threads": 8, "data.mdb MB": 1.5, "log MB": 1, "other files MB": 0}


def verdict(resource, added, is_restarted=False):
    """The resources that leak in 700 retentions, if `added(retention)` is added to one's usual level."""
    samples = [LEVELS | {resource: LEVELS[resource] + added(retention)} for retention in range(700)]
    return list(leaks(samples, is_restarted))


@pytest.mark.parametrize(
    ("resource", "added"),
    [
        pytest.param("resident MB", lambda retention: min(retention, 300) / 30, id="a cache fills"),
        pytest.param("resident MB", lambda retention: retention % 70 / 10, id="restarts"),
        pytest.param("descriptors", lambda retention: random.randrange(5), id="visitors come and go"),
        pytest.param("threads", lambda retention: retention >= 525, id="a pool starts a thread late"),
        pytest.param("data.mdb MB", lambda retention: 0.2 * (retention >= 525), id="a segment fits no free pages"),
        pytest.param("other files MB", lambda retention: 1.0 * (retention == 690), id="a temporary file"),
    ],
)
def test_what_levels_off_passes(resource, added):
    assert verdict(resource, added) == []


@pytest.mark.parametrize(
    ("resource", "per_retention"),
    [
        pytest.param("resident MB", 0.005, id="5 kB of memory a retention"),
        pytest.param("descriptors", 1 / 35, id="a descriptor for each backup"),
        pytest.param("threads", 1 / 70, id="a thread for every other backup"),
        pytest.param("data.mdb MB", 0.004, id="a page a retention"),
        pytest.param("log MB", 0.25 / 35, id="a segment for each failover"),
        pytest.param("other files MB", 0.02 / 35, id="a small file for each backup"),
    ],
)
def test_a_slow_leak_fails(resource, per_retention):
    assert verdict(resource, lambda retention: retention * per_retention) == [resource]


def test_a_restarted_member_may_have_a_larger_burst_but_no_leak():
    assert verdict("data.mdb MB", lambda retention: 0.5 * (retention >= 525), is_restarted=True) == []
    assert verdict("data.mdb MB", lambda retention: 0.02 * retention, is_restarted=True) == ["data.mdb MB"]
