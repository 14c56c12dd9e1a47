"""Exponential backoff."""

from __future__ import annotations

from znoded.common.backoff import Backoff


def test_the_delay_doubles_up_to_its_maximum_until_a_reset():
    backoff = Backoff(1, 5)
    assert [backoff.next() for _ in range(5)] == [1, 2, 4, 5, 5]
    backoff.reset()
    assert backoff.next() == 1
    assert Backoff(3, 2).next() == 2


def test_jitter_takes_off_up_to_half_and_does_not_accumulate():
    backoff = Backoff(1, 5, iter([1.0, 0.5, 0.0]).__next__)
    assert [backoff.next() for _ in range(3)] == [0.5, 1.5, 4]
