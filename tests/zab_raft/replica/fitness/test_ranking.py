"""The report's format, and the pure ranking."""

import random
import struct

import pytest

from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.replica.fitness.ranking import FAILING, FAR, FIT, UNFIT, rank
from znoded.zab_raft.replica.fitness.report import SEVERE_LOSS, SOME_LOSS, Report

SICK = [
    ({"is_full": True}, "disk_full", UNFIT),
    ({"is_full": True, "is_behind": True}, "disk_full", UNFIT),
    ({"fsync_ms": 3000, "hangs": True}, "disk_hung", UNFIT),
    ({"fsync_ms": 250}, "disk_slow", UNFIT),
    ({"fsync_ms": 250, "is_behind": True}, "disk_slow", FAILING),
    ({"high_lag_ms": 60, "cpu_percent": 10}, "cpu", UNFIT),
    ({"high_lag_ms": 60, "cpu_percent": 10, "is_behind": True}, "cpu", UNFIT),
    ({"loss": SEVERE_LOSS}, "network", FAILING),
    ({"cannot_checkpoint": True}, "checkpoint", UNFIT),
    ({"write_rate": 1000}, "checkpoint", UNFIT),
    ({"lacks_memory": True}, "memory", UNFIT),
    ({"distance_ms": 40, "lag_ms": 2, "high_lag_ms": 15}, "", FAR),
]


def ranked(*fields, voters=None):
    reports = {raft_id: Report(**each) for raft_id, each in enumerate(fields, 1)}
    return list(rank(reports, Configuration(frozenset(range(1, (voters or len(fields)) + 1)))).values())


@pytest.mark.parametrize("flag", ["has_files", "has_lost_files"])
def test_a_report_may_grow_but_not_shrink(flag):
    report = Report(1, 2, 3, fsync_ms=250, priority=255, hangs=True, zone="zürich", **{flag: True})
    assert report.encode().startswith(struct.pack(">qqq", 1, 2, 3))
    assert Report.decode(report.encode()) == Report.decode(report.encode() + b"more") == report
    assert Report.decode(report.encode()[:30]) is Report.decode(report.encode()[:-1]) is None


@pytest.mark.parametrize(("fields", "cause", "grade"), SICK)
def test_a_member_is_unfit_only_beside_a_quorum_that_is_better_off(fields, cause, grade):
    sick, other, _ = ranked(fields, {}, {})
    assert (sick.cause, sick.grade, other.grade) == (cause, grade, FIT)
    assert other.order < sick.order
    assert ranked({}, fields, voters=1)[1].cause == cause
    for ranks in (ranked(fields, fields, {}), ranked(fields, {}, voters=3), ranked(fields, {}, {}, voters=2)):
        assert not any(each.cause for each in ranks)


@pytest.mark.parametrize(
    ("own", "others"),
    [
        ({"fsync_ms": 15}, {}),
        ({"fsync_ms": 4000, "hangs": True}, {"fsync_ms": 3900}),
        ({"fsync_ms": 900}, {"fsync_ms": 10, "commit_ms": 500}),
        (
            {"cpu_percent": 90, "lag_ms": 80, "high_lag_ms": 99, "fsync_ms": 150, "distance_ms": 100, "write_rate": 9},
            {"cpu_percent": 30},
        ),
        ({"loss": SEVERE_LOSS}, {"loss": SOME_LOSS}),
        ({"distance_ms": 3}, {}),
        ({"distance_ms": 60}, {"distance_ms": 40}),
    ],
)
def test_load_and_small_differences_do_not_count(own, others):
    assert {each.grade for each in ranked(own, others, others)} == {FIT}


def test_a_quorum_is_always_fit():
    chance = random.Random(1)
    for _ in range(2000):
        ranks = ranked(*(chance.choice(SICK)[0] for _ in range(chance.randint(1, 7))))
        assert 2 * sum(each.grade >= UNFIT for each in ranks) < len(ranks)


def test_health_goes_before_priority_and_that_before_distance():
    ranks = ranked({"priority": 2, "distance_ms": 40}, {}, {"distance_ms": 40}, {"priority": 9, "fsync_ms": 250})
    orders = [each.order for each in ranks]
    assert orders == sorted(set(orders))
