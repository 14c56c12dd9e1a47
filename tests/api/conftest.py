"""A member with its API for each test, and parents that all count as wide."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import pytest
from twisted.logger import LogEvent, capturedLogs

from tests.api.calls import WallClock
from tests.api.harness import ApiHarness
from znoded.api import reads as slices
from znoded.api.locks import queues
from znoded.net.reactor import interface
from znoded.tree.history import history


@pytest.fixture
def api() -> ApiHarness:
    return ApiHarness()


@pytest.fixture
def wall(monkeypatch: pytest.MonkeyPatch) -> WallClock:
    clock = WallClock()
    monkeypatch.setattr(interface, "time", clock)
    return clock


@pytest.fixture
def logged() -> Iterator[Sequence[LogEvent]]:
    with capturedLogs() as events:
        yield events


@pytest.fixture
def _all_wide(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every parent counts as wide, and a slice is short."""
    monkeypatch.setattr(queues, "MAX_UNCACHED", 0)
    monkeypatch.setattr(queues, "MAX_SCAN_AT_ONCE", 0)
    monkeypatch.setattr(queues, "BATCH_CHANGES", 2)
    monkeypatch.setattr(slices, "SLICE", 2)
    monkeypatch.setattr(history, "MAX_SORTED_CHILDREN", 0)
