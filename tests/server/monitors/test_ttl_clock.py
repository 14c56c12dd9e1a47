"""A standalone server asks the wall clock how long it was down, and nothing more."""

import pytest

from tests.jute.factory import request
from tests.server.harness import OPEN_ACL, ServerHarness, i4, string
from znoded.jute.ops import CreateFlags, Op
from znoded.net.reactor.interface import wall_ms
from znoded.server.monitors import housekeeping

HOUR_MS = 3_600_000


@pytest.mark.parametrize(("down_ms", "step_ms", "expires"), [(2 * HOUR_MS, 0, True), (0, 2 * HOUR_MS, False)])
def test_downtime_expires_a_ttl_node_and_a_later_step_of_the_clock_does_not(monkeypatch, down_ms, step_ms, expires):
    server = ServerHarness(**{"tree.sweep_interval_ms": 100})
    flags = i4(CreateFlags.PERSISTENT_WITH_TTL)
    server.client().send(request(1, Op.CREATE_TTL, string(b"/t"), string(b""), OPEN_ACL, flags, HOUR_MS.to_bytes(8)))
    server.replica.commit()
    server.member._housekeeping.stop()
    monkeypatch.setattr(housekeeping, "wall_ms", lambda: wall_ms() + down_ms)
    server.member._housekeeping.start()
    monkeypatch.setattr(housekeeping, "wall_ms", lambda: wall_ms() + down_ms + step_ms)
    server.clock.advance(0.1)
    server.replica.commit()
    assert (b"/t" not in server.member.tree.nodes) == expires
