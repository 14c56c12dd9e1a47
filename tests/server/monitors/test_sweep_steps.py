"""A round of the sweep looks at a few nodes at a time, and deletes a limited number."""

import pytest

from tests.jute.factory import request
from tests.server.harness import OPEN_ACL, ServerHarness, i4, string
from znoded.jute.ops import CreateFlags, Op
from znoded.net.reactor.interface import wall_ms
from znoded.server.monitors import housekeeping
from znoded.tree.sweep import sweep_candidates

INTERVAL_S = 0.1
PATHS = [b"/t%d" % number for number in range(10)]


@pytest.fixture
def server(monkeypatch):
    """With ten TTL nodes whose time is up."""
    monkeypatch.setattr(housekeeping, "SWEEP_STEP_NODES", 3)
    server = ServerHarness(**{"tree.sweep_interval_ms": 100})
    client, flags = server.client(), i4(CreateFlags.PERSISTENT_WITH_TTL)
    for path in PATHS:
        client.send(request(1, Op.CREATE_TTL, string(path), string(b""), OPEN_ACL, flags, (1).to_bytes(8)))
    server.replica.commit()
    server.member._housekeeping.stop()
    monkeypatch.setattr(housekeeping, "wall_ms", lambda: wall_ms() + 1_000)
    server.member._housekeeping.start()
    return server


def left_after_each_step(server, steps):
    left = []
    for delay_s in INTERVAL_S, *[housekeeping.SWEEP_PAUSE_S] * (steps - 1):
        server.clock.advance(delay_s)
        server.replica.commit()
        left.append(len(server.member.tree.kinds))
    return left


def test_a_step_looks_at_a_few_nodes(server, monkeypatch):
    steps = []

    def look(tree, paths, is_older):
        steps.append(list(paths))
        return sweep_candidates(tree, steps[-1], is_older)

    monkeypatch.setattr(housekeeping, "sweep_candidates", look)
    assert left_after_each_step(server, 5) == [7, 4, 1, 0, 0]
    assert steps == [PATHS[:3], PATHS[3:6], PATHS[6:9], PATHS[9:]]


def test_the_next_round_takes_what_is_above_the_limit(server, monkeypatch):
    monkeypatch.setattr(housekeeping, "SWEEPS_PER_ROUND", 5)
    assert left_after_each_step(server, 3) + left_after_each_step(server, 2) == [7, 5, 5, 2, 0]


def test_a_stop_ends_the_round(server):
    assert left_after_each_step(server, 1) == [7]
    server.member._housekeeping.stop()
    assert left_after_each_step(server, 2) == [7, 7]
