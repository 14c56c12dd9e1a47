"""TLS handshakes get a share of each reactor iteration."""

from __future__ import annotations

from functools import partial
from types import SimpleNamespace

import pytest

from znoded.net import handshake_queue, time_share
from znoded.net.handshake_queue import HandshakeQueue

HANDSHAKE_S = 1 / 1024


class Process:
    """A reactor whose iterations the test runs, and a clock that only work moves."""

    def __init__(self):
        self.now_s = 0.0
        self.calls = []
        self.done = []
        self.queue = HandshakeQueue(self)

    def callLater(self, _delay_s, call):
        self.calls.append(call)

    def handshake(self, number):
        self.now_s += HANDSHAKE_S
        self.done.append(number)

    def iterate(self, other_work_s=0.0):
        """Returns how many handshakes ran."""
        before = len(self.done)
        self.now_s += other_work_s
        calls, self.calls = self.calls, []
        for call in calls:
            call()
        return len(self.done) - before


@pytest.fixture
def process(monkeypatch):
    process = Process()
    for module in handshake_queue, time_share:
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: process.now_s))
    return process


def test_a_few_run_at_once(process):
    for number in range(100):
        process.queue.run(partial(process.handshake, number))
        assert process.done[-1] == number
        process.iterate()
    assert not process.calls


def test_thousands_run_in_order_and_get_half_of_a_busy_process(process):
    for number in range(2000):
        process.queue.run(partial(process.handshake, number))
    assert len(process.done) == 11
    process.iterate()
    assert process.iterate() == 11
    assert process.iterate(other_work_s=30 * HANDSHAKE_S) == 30
    assert process.iterate(other_work_s=5) == 52
    while process.calls:
        process.iterate()
    assert process.done == list(range(2000))
