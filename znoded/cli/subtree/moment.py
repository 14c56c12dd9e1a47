"""Parses a point in the history as users type it (a revision, a time or an age). No I/O."""

from __future__ import annotations

import re
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import Any, Literal, NamedTuple

import click

from znoded.common.units import duration_ms

FORMS = "a revision (1234, 0x4d2), a time (14:05, '2026-03-01 14:05:30', 2026-03-01T13:05:30Z) or an age (10m, 3d)"
MAX_LONG = (1 << 63) - 1
_UNITS = {"s": "seconds?|secs", "m": "minutes?|mins", "h": "hours?|hrs?", "d": "days?"}
_TIME_OF_DAY = r"(?:(today|yesterday) (?:at )?)?(\d{1,2})((?::\d\d){1,2}(?:[.,]\d+)?)? ?([ap]m)? ?(z|[+-][\d:]+)?"
#: Time formats, without the zone name: those of `date`, git, systemd, HTTP and web server logs, and handwritten ones.
_TIME_FORMATS = (
    "%a %b %d %H:%M:%S %Y",
    "%a %b %d %H:%M:%S %Y %z",
    "%a %b %d %I:%M:%S %p %Y",
    "%a %d %b %H:%M:%S %Y",
    "%a %d %b %Y %I:%M:%S %p",
    "%a %Y-%m-%d %H:%M:%S",
    "%a, %d %b %Y %H:%M:%S",
    "%a, %d %b %Y %H:%M:%S %z",
    "%d/%b/%Y:%H:%M:%S %z",
    "%Y-%m-%d %I:%M%p",
    "%Y-%m-%d %I:%M %p",
)
#: The time formats of journalctl and syslog.
_WITHOUT_YEAR = ("%b %d %H:%M:%S", "%b %d %H:%M:%S.%f", "%b %d %H:%M")


class Moment(NamedTuple):
    """A past point that the user typed: a zxid, a time, or an age, which counts back from the server's clock."""

    kind: Literal["revision", "time_ms", "age_ms"]
    number: int


class MomentType(click.ParamType):  # type: ignore[type-arg,unused-ignore]
    """The click parameter type of `--at` and `--to`, which parses a revision, a time or an age into a `Moment`."""

    name = "revision|time|age"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Moment:
        moment = parse_moment(value, datetime.now(UTC))
        if moment is None:
            self.fail(f"{value!r} is not a revision, a time or an age; give {FORMS}", param, ctx)
        return moment


def parse_moment(text: str, now: datetime) -> Moment | None:
    """Parse a revision, a time or an age. Return None if the text is invalid.

    A time without a zone is local. A time without a date means its latest occurrence before `now`.
    """
    text = " ".join(text.lower().split())
    with suppress(ValueError):
        return Moment("revision", int(text, 16 if text.startswith("0x") else 10))
    if (age_ms := _age_ms(text)) is not None:
        return Moment("age_ms", min(age_ms, MAX_LONG))
    with suppress(ValueError, OverflowError, OSError):
        return Moment("time_ms", max(0, round(_parse_time(text, now).timestamp() * 1000)))
    return None


def _age_ms(text: str) -> int | None:
    text = re.sub(r"^(?:now ?)?- ?| ago$", "", text)
    for unit, words in _UNITS.items():
        text = re.sub(rf"(?<=[\d ])(?:{words})\b", unit, text)
    return 0 if text == "now" else duration_ms(re.sub(r"^an? ", "1", text))


def _parse_time(text: str, now: datetime) -> datetime:
    """Parse a Unix timestamp (`@SECONDS`), a time of day, or a date and time. Raises ValueError."""
    if text.startswith("@"):
        return datetime.fromtimestamp(float(text[1:]), UTC)
    text, zone = _without_zone_name(text)
    if match := re.fullmatch(_TIME_OF_DAY, text):
        day, hour, rest, half, offset = match.groups(default="")
        if half and 1 <= int(hour) <= 12:
            hour = str(int(hour) % 12 + 12 * (half == "pm"))
        elif half or not rest:
            raise ValueError(text)
        clock = datetime.fromisoformat(f"{now.date()}T{hour:0>2}{rest}{offset.upper()}")
        zone = clock.tzinfo or zone
        today = datetime.combine(now.astimezone(zone).date(), clock.time(), zone)
        days_back = {"today": [0], "yesterday": [1], "": [0, 1]}[day]
        return _latest([today - timedelta(days=days) for days in days_back], now)
    for form in _WITHOUT_YEAR:
        with suppress(ValueError):
            parsed = datetime.strptime(f"{now.year} {text}", f"%Y {form}").replace(tzinfo=zone)
            is_last_year = parsed.month > now.month + 6
            return _latest([parsed.replace(year=now.year - is_last_year)], now)
    parsed = _parse_dated(text)
    return _latest([parsed.replace(tzinfo=parsed.tzinfo or zone)], now)


def _without_zone_name(text: str) -> tuple[str, tzinfo | None]:
    """Strip a zone name from `text`; return the rest and the zone's fixed offset. Knows only UTC and local names."""
    names = {time.tzname[1].lower(): -time.altzone, time.tzname[0].lower(): -time.timezone, "utc": 0, "gmt": 0}
    for name, offset_s in names.items():
        rest, count = re.subn(rf"(?:(?<=\d)| ){re.escape(name)}(?= |$)", "", text)
        if count:
            return rest, timezone(timedelta(seconds=offset_s))
    return text, None


def _parse_dated(text: str) -> datetime:
    """Parse a time that includes a full date. Raises ValueError."""
    for form in _TIME_FORMATS:
        with suppress(ValueError):
            return datetime.strptime(text, form)
    text = re.sub(r"^(\d{4})/(\d\d)/", r"\1-\2-", text)
    return datetime.fromisoformat(re.sub(r"(?<=\d) (?=\d:)", " 0", text).upper())


def _latest(candidates: list[datetime], now: datetime) -> datetime:
    """Return the latest candidate up to `now`, or else the earliest. Tries both readings of a time that DST repeats."""
    times = sorted((each.replace(fold=fold) for each in candidates for fold in (0, 1)), key=datetime.timestamp)
    passed = [each for each in times if each.timestamp() <= now.timestamp() + 60]
    return passed[-1] if passed else times[0]
