"""A point in the history as people type it: a revision, a time or an age."""

from __future__ import annotations

import re
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from http import HTTPStatus
from typing import Any, Literal, NamedTuple

import click

from znoded.cli.admin_client import AdminClient, AdminError
from znoded.cli.output import time_text
from znoded.units import duration_ms

FORMS = "a revision (1234, 0x4d2), a time (14:05, '2026-03-01 14:05:30', 2026-03-01T13:05:30Z) or an age (90s, 10m)"
_MAX_LONG = (1 << 63) - 1
_UNITS = {"s": "seconds?|secs", "m": "minutes?|mins", "h": "hours?|hrs?", "d": "days?"}
_TIME_OF_DAY = re.compile(
    r"(?:(today|yesterday) (?:at )?)?(\d{1,2})((?::\d\d){1,2}(?:[.,]\d+)?)? ?([ap]m)? ?(z|[+-][\d:]+)?"
)
#: As `date`, systemd and HTTP print a time, without the zone.
_PRINTED = ("%a %b %d %H:%M:%S %Y", "%a %b %d %I:%M:%S %p %Y", "%a %Y-%m-%d %H:%M:%S", "%a, %d %b %Y %H:%M:%S")


class Moment(NamedTuple):
    """An age counts back from the server's clock, which stamps the changes."""

    kind: Literal["revision", "time_ms", "age_ms"]
    number: int


class MomentType(click.ParamType):  # type: ignore[type-arg,unused-ignore]
    """The type of `--at` and `--to`."""

    name = "revision|time|age"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Moment:
        moment = parse_moment(value, datetime.now(UTC))
        if moment is None:
            self.fail(f"{value!r} is not a revision, a time or an age; give {FORMS}", param, ctx)
        return moment


def parse_moment(text: str, now: datetime) -> Moment | None:
    """A time without a zone is local. One without a date is the last such time before `now`."""
    text = " ".join(text.lower().split())
    with suppress(ValueError):
        return Moment("revision", int(text, 16 if text.startswith("0x") else 10))
    if (age_ms := _age_ms(text)) is not None:
        return Moment("age_ms", min(age_ms, _MAX_LONG))
    with suppress(ValueError, OverflowError, OSError):
        return Moment("time_ms", max(0, round(_time(text, now).timestamp() * 1000)))
    return None


def _age_ms(text: str) -> int | None:
    text = re.sub(r"^(?:now ?)?- ?| ago$", "", text)
    for unit, words in _UNITS.items():
        text = re.sub(rf"(?<=[\d ])(?:{words})\b", unit, text)
    return 0 if text == "now" else duration_ms(re.sub(r"^an? ", "1", text))


def _time(text: str, now: datetime) -> datetime:
    """Raises ValueError."""
    if text.startswith("@"):
        return datetime.fromtimestamp(float(text[1:]), UTC)
    text, utc_count = re.subn(r" ?(?<![a-z])(?:utc|gmt)(?![\w+-])", "", text)
    text = " ".join(word for word in text.split() if word.upper() not in time.tzname)
    zone = UTC if utc_count else None
    if match := _TIME_OF_DAY.fullmatch(text):
        day, hour, rest, half, offset = match.groups(default="")
        if half and 1 <= int(hour) <= 12:
            hour = str(int(hour) % 12 + 12 * (half == "pm"))
        elif half or not rest:
            raise ValueError(text)
        clock = datetime.fromisoformat(f"{now.date()}T{hour:0>2}{rest}{offset.upper()}")
        zone = clock.tzinfo or zone  # type: ignore[assignment]
        today = datetime.combine(now.astimezone(zone).date(), clock.time(), zone)
        is_yesterday = day == "yesterday" or (not day and today.timestamp() > now.timestamp() + 60)
        return today - timedelta(days=is_yesterday)
    for form in _PRINTED:
        with suppress(ValueError):
            return datetime.strptime(text, form).replace(tzinfo=zone)
    parsed = datetime.fromisoformat(re.sub(r"(?<=\d) (?=\d:)", " 0", text).upper())
    return parsed.replace(tzinfo=parsed.tzinfo or zone)


def revision_of(admin: AdminClient, moment: Moment) -> int:
    """The revision of the tree at that moment. Raises ClickException, which says how far the history reaches."""
    if moment.kind == "revision":
        return moment.number
    try:
        answer = admin.json("GET", f"/znode/revision?{moment.kind}={moment.number}")
    except AdminError as error:
        if error.status == HTTPStatus.NOT_FOUND:
            raise click.ClickException(f"{admin.url} takes only revisions: a time needs znoded 0.5") from error
        raise
    if answer["revision"] is None:
        asked = time_text(answer["time_ms"])
        if answer["time_ms"] > answer["now_ms"]:
            raise click.ClickException(f"{asked} is in the future: the server's time is {time_text(answer['now_ms'])}")
        raise click.ClickException(f"{asked} is too long ago: {_reach_text(answer)}")
    return int(answer["revision"])


def history_reach(admin: AdminClient) -> str:
    """How far back the member's history reaches, in words. Raises AdminError."""
    return _reach_text(admin.json("GET", "/znode/revision"))


def _reach_text(answer: Any) -> str:
    since = time_text(answer["oldest_time_ms"] + 999)  # rounded up, so that it can be typed
    return f"the history reaches back to {since}, revision {answer['oldest_revision']}"
