"""Resolves a `Moment` to a revision at the admin listener, and says how far the history reaches back."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from typing import NamedTuple

import click

from znoded.admin.responses.znodes import REVISION, RevisionLookup
from znoded.cli.connection.admin_client import AdminClient
from znoded.cli.output import time_text, warn
from znoded.cli.subtree.moment import MAX_LONG, Moment


class BeyondHistory(click.ClickException):
    """The history does not reach back far enough."""


class Point(NamedTuple):
    """A `Moment` resolved to a revision. `when` is its time as text to print after the revision, or empty."""

    revision: int
    time_ms: int | None = None
    when: str = ""


def point_of(admin: AdminClient, moment: Moment) -> Point:
    """Look up the revision and time that `moment` means. Raises ClickException for a time outside the history."""
    if moment.kind == "revision":
        reply = admin.json(REVISION.with_query(f"until={min(max(moment.number, 0), MAX_LONG)}"))
        if (until_ms := reply["until_ms"]) is None:
            return Point(moment.number)
        return Point(moment.number, until_ms, f" (the state until {_time_and_age(until_ms, reply['now_ms'])})")
    reply = admin.json(REVISION.with_query(f"{moment.kind}={moment.number}"))
    if reply["revision"] is None:
        requested = _in_both_zones(reply["time_ms"])
        if reply["time_ms"] > reply["now_ms"]:
            raise click.ClickException(
                f"{requested} is in the future: the server's time is {time_text(reply['now_ms'])}"
            )
        raise BeyondHistory(f"{requested} is too long ago: {_reach_text(reply)}")
    return Point(reply["revision"], reply["time_ms"], f" ({_time_and_age(reply['time_ms'], reply['now_ms'])})")


def revision_since(admin: AdminClient, since: Moment) -> int:
    """Return the revision that `--since` means. For a time before the history it is 0, so that all is listed."""
    try:
        return min(max(point_of(admin, since).revision, 0), MAX_LONG)
    except BeyondHistory:
        return 0


@contextmanager
def revision_at(admin: AdminClient, moment: Moment) -> Iterator[int]:
    """Yield the revision that `--at` means. If given as a time or age, report it when the block ends or fails."""
    if moment.kind == "revision":
        yield moment.number
        return
    point = point_of(admin, moment)
    resolved = f"at revision {point.revision}{point.when}"
    try:
        yield point.revision
    except click.ClickException as error:
        raise click.ClickException(f"{error.message} [{resolved}]") from error
    warn(resolved)


def _time_and_age(time_ms: int, now_ms: int) -> str:
    minutes, seconds = divmod(max(now_ms - time_ms, 0) // 1000, 60)
    days, hours = divmod(minutes // 60, 24)
    age = f"{days}d{hours}h{minutes % 60}m{seconds}s".removeprefix("0d").removeprefix("0h").removeprefix("0m")
    return f"{_in_both_zones(time_ms)}, {age} ago"


def _in_both_zones(time_ms: int) -> str:
    """Format a time in UTC, and also in the local zone if that differs, since typed times default to local."""
    with suppress(ValueError, OverflowError, OSError):
        local = datetime.fromtimestamp(time_ms // 1000, UTC).astimezone()
        if local.utcoffset():
            return f"{time_text(time_ms)} = {local.isoformat()} local time"
    return time_text(time_ms)


def history_reach(admin: AdminClient) -> str:
    """Return a phrase that says how far back the member's history reaches. Raises AdminError."""
    return _reach_text(admin.json(REVISION))


def _reach_text(reply: RevisionLookup) -> str:
    since = time_text(reply["oldest_time_ms"] + 999)  # rounded up, so that it is valid as input
    return f"the history reaches back to {since}, revision {reply['oldest_revision']}"
