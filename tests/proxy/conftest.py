"""Proxies and their upstreams in memory, on a fake clock."""

import pytest

from tests.proxy.harness import Net


@pytest.fixture
def net(monkeypatch):
    made = Net()
    monkeypatch.setattr("time.monotonic", made.clock.seconds)
    monkeypatch.setattr("time.monotonic_ns", lambda: int(made.clock.seconds() * 1e9))
    yield made
    assert not made.fatal
