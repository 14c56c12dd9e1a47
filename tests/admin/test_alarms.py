"""GET /alarms and POST /alarms/clear, on a member in memory."""

from unittest.mock import ANY

import pytest

from tests.admin.harness import SUPER, Admin
from tests.api.harness import ApiHarness
from znoded.api.reads import LEADER_TIMEOUT_S

ALARMS = [{"subject": "member 3", "log_index": 77, "time_ms": ANY}]


def alarmed(is_stored):
    server = ApiHarness()
    server.replica.reaches_leader = is_stored
    server.member.alarms.report_divergence("member 3", 77)
    server.settle()
    return server, Admin.of(server)


@pytest.mark.parametrize("is_stored", [True, False])
def test_an_alarm_is_listed_until_it_is_cleared(is_stored):
    server, admin = alarmed(is_stored)
    assert admin.json("/alarms") == (200, {"alarms": ALARMS})
    client = admin.send("/alarms/clear", method="POST", user=SUPER)
    server.pass_time(2)
    assert client.answer() == (200, {"cleared": ALARMS})
    assert admin.json("/alarms") == (200, {"alarms": []})


def test_clearing_fails_unless_the_log_commits_it():
    server, admin = alarmed(is_stored=True)
    server.replica.writable = False
    assert admin.json("/alarms/clear", method="POST", user=SUPER)[1]["code"] == "unavailable"
    server.replica.writable = True
    client = admin.send("/alarms/clear", method="POST", user=SUPER)
    server.clock.pump([0, LEADER_TIMEOUT_S, 0])
    assert client.answer()[1]["code"] == "outcome_unknown"
