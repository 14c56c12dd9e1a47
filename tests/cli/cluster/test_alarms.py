"""`znoded alarms list` and `clear`."""

import json

from tests.cli.in_memory import START_MS
from tests.cli.scripted import numbers, rows

ALARMS = [{"subject": f"member {number}", "log_index": 70 + number, "time_ms": START_MS} for number in (3, 5)]


def test_an_alarm_fails_the_list(scripted):
    for alarms, status in ([], 0), (ALARMS, 1):
        scripted.routes["/alarms"] = {"alarms": alarms}
        text, done = scripted.znoded("alarms", "list"), scripted.znoded("alarms", "list", "--json")
        assert (text.status, done.status, json.loads(done.out)) == (status, status, {"alarms": alarms})
        assert [numbers(" ".join(row))[:3] for row in rows(text.out)] == [[3, 73, 2026], [5, 75, 2026]] * status


def test_cleared_alarms_are_shown(scripted):
    scripted.routes["/alarms/clear"] = {"cleared": ALARMS}
    assert numbers(scripted.znoded.ok("alarms", "clear"))[:3] == [2, 3, 73]
    assert scripted.znoded.json("alarms", "clear") == {"cleared": ALARMS}
