"""The pulse: a callback from long loops that lets a busy member send heartbeats. It never changes the tree."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import islice
from typing import TypeVar

T = TypeVar("T")

#: The number of cheap loop steps between two pulses.
STEPS_PER_PULSE = 4096


def no_pulse() -> None:
    """Do nothing. This is the default heartbeat callback, for a tree outside a running member."""


def paced(items: Collection[T], pulse: Callable[[], None]) -> Iterable[T]:
    """Iterate over `items`, calling the heartbeat callback `pulse` once per `STEPS_PER_PULSE` items."""
    return items if len(items) <= STEPS_PER_PULSE else _in_runs(iter(items), pulse)


def _in_runs(items: Iterator[T], pulse: Callable[[], None]) -> Iterator[T]:
    while run := list(islice(items, STEPS_PER_PULSE)):
        pulse()
        yield from run
