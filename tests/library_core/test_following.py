"""When a follower reads again, and which errors are refusals."""

import pytest
from kazoo import exceptions as kazoo

from znoded.client import ApiError, ConfigUnavailable, HandshakeRefused, Unavailable
from znoded.library_core.following import RETRY_S, VERIFY_S, ReadSchedule, Refused, is_refusal, is_transient


def api_error(code):
    return ApiError(400, {"code": code, "message": "", "action": ""})


REFUSALS = [
    *(kazoo.NoAuthError(), kazoo.AuthFailedError(), kazoo.SessionClosedRequireSaslError(), HandshakeRefused()),
    *(api_error("no_auth"), api_error("auth_failed"), api_error("wrong_host"), ConnectionError(), Refused()),
]
TRANSIENT = [
    *(kazoo.ConnectionLoss(), kazoo.SessionExpiredError(), kazoo.NotReadOnlyCallError(), kazoo.NodeExistsError()),
    *(kazoo.BadVersionError(), api_error("session_expired"), api_error("rate_limited"), api_error("compacted")),
]
OTHERS = [kazoo.NoNodeError(), api_error("quota_exceeded"), ConfigUnavailable(), Unavailable(), ValueError()]


@pytest.mark.parametrize("error", REFUSALS + TRANSIENT + OTHERS, ids=repr)
def test_each_error_is_of_one_kind(error):
    assert (is_refusal(error), is_transient(error)) == (error in REFUSALS, error in TRANSIENT)


def read(schedule, now_s, znodes=0):
    verifies = schedule.begin(now_s, is_reconnected=False)
    schedule.succeeded(znodes)
    return verifies, *schedule.end(now_s)


def test_verifications_are_spread():
    due_s = {sum(read(ReadSchedule(), 0)[1:]) for _ in range(100)}
    assert len(due_s) > 90
    assert all(0.75 * VERIFY_S <= each <= 1.25 * VERIFY_S for each in due_s)


def test_changes_do_not_put_a_verification_off():
    schedule = ReadSchedule()
    assert 8 <= sum(read(schedule, now_s)[0] for now_s in range(600)) <= 14


def test_a_large_copy_is_read_less_often():
    assert [read(ReadSchedule(), 0, znodes)[1] for znodes in (1, 2000)] == pytest.approx([0.0001, 0.2])


def test_a_verification_is_current_until_it_fails_and_is_then_repeated():
    schedule = ReadSchedule()
    read(schedule, 0)
    assert (schedule.begin(100, is_reconnected=False), schedule.is_read) == (True, True)
    assert (sum(schedule.end(100)), schedule.is_read) == (pytest.approx(RETRY_S), False)
    assert [read(schedule, 102)[0], read(schedule, 103)[0]] == [True, False]


def test_the_pause_grows_until_a_refusal_gives_way_to_another():
    schedule, pauses_s = ReadSchedule(), []
    for error in Refused("/a"), Refused("/a"), ValueError("/b"), Refused("/b"):
        schedule.begin(0, is_reconnected=False)
        schedule.failed(error)
        pauses_s.append(schedule.end(0)[0])
    assert pauses_s == pytest.approx([0.01, 0.02, 0.04, 0.01])
