"""The types of options that give a duration: a plain number in the option's unit, or a text such as `90s` or `2h`."""

from __future__ import annotations

import math
from typing import Any

import click

from znoded.common.units import DURATION_FORM, duration_ms

DAY_MS = 86_400_000


class Seconds(click.FloatRange):
    """Also refuses `nan`, which passes every comparison with the range's bounds."""

    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        given_ms = duration_ms(str(value))
        try:
            number = float(value) if given_ms is None else given_ms / 1000
        except ValueError:
            number = math.nan
        if math.isnan(number):
            self.fail(f"{value!r} is not a number of seconds, or {DURATION_FORM}.", param, ctx)
        seconds: float = super().convert(number, param, ctx)
        return seconds


class Days(click.IntRange):
    """Whole days."""

    name = "number of days"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        given_ms = duration_ms(str(value))
        days: int = super().convert(given_ms // DAY_MS if given_ms and not given_ms % DAY_MS else value, param, ctx)
        return days
