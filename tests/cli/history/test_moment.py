"""Revisions, times and ages as people type them."""

import re
import time
from datetime import UTC, datetime

import pytest

from tests.cli.in_memory import START_MS
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.moment import Moment, parse_moment
from znoded.cli.subtree.revisions import point_of

NOW = datetime(2026, 3, 1, 13, 10, tzinfo=UTC)


@pytest.fixture(autouse=True)
def one_hour_east(monkeypatch):
    monkeypatch.setenv("TZ", "CET-1")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


@pytest.mark.parametrize("text", ["1234", "0x4d2", "0X4D2", " 1234\n"])
def test_a_number_is_a_revision(text):
    assert parse_moment(text, NOW) == Moment("revision", 1234)


@pytest.mark.parametrize(
    ("seconds", "texts"),
    [
        (600, "10m|10min|10 min|10m ago|10 minutes ago|10 Minutes|-10m|now-10m|600s|10mins ago"),
        (5400, "1h30m|1.5h|1 hour 30 minutes ago|90 min ago"),
        (3600, "an hour ago|1hr|1H"),
        (172_800, "2d|2 days ago"),
        (561_600, "6d12h|6.5d|6 days 12 hours ago"),
        (0, "now|0s"),
    ],
)
def test_ages(seconds, texts):
    for text in texts.split("|"):
        assert parse_moment(text, NOW) == Moment("age_ms", seconds * 1000), text


@pytest.mark.parametrize(
    ("meant", "texts"),
    [
        ("2026-03-01T13:05:30", "2026-03-01T13:05:30Z|2026-03-01t13:05:30z|2026-03-01 13:05:30 UTC|@1772370330"),
        ("2026-03-01T13:05:30", "2026-03-01T14:05:30+01:00|2026-03-01 08:05:30 -0500|2026-03-01T13:05:30+0000"),
        ("2026-03-01T13:05:30", "2026-03-01 14:05:30|2026-03-01 14:05:30 CET|14:05:30|13:05:30Z|13:05:30 UTC"),
        ("2026-03-01T13:05:30", "Sun Mar  1 14:05:30 CET 2026|Sun Mar  1 01:05:30 PM UTC 2026"),
        ("2026-03-01T13:05:30", "Sun 2026-03-01 13:05:30 UTC|Sun, 01 Mar 2026 13:05:30 GMT"),
        ("2026-03-01T13:05:30", "Mar 01 14:05:30|Mar  1 13:05:30 UTC|2026/03/01 14:05:30|01/Mar/2026:08:05:30 -0500"),
        ("2026-03-01T13:05:30", "Sun Mar 1 08:05:30 2026 -0500|Sun  1 Mar 14:05:30 CET 2026|13:05:30UTC"),
        ("2025-12-31T22:59", "Dec 31 23:59:00|2025-12-31 11:59pm"),
        ("2026-03-01T13:05:30.250", "2026-03-01 14:05:30,250|2026-03-01T13:05:30.250000Z|14:05:30.25"),
        ("2026-03-01T13:05", "14:05|2:05pm|2:05 PM|today 14:05|2026-03-01 14:05"),
        ("2026-03-01T08:05", "9:05|09:05|2026-03-01 9:05"),
        ("2026-02-28T22:55", "23:55|yesterday 23:55|yesterday at 11:55pm"),
        ("2026-02-28T23:00", "2026-03-01|12am"),
    ],
)
def test_times_without_a_zone_are_local(meant, texts):
    time_ms = round(datetime.fromisoformat(meant + "Z").timestamp() * 1000)
    for text in texts.split("|"):
        assert parse_moment(text, NOW) == Moment("time_ms", time_ms), text


@pytest.mark.parametrize(
    ("now", "text", "meant"),
    [
        ("01:45", "02:30", "01:30"),
        ("01:45", "2026-10-25 02:30", "01:30"),
        ("01:15", "02:30", "00:30"),
        ("01:45", "02:30 CEST", "00:30"),
        ("01:45", "Sun Oct 25 02:30:00 CET 2026", "01:30"),
    ],
)
def test_the_hour_that_repeats_when_summer_time_ends(monkeypatch, now, text, meant):
    monkeypatch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
    time.tzset()
    now, meant = (datetime.fromisoformat(f"2026-10-25T{each}Z") for each in (now, meant))
    assert parse_moment(text, now) == Moment("time_ms", round(meant.timestamp() * 1000))


