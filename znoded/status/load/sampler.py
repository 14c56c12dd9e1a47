"""Chooses which items of a stream to look at, so that the cost per second is bounded whatever the load."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import ceil, log
from random import Random
from typing import TypeVar

T = TypeVar("T")

PERIOD_S = 1.0
#: Up to so many items in a period, every one is taken. Of more, about `SAMPLES` are, or `CLOSE_SAMPLES`.
EXACT = 5000
SAMPLES = 250
CLOSE_SAMPLES = 2000
#: The stride grows by this factor when a period has many more items than the one before.
STRIDE_GROWTH = 4
#: Of one item with more parts, such as a large multi, about so many are looked at.
PARTS = 128


class Sampler:
    """Takes each item with the probability 1 / stride, and gives it the stride as its weight.

    The gaps are geometric, and the stride depends on the past only. So sums of weights are unbiased, whatever the
    pattern of the items. A hot loop counts `gap` down by itself, and calls `take` when it reaches 0.
    """

    __slots__ = ("_estimate", "_random", "_spent", "_stride", "gap")

    def __init__(self, random: Random) -> None:
        self._random = random
        self._stride = self.gap = 1
        self._spent = self._estimate = 0

    def is_due(self) -> bool:
        """Count one item down: whether to `take` it."""
        self.gap -= 1
        return self.gap <= 0

    def take(self) -> int:
        """The weight of the item. The next gap begins."""
        weight = self._stride
        self._estimate += weight
        self._spent += 1
        if weight == 1 and self._spent <= EXACT:
            self.gap = 1
            return 1
        if weight == 1 or self._spent > 1.5 * CLOSE_SAMPLES:
            self._stride *= STRIDE_GROWTH
            self._spent = 0
        self._draw()
        return weight

    def parts_of(self, parts: Sequence[T], weight: int) -> tuple[Sequence[T], int]:
        """An item that was taken has these parts: those to look at, and the weight of each. They count as items."""
        if len(parts) > PARTS:
            step = ceil(len(parts) / PARTS)
            indexes = (start + self._random.randrange(step) for start in range(0, len(parts), step))
            looked_at = [parts[index] for index in indexes if index < len(parts)]
        else:
            step, looked_at = 1, list(parts)
        if len(parts) > 1:
            self._spent += len(parts) - 1
            self._estimate += (len(parts) - 1) * weight
        return looked_at, weight * step

    def among(self, count: int) -> Iterator[tuple[int, int]]:
        """Pass so many items: the index and the weight of each that is taken."""
        index = -1
        while index + self.gap < count:
            index += self.gap
            yield index, self.take()
        self.gap -= count - 1 - index

    def look_closely(self) -> None:
        """Aim at `CLOSE_SAMPLES` for the rest of a period that began without."""
        self._stride = ceil(self._stride * SAMPLES / CLOSE_SAMPLES)
        self._draw()

    def end_period(self, elapsed_s: float, is_close: bool = False) -> None:
        """Fit the stride to the period that has ended. A longer one than expected ended in silence."""
        count = self._estimate * PERIOD_S / elapsed_s if elapsed_s < 2 * PERIOD_S else 0
        self._stride = ceil(count / (CLOSE_SAMPLES if is_close else SAMPLES)) if count > EXACT else 1
        self._spent = self._estimate = 0
        self._draw()

    def _draw(self) -> None:
        stride = self._stride
        self.gap = 1 if stride == 1 else 1 + int(log(1 - self._random.random()) / log(1 - 1 / stride))
