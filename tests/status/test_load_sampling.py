"""Samples and thinned rows give unbiased sums, at a bounded cost."""

import json
from collections import Counter
from random import Random
from types import SimpleNamespace

import pytest

from znoded.admin.routes.load import fold_paths
from znoded.status.load import recording, sampler
from znoded.status.load.recording import Recording
from znoded.status.load.rows import downsample
from znoded.status.load.sampler import Sampler
from znoded.status.survey_messages import ANSWER_BYTES


def test_few_items_are_all_taken():
    assert list(Sampler(Random(1)).sample_batch(sampler.EXACT)) == [(index, 1) for index in range(sampler.EXACT)]


@pytest.mark.parametrize("period", [2, 7, 200])
def test_a_periodic_flood_is_estimated_without_bias_at_a_bounded_cost(period):
    chooser, weights, taken = Sampler(Random(period)), Counter(), 0
    for _second in range(20):
        for batch in range(200):
            for index, weight in chooser.sample_batch(1000):
                weights[(batch * 1000 + index) % period < period // 2] += weight
                taken += 1
        chooser.end_period(1, is_detailed=True)
    assert weights.total() == pytest.approx(4_000_000, rel=0.03)
    assert weights[True] / weights.total() == pytest.approx(period // 2 / period, abs=0.02)
    assert taken < 20 * sampler.DETAILED_SAMPLES + 3 * sampler.EXACT


@pytest.mark.parametrize("periods_s", [(1, 1), (2.5,)])
def test_it_is_exact_again_after_a_flood(periods_s):
    chooser = Sampler(Random(1))
    assert max(weight for _, weight in chooser.sample_batch(1_000_000)) > 1
    for elapsed_s in periods_s:
        chooser.end_period(elapsed_s)
    assert [weight for _, weight in chooser.sample_batch(3)] == [1, 1, 1]


def test_a_viewer_gets_more_samples_at_once():
    chooser = Sampler(Random(1))
    list(chooser.sample_batch(100_000))
    chooser.end_period(1)
    assert len(list(chooser.sample_batch(50_000))) == pytest.approx(sampler.SAMPLES / 2, rel=0.3)
    chooser.raise_rate()
    assert len(list(chooser.sample_batch(50_000))) == pytest.approx(sampler.DETAILED_SAMPLES / 2, rel=0.3)


def test_the_parts_of_a_large_item_are_sampled_too():
    parts, weight = Sampler(Random(1)).parts_of(range(100_000), 2)
    assert len(parts) <= sampler.MAX_PARTS
    assert sum(part % 2 for part in parts) * weight == pytest.approx(100_000, rel=0.25)


def test_thinning_keeps_large_rows_and_the_sums_of_small_ones():
    rows = {(client, b"/%d" % number): (1, 0, 10, 0) for client in range(3) for number in range(2000)}
    rows |= {(3, b"/hot"): (500, 0, 0, 0), (3, b"/only-write"): (0, 1, 0, 0)}
    kept = downsample(rows, 100, Random(1))
    assert len(kept) <= 100
    assert (kept[3, b"/hot"], kept[3, b"/only-write"]) == ((500, 0, 0, 0), (0, 1, 0, 0))
    assert sum(counts[0] for (client, _), counts in kept.items() if client == 1) == pytest.approx(2000, rel=0.04)


def test_a_recording_is_bounded_and_ends_when_nobody_looks():
    time = SimpleNamespace(s=0.0)
    recorded = Recording(lambda: time.s, Random(1))
    recorded.answer({"mark": "m", "interval_s": 2})
    for number in range(6000):
        client = SimpleNamespace(session_id=number, host="h", port=1, identities=((b"x509", "é".encode() * 500),))
        recorded.add(client, b"/a/%d" % number + "é".encode() * (200 if number % 2 else 5000), (1, 0, 0, 0))
        if number % 3000 == 2999:
            time.s += 1
            recorded.end_period(time.s)
    assert sum(len(each.rows) for each in recorded.slices) <= 2 * recording.ROWS_PER_S
    answer = recorded.answer({"since": "m", "path": "/"})
    assert len(json.dumps(answer)) <= ANSWER_BYTES
    assert sum(row[2] for row in answer["rows"]) == pytest.approx(6000, rel=0.05)
    recorded.end_period(time.s + recording.GRACE_S)
    assert not recorded.slices
    assert recorded.answer({"since": "m", "path": "/"}) is None


@pytest.mark.parametrize(
    ("path", "shown"),
    [
        ("/q/item-0000000012", "/q/item-*"),
        ("/q/0000000012/state", "/q/*/state"),
        ("/l/0123456789abcdef0123456789abcdef__lock__0000000001", "/l/*__lock__*"),
        ("/l/_c_01234567-89ab-cdef-0123-456789abcdef-lock-0000000001", "/l/_c_*-lock-*"),
        ("/l/x-72057594037927936-0000000001", "/l/x-*-*"),
        ("/l/0123456789abcdef0123456789abcdef-39be49c8-lock-0000000071__lock__0000000072", "/l/*-*-lock-*__lock__*"),
        ("/q/web-12-feed-0000000001", "/q/web-12-feed-*"),
        ("/brokers/ids/12", "/brokers/ids/12"),
        ("/", "/"),
    ],
)
def test_sequential_names_are_folded(path, shown):
    assert list(fold_paths({path.encode(): (1, 0, 0, 0)}, b"/", None)) == [shown.encode()]


def test_a_crowd_of_children_is_one_row_beside_its_busy_ones():
    rows = {b"/users/u%d/profile" % number: (1, 0, 0, 0) for number in range(100)}
    rows |= {b"/users/boss/profile": (50, 0, 0, 0), b"/users": (2, 0, 0, 0), b"/x": (1, 0, 0, 0)}
    reads = {path: counts[0] for path, counts in fold_paths(rows, b"/", None).items()}
    assert reads == {b"/users/*/profile": 100, b"/users/boss/profile": 50, b"/users": 2, b"/x": 1}
    assert {path: counts[0] for path, counts in fold_paths(rows, b"/", 1).items()} == {b"/users": 152, b"/x": 1}


@pytest.mark.parametrize(("is_detailed", "most"), [(False, 4 * sampler.SAMPLES), (True, 4 * sampler.DETAILED_SAMPLES)])
def test_a_sudden_flood_takes_few_samples_beyond_the_exact_ones(is_detailed, most):
    chooser = Sampler(Random(1))
    chooser.end_period(1, is_detailed)
    weights = [weight for _, weight in chooser.sample_batch(50_000)]
    assert most / 4 < len(weights) - sampler.EXACT < most
    assert sum(weights) == pytest.approx(50_000, rel=0.15)
