"""The standing of a session and its locks through an outage, on a clock that the test moves."""

import pytest

from tests.client.fake_cell import FakeCell
from znoded.client import ApiError, Held, LockLost, Standing, Unavailable
from znoded.client.held_keys import KEYS_PER_KEEP_ALIVE
from znoded.client.keep_alives import BATCH_THRESHOLD

SAFE, JEOPARDY, LOST = Standing
ANSWERS = {
    "session/create": (200, {"session": "secret", "id": "0x1", "timeout_ms": 10_000}),
    "session/keepalive": (200, {"missing": []}),
    "session/close": (200, {}),
    "lock/acquire": (200, {"key": "/lock/1", "token": 5}),
    "lock/release": (200, {"released": True}),
    "get": (404, {"error": {"code": "no_such_key", "message": "no lock-delay", "action": "None."}}),
}


def refused(status, code):
    return status, {"error": {"code": code, "message": "refused", "action": "Retry."}}


class Holder(FakeCell):
    def __init__(self, members=1, **options):
        super().__init__(members)
        self.answer()
        self.api, self.reports = self.client(), []
        self.session = self.result(self.api.session(**options))
        self.held = self.result(self.api.lock(self.session, "/lock", on_standing=lambda _, it: self.reports.append(it)))

    def answer(self, changes=()):
        for member in self.members:
            member.answers = {**ANSWERS, **dict(changes)}
            member.requests.clear()

    def outage(self, length_s):
        self.answer(dict.fromkeys(ANSWERS, refused(503, "not_leader")))
        self.let_pass(length_s)

    def requests(self, path):
        return [request.fields for member in self.members for request in member.requests_to(path)]


@pytest.mark.parametrize(
    ("options", "lost_s"),
    [({}, 10), ({"grace_s": 2}, 7), ({"grace_s": 60}, 10), ({"survive_outage": True}, 50)],
)
def test_the_grace_ends_and_the_session_is_then_closed_at_the_first_answer(options, lost_s):
    holder = Holder(**options)
    holder.session.on_lost.append(lambda: holder.reports.append(len(holder.requests("session/close"))))
    holder.outage(lost_s - 0.1)
    assert holder.reports == [JEOPARDY]
    assert not holder.result(holder.held.wait_until_safe(), 0.2)
    holder.outage(115)
    holder.answer()
    holder.let_pass(2)
    assert holder.reports == [JEOPARDY, 0, LOST]
    assert len(holder.requests("session/close")) == 1
    assert not holder.clock.getDelayedCalls()


@pytest.mark.tier("servers")
@pytest.mark.parametrize("length_s", range(30, 44, 2))
def test_a_holder_resumes_although_two_of_five_members_stay_silent(length_s):
    holder = Holder(5, survive_outage=True)
    for _ in range(2):
        holder.outage(length_s)
        with pytest.raises(LockLost):
            holder.held.check()
        holder.answer()
        holder.members[0].answers = holder.members[1].answers = {}
        assert holder.result(holder.held.wait_until_safe(), 5)
        holder.held.check()
        holder.let_pass(10)
    assert holder.reports == [JEOPARDY, SAFE] * 2


@pytest.mark.parametrize("answer", [(200, {"missing": ["/lock/1"]}), refused(410, "session_expired")])
def test_a_holder_whose_lock_went_during_the_outage_is_never_safe_again(answer):
    holder = Holder(survive_outage=True)
    holder.outage(20)
    holder.answer({"session/keepalive": answer})
    assert not holder.result(holder.held.wait_until_safe(), 2)
    assert holder.reports == [JEOPARDY, LOST]
    assert holder.session.is_lost == (answer[0] != 200)


def test_each_of_many_locks_is_safe_only_after_its_own_key_is_confirmed():
    holder = Holder(survive_outage=True)
    many = [Held(holder.api, holder.session, "/l", f"/l/{number}", 7) for number in range(3 * KEYS_PER_KEEP_ALIVE)]
    holder.outage(20)
    holder.answer({"session/keepalive": (200, {"missing": [many[-1].key]})})
    assert not holder.result(many[-1].wait_until_safe(), 2)
    assert {each.standing for each in many[:-1]} == {SAFE}


