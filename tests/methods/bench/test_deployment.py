"""The benchmark of the recommended deployment: its search, its verdict, and that its delays reach the writes."""

import json
from collections import Counter

import pytest

from bench.deployment import FSYNC_MS, RATES, ROUND_TRIP_MS, main, search, verdict
from bench.driver import EXIT_VOID, FAULTS
from bench.run import tls_driver_builds
from tests.support.ports import free_ports

pytestmark = pytest.mark.tier("bench-tests")


GOOD = {"writes": 100, "write_p99_ms": 24.9, **dict.fromkeys(FAULTS, 0)}
SLOW = GOOD | {"write_p99_ms": 25.0}


@pytest.mark.parametrize("capacity", RATES)
def test_two_noisy_rounds_at_each_rate_do_not_change_the_result(capacity):
    rounds = Counter()

    def run(rate):
        rounds[rate] += 1
        is_noise = rounds[rate] <= 2
        return GOOD if (rate <= capacity) != is_noise else SLOW

    assert f"under 25 ms at {capacity:,}/s" in verdict(search(run, 5))
    assert 2_000 in rounds


@pytest.mark.parametrize("result", [SLOW, GOOD | {"failed": 1}, GOOD | {"unanswered": 1}, GOOD | {"writes": 0}])
def test_it_says_that_no_rate_holds(result):
    assert verdict(search(lambda _rate: result, 5)).startswith("no rate")


def test_writes_pass_through_the_proxy_and_the_delays(tmp_path, capsys):
    if not tls_driver_builds():
        pytest.skip("there is no C compiler, or there are no OpenSSL headers (libssl-dev)")
    results = tmp_path / "results.json"
    options = f"--server znoded --rates 100 --rounds 1 --seconds 0.5 --warm-up 0 --port {free_ports(30)[0]}"
    status = main([*options.split(), "--directory", str(tmp_path), "--json", str(results)])
    report, is_void = json.loads(results.read_text()), False
    for title, upstream, round_trips in ("znoded", "leader", 2), ("znoded, upstream follower", "follower", 3):
        (measured,) = report[title]["steps"]["100"]
        assert measured["write_p50_ms"] >= round_trips * ROUND_TRIP_MS + FSYNC_MS
        assert report[title]["upstream"] == upstream
        is_void |= bool(measured["void"])  # the driver was late, as on a busy machine
    assert status == (EXIT_VOID if is_void else 0)
    assert "| znoded, writes a second " in capsys.readouterr().out
