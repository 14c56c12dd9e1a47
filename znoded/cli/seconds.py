"""Click parameter types for durations: a plain number in the option's unit, or a string such as `90s` or `2h`."""

from __future__ import annotations

from typing import Any

import click

from znoded.common.units import duration_ms, parse_seconds

DAY_MS = 86_400_000


class Seconds(click.FloatRange):
    """A click type for a duration in seconds, such as `1.5` or `2h`."""

    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        try:
            number = parse_seconds(str(value))
        except ValueError as error:
            self.fail(f"{error}.", param, ctx)
        seconds: float = super().convert(number, param, ctx)
        return seconds


class Days(click.IntRange):
    """A click type for a whole number of days, given as a number or as a duration such as `48h`."""

    name = "number of days"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        parsed_ms = duration_ms(str(value))
        days: int = super().convert(parsed_ms // DAY_MS if parsed_ms and not parsed_ms % DAY_MS else value, param, ctx)
        return days
