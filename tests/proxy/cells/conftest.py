"""The fixtures of the tests in memory."""

import pytest

from tests.proxy.cells.in_memory import Server
from tests.proxy.harness import Net


@pytest.fixture
def network(monkeypatch):
    made = Net()
    monkeypatch.setattr("time.monotonic", made.clock.seconds)
    monkeypatch.setattr("time.monotonic_ns", lambda: int(made.clock.seconds() * 1e9))
    return made


@pytest.fixture
def cells(network):
    return Server(network, "a"), Server(network, "b")