def test_a_shared_keep_alive_confirms_keys_too():
    holder = Holder()
    for _ in range(BATCH_THRESHOLD):
        holder.result(holder.api.session())
    holder.answer({"session/keepalives": (200, {"alive": [True] * (BATCH_THRESHOLD + 1), "missing": ["/lock/1"]})})
    holder.let_pass(4)
    assert [fields["keys"] for fields in holder.requests("session/keepalives")] == [["/lock/1"]]
    assert holder.reports == [LOST]


@pytest.mark.parametrize("survive_outage", [False, True])
def test_a_wait_outlasts_the_clients_patience_only_if_its_session_does(survive_outage):
    holder = Holder(survive_outage=survive_outage)
    holder.outage(0)
    waiting = holder.start(holder.api.lock(holder.session, "/lock", timeout_s=100))
    holder.outage(40)
    holder.answer()
    if survive_outage:
        assert holder.result(waiting, 3).standing is SAFE
    else:
        with pytest.raises(Unavailable):
            holder.result(waiting)


@pytest.mark.parametrize(("status", "is_repeated"), [(507, True), (429, True), (403, True), (400, False)])
def test_a_refused_release_is_repeated_while_that_can_help_and_the_session_lasts(status, is_repeated):
    holder = Holder()
    holder.answer({"lock/release": refused(status, "refused")})
    with pytest.raises(ApiError):
        holder.result(holder.held.release())
    holder.let_pass(5)
    assert (len(holder.requests("lock/release")) > 1) == is_repeated
    holder.result(holder.session.close())
    holder.let_pass(2)
    assert not holder.clock.getDelayedCalls()
    assert (holder.held.standing, holder.reports) == (LOST, [])


def test_closing_a_lost_session_does_not_wait_for_the_outage_to_end():
    holder = Holder()
    holder.outage(11)
    holder.result(holder.session.close(), 2)
    holder.answer()
    holder.let_pass(2)
    assert len(holder.requests("session/close")) == 1


def lose_with_unreadable_delay(holder):
    holder.outage(11)
    holder.answer({"get": refused(403, "no_auth")})
    holder.let_pass(2)


def test_a_lost_session_is_left_to_expire_and_closed_only_after_the_lock_delay():
    holder = Holder()
    lose_with_unreadable_delay(holder)
    holder.let_pass(67)
    assert {request.path for request in holder.members[0].requests} == {"get"}
    holder.let_pass(3)
    assert len(holder.requests("session/close")) == 1


def test_a_lost_session_is_closed_when_the_application_has_left_its_last_lock():
    holder = Holder()
    other = Held(holder.api, holder.session, "/other", "/other/1", 7)
    lose_with_unreadable_delay(holder)
    for held in (other, holder.held):
        assert not holder.requests("session/close")
        holder.result(held.release())
    holder.let_pass(2)
    assert len(holder.requests("session/close")) == 1
    assert not holder.clock.getDelayedCalls()


@pytest.mark.parametrize("grace_s", [-1, float("nan")])
def test_a_grace_period_that_is_no_duration_is_refused(grace_s):
    with pytest.raises(ValueError, match="grace_s"):
        Holder(grace_s=grace_s)


@pytest.mark.parametrize("leave", ["release", "close"])
def test_a_loss_that_no_timer_has_reported_yet_is_heard_at_the_release_or_close(leave):
    holder = Holder()
    holder.session.on_lost.append(lambda: holder.reports.append("session"))
    holder.clock.rightNow += 11  # the process was paused
    holder.result(holder.held.release() if leave == "release" else holder.session.close())
    holder.let_pass(20)
    assert sorted(map(str, holder.reports)) == [str(LOST), "session"]


@pytest.mark.parametrize(
    ("answer", "heard"),
    [((200, {"released": True}), []), ((200, {"released": False}), [LOST]), (refused(410, "session_expired"), [LOST])],
)
def test_a_loss_that_only_the_release_finds_is_heard(answer, heard):
    holder = Holder()
    holder.answer({"lock/release": answer})
    for _ in range(2):
        holder.result(holder.held.release())
    holder.result(holder.session.close())
    assert holder.reports == heard


def test_a_repeated_release_that_finds_nothing_is_no_loss():
    holder = Holder()
    holder.answer({"lock/release": refused(503, "outcome_unknown")})
    holder.clock.callLater(0.01, holder.answer, {"lock/release": (200, {"released": False})})
    assert holder.result(holder.held.release(), 1) is False
    assert holder.reports == []