@pytest.mark.parametrize(
    "text", ["", "soon", "1.5", "25:00", "13pm", "01/02/2026", "14:05 EST", "2026-13-01", "10 months", "@nan", "@1e99"]
)
def test_what_is_unclear_is_refused(text):
    assert parse_moment(text, NOW) is None


def test_the_ends_of_a_day_a_year_and_the_range():
    for text, meant in {
        "14:11:00": "2026-03-01T13:11",
        "14:11:01": "2026-02-28T13:11:01",
        "today 23:00": "2026-03-01T22:00",
        "yesterday 1am": "2026-02-28T00:00",
        "12pm": "2026-03-01T11:00",
        "today 01:00+12:00": "2026-03-01T13:00",
        "Sep 30 12:00": "2026-09-30T11:00",
        "Oct 01 12:00:00.5": "2025-10-01T11:00:00.5",
        "Sun 01 Mar 2026 02:05:30 PM": "2026-03-01T13:05:30",
        "Sun, 01 Mar 2026 08:05:30 -0500": "2026-03-01T13:05:30",
        "2026-03-01 2:05 pm": "2026-03-01T13:05",
        "1960-01-01": "1970-01-01T00:00",
    }.items():
        assert parse_moment(text, NOW) == ("time_ms", datetime.fromisoformat(f"{meant}Z").timestamp() * 1000), text
    assert [parse_moment(text, NOW) for text in ("0am", "13:05pm", "today 5")] == [None] * 3
    assert parse_moment("today 13:10 UTC", NOW.replace(hour=23)) == ("time_ms", NOW.timestamp() * 1000)
    assert parse_moment("999999999999d", NOW) == ("age_ms", 2**63 - 1)


def test_a_time_or_an_age_is_shown_with_the_revision_that_it_means(scene):
    scene.clock.now_ms = START_MS + 20_000
    then = scene.put({"/a": "old"})
    scene.clock.now_ms = START_MS + 3_750_000
    scene.put({"/a": "new"})
    scene.clock.now_ms = START_MS + 3_755_000
    both_zones = r"2026-03-01T13:00:30Z = 2026-03-01T14:00:30\+01:00.* 1h2m5s "
    for moment, shown in ("2026-03-01 14:00:30", both_zones), ("3725s", both_zones), ("70s", ":01:25Z.* 1m10s "):
        done = scene.znoded("get", "/a", "--at", moment)
        assert (done.out, bool(re.search(f" {then} .*{shown}", done.err))) == ("old", True)
    assert scene.run("get", "/missing", "--at", "70s").err == [f"/missing {then}"]
    assert scene.znoded("get", "/a", "--at", then) == (0, b"old", "")
    admin = Connection(scene.hosts).admin
    point = point_of(admin, Moment("revision", then))
    assert (point[:2], bool(re.search("14:02:30Z.* 5s ", point.when))) == ((then, START_MS + 3_750_000), True)
    assert point_of(admin, Moment("time_ms", START_MS + 30_000))[:2] == (then, START_MS + 30_000)
    assert [point_of(admin, Moment("revision", each)).revision for each in (-5, 2**70)] == [-5, 2**70]


def test_a_time_outside_the_history_is_shown_with_the_nearest_that_works(scene):
    assert re.search("2027-01-01T00.*2026-03-01T13:00:00Z", scene.znoded.fails("ls", "--at", "2027-01-01T00:00Z"))
    for oldest_ms in START_MS + 1, START_MS + 1000:
        oldest = {"oldest_time_ms": oldest_ms, "oldest_revision": 77}
        scene.server.rewrite("/znode/revision", lambda answer, oldest=oldest: answer | oldest)
        assert re.search("02-27T13:00:00Z.*03-01T13:00:01Z.* 77", scene.znoded.fails("ls", "--at", "2d"))
