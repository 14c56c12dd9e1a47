"""The count, the sum and the extremes of some values."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class Summary:
    """All are 0 without a value."""

    count: int = 0
    sum: int = 0
    min: int = 0
    max: int = 0

    def observe(self, value: int, count: int) -> None:
        """A value was seen so many times."""
        if value < self.min or not self.count:
            self.min = value
        if value > self.max:
            self.max = value
        self.count += count
        self.sum += value * count

    def __add__(self, other: Summary) -> Summary:
        least = min((each.min for each in (self, other) if each.count), default=0)
        return Summary(self.count + other.count, self.sum + other.sum, least, max(self.max, other.max))
