"""Samples a stream of items at an adaptive rate, so that the cost per second is bounded at any load."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import ceil, log
from random import Random
from typing import TypeVar

T = TypeVar("T")

PERIOD_S = 1.0
#: Up to EXACT items a period are all sampled. Above that, the target is SAMPLES, or DETAILED_SAMPLES while recording.
EXACT = 5000
SAMPLES = 250
DETAILED_SAMPLES = 2000
#: The stride grows by this factor when a period has many more items than the one before.
STRIDE_GROWTH = 4
#: The most parts that are sampled of one item, such as the operations of a large multi.
MAX_PARTS = 128


class Sampler:
    """Samples one in N items at random, and gives each sample the weight N. N, the stride, adapts to the load.

    The gaps between samples are geometric, and the stride depends only on the past. So sums of weights are unbiased for
    any pattern of items. A hot loop decrements `gap` itself, and calls `take` when it reaches 0.
    """

    __slots__ = ("_estimate", "_random", "_spent", "_stride", "_target", "gap")

    def __init__(self, random: Random) -> None:
        self._random = random
        self._stride = self.gap = 1
        self._spent = self._estimate = 0
        self._target = SAMPLES

    def is_due(self) -> bool:
        """Count one item, such as a request, and return whether to sample it. If so, the caller must call `take`."""
        self.gap -= 1
        return self.gap <= 0

    def take(self) -> int:
        """Take the sample that is due: return how many items it stands for, and choose when the next is due."""
        weight = self._stride
        self._estimate += weight
        self._spent += 1
        if weight == 1 and self._spent <= EXACT:
            self.gap = 1
            return 1
        if weight == 1 or self._spent > 1.5 * self._target:
            self._stride = max(weight * STRIDE_GROWTH, EXACT // self._target)
            self._spent = 0
        self._draw()
        return weight

    def parts_of(self, parts: Sequence[T], weight: int) -> tuple[Sequence[T], int]:
        """Sample the parts of a sample, such as a multi's ops. Return (chosen parts, how many each stands for)."""
        if len(parts) > MAX_PARTS:
            step = ceil(len(parts) / MAX_PARTS)
            indexes = (start + self._random.randrange(step) for start in range(0, len(parts), step))
            chosen = [parts[index] for index in indexes if index < len(parts)]
        else:
            step, chosen = 1, list(parts)
        if len(parts) > 1:
            self._spent += len(parts) - 1
            self._estimate += (len(parts) - 1) * weight
        return chosen, weight * step

    def sample_batch(self, count: int) -> Iterator[tuple[int, int]]:
        """Sample among `count` items at once. Yield each sample's index, and how many items it stands for."""
        index = -1
        while index + self.gap < count:
            index += self.gap
            yield index, self.take()
        self.gap -= count - 1 - index

    def raise_rate(self) -> None:
        """Sample more often until the period ends, aiming at `DETAILED_SAMPLES` per period instead of `SAMPLES`."""
        self._stride, self._target = ceil(self._stride * SAMPLES / DETAILED_SAMPLES), DETAILED_SAMPLES
        self._draw()

    def end_period(self, elapsed_s: float, is_detailed: bool = False) -> None:
        """Adapt the sampling rate to the load in the last `elapsed_s`. `is_detailed` asks for more samples."""
        count = self._estimate * PERIOD_S / elapsed_s if elapsed_s < 2 * PERIOD_S else 0
        self._target = DETAILED_SAMPLES if is_detailed else SAMPLES
        self._stride = ceil(count / self._target) if count > EXACT else 1
        self._spent = self._estimate = 0
        self._draw()

    def _draw(self) -> None:
        stride = self._stride
        self.gap = 1 if stride == 1 else 1 + int(log(1 - self._random.random()) / log(1 - 1 / stride))
