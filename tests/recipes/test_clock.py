"""On each system, the clock is the one that goes on while the machine sleeps."""

import math
import threading
from types import SimpleNamespace

import pytest

from znoded.common import platforms
from znoded.recipes import clock

SYSTEMS = {
    "linux": {"CLOCK_BOOTTIME": 1.0, "CLOCK_MONOTONIC": 0.0, "clock_gettime": float, "monotonic": lambda: 0.0},
    "darwin": {"CLOCK_MONOTONIC": 1.0, "CLOCK_UPTIME_RAW": 0.0, "clock_gettime": float, "monotonic": lambda: 0.0},
    "win32": {"monotonic": lambda: 1.0},
}


@pytest.mark.parametrize("system", SYSTEMS)
def test_sleep_counts(monkeypatch, system):
    monkeypatch.setattr(platforms, "time", SimpleNamespace(**SYSTEMS[system]))
    assert clock.SystemClock().now_s() == 1.0


@pytest.mark.parametrize("timeout_s", [None, 1e30, math.inf])
def test_any_timeout_can_be_waited_for(timeout_s):
    event = threading.Event()
    threading.Timer(0.05, event.set).start()
    clock.SYSTEM_CLOCK.wait(event, timeout_s)
    assert event.is_set()
