"""Surveys between processes that are joined in memory, on a fake clock."""

import json
from unittest.mock import Mock

import pytest
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import Clock
from twisted.logger import capturedLogs

from znoded.status import cluster_survey
from znoded.status.cluster_survey import BUSY, TOO_OLD, ClusterSurvey, Neighbour, Place, Reply
from znoded.status.survey_messages import (
    ANSWER_BYTES,
    MESSAGE_BYTES,
    Row,
    SurveyRequest,
    decode,
    encode_request,
    encode_rows,
)

HOP_S = 1 / 128


class Process:
    def __init__(self, topology, name, member=None):
        self.topology, self.name, self.member = topology, name, member
        self.links, self.questions, self.is_silent, self.fault = {}, [], False, ""
        self.hop_s = HOP_S
        self.survey = ClusterSurvey(topology.clock, lambda: name, member, lambda: list(map(self.neighbour, self.links)))
        self.survey.on("echo", self._answer)
        self.survey.on("act", self._answer, members_only=True)

    def _answer(self, question):
        self.questions.append(question)
        return question

    def neighbour(self, other):
        def send(message):
            self.topology.sent.append(message)
            if not other.is_silent:
                self.topology.clock.callLater(other.hop_s, other.survey.received, other.neighbour(self), message)

        return Neighbour(other, self.links[other], other.name, send, other.fault, other.member)

    def begin(self, topic="echo", question=1):
        results = []
        Deferred.fromCoroutine(self.survey.ask(topic, question)).addCallback(results.extend)
        return results

    def ask(self, topic="echo", question=1):
        results = self.begin(topic, question)
        self.topology.run()
        return {each.name: each.error or each.answer for each in results}


class Topology:
    """Three members. Member 1 has a worker; below member 2 is proxy a, and below that proxy b with a worker."""

    def __init__(self):
        self.clock, self.sent = Clock(), []
        self.members = [Process(self, f"member {number}", number) for number in (1, 2, 3)]
        for each in self.members:
            each.links = {other: Place.ABOVE for other in self.members if other is not each}
        self.worker = self.below(self.members[0], "worker 1", Place.WORKER)
        self.a = self.below(self.members[1], "proxy a")
        self.b = self.below(self.a, "proxy b")
        self.all = [*self.members, self.worker, self.a, self.b, self.below(self.b, "worker 1", Place.WORKER)]

    def below(self, upstream, name, place=Place.PROXY):
        process = Process(self, name)
        upstream.links[process], process.links[upstream] = place, Place.ABOVE
        return process

    def run(self):
        while calls := self.clock.getDelayedCalls():
            self.clock.advance(max(0, min(each.getTime() for each in calls) - self.clock.seconds()))


NAMES = ["member 1", "member 1 worker 1", "member 2", "member 3", "proxy a", "proxy b", "proxy b worker 1"]


@pytest.fixture
def topology():
    return Topology()


@pytest.mark.parametrize("asker", [0, 1, 2, 4, 5])
def test_each_process_answers_once_whoever_asks(topology, asker):
    replies = topology.all[asker].begin(question={"é": [1]})
    topology.run()
    assert replies == [Reply(*each, {"é": [1]}) for each in zip(NAMES, [1, 1, 2, 3, None, None, None], strict=True)]
    assert [len(each.questions) for each in topology.all] == [1] * 7
    assert topology.clock.seconds() < 0.2


def test_a_silent_process_costs_only_its_own_answers(topology):
    topology.b.is_silent = topology.members[2].is_silent = True
    late = dict.fromkeys(["member 3", "proxy b"], "did not answer in time")
    assert topology.members[0].ask() == dict.fromkeys(NAMES[:-1], 1) | late
    topology.b.is_silent = topology.members[2].is_silent = False
    assert topology.members[0].ask() == dict.fromkeys(NAMES, 1)


def timed_ask(topology):
    began_s = topology.clock.seconds()
    return topology.members[0].ask(), topology.clock.seconds() - began_s


def test_a_process_that_hangs_delays_only_the_first_question(topology):
    topology.b.is_silent = topology.members[2].is_silent = True
    (first, first_s), (second, second_s) = timed_ask(topology), timed_ask(topology)
    assert (second, first_s, second_s < 0.5) == (first, 3, True)


def test_a_process_whose_answer_came_late_is_waited_for_again(topology):
    slow = topology.members[2]
    slow.hop_s = 4
    assert timed_ask(topology)[0]["member 3"] == "did not answer in time"
    slow.hop_s = 2
    assert timed_ask(topology)[0]["member 3"] == 1


def test_a_neighbour_with_a_fault_is_sent_nothing(topology):
    topology.members[1].fault = TOO_OLD
    assert topology.members[2].ask() == {"member 1": 1, "member 1 worker 1": 1, "member 2": TOO_OLD, "member 3": 1}
    assert not topology.members[1].questions


def test_a_topic_for_members_reaches_no_proxy_and_comes_from_none(topology):
    assert topology.members[1].ask("act") == dict.fromkeys(NAMES[:4], 1)
    assert topology.a.ask("act", 2)["member 2"] == "takes this question only from a member"
    assert [each.questions for each in topology.all[:4]] == [[1]] * 4


def test_an_unknown_topic_is_not_passed_on(topology):
    for each in topology.a, topology.members[0]:
        each.survey.on("new", pytest.fail if each.member else str, members_only=bool(each.member))
    assert topology.a.ask("new") == {"proxy a": "1", "proxy b": TOO_OLD, "member 2": TOO_OLD}


def test_a_proxy_cannot_answer_for_a_member(topology):
    topology.a.is_silent = True
    member = topology.members[1]
    replies = member.begin()
    forged = encode_rows(decode(topology.sent[0]).number, [Row("member 3", 3, "7", ""), Row("x", None, "{", "")])
    for _ in range(2):
        member.survey.received(member.neighbour(topology.a), forged)
    topology.run()
    assert replies[4:] == [Reply("proxy member 3", None, 7), Reply("proxy x", None, error="sent an invalid answer")]


def test_a_flood_of_equal_questions_shares_rounds(topology):
    surveys = []
    for _ in range(1000):
        surveys.append(topology.b.begin())
        topology.clock.advance(0.001)
    topology.run()
    assert all(len(replies) == 7 for replies in surveys)
    assert len(topology.members[2].questions) <= 21


def test_a_flood_of_different_questions_is_refused_and_spares_other_topics(topology):
    member = topology.members[0]
    surveys = [member.begin(question=number) for number in range(100)]
    assert len(member.ask("act")) == 4
    assert [len(replies) for replies in surveys] == [7] * 18 + [1] * 82
    assert surveys[-1] == [Reply("member 1", 1, error=BUSY)]
    assert member.ask() == dict.fromkeys(NAMES, 1)


def test_a_member_limits_the_questions_of_its_proxies(topology):
    member = topology.members[1]
    for number in range(500):
        member.survey.received(member.neighbour(topology.a), encode_request(SurveyRequest(number, "echo", "1", 10**9)))
    topology.run()
    assert len(topology.members[0].questions) == cluster_survey.FROM_BELOW_PER_SECOND
    topology.clock.advance(1)
    assert topology.a.ask() == dict.fromkeys(NAMES, 1)


def test_large_answers_are_cut_and_slow_the_rounds(topology):
    for number in range(40):
        topology.all.append(topology.below(topology.members[1], f"proxy {number}"))
    for each in topology.all:
        each.survey.on("big", lambda size: "x" * size)
    assert set(topology.members[0].ask("big", ANSWER_BYTES).values()) == {"has too large an answer"}
    replies = topology.members[0].ask("big", ANSWER_BYTES - 2)
    assert len(replies) == 47
    assert 10 < sum(each.startswith("is left out") for each in replies.values()) < 20
    assert max(map(len, topology.sent)) <= MESSAGE_BYTES
    began_s = topology.clock.seconds()
    assert set(topology.members[0].ask("big", 1).values()) == {"x"}
    assert topology.clock.seconds() - began_s > 0.8


def test_a_refused_question_is_an_error_of_each_process(topology):
    for each in topology.all:
        each.survey.on("key", lambda question: question["key"])
    assert topology.a.ask("key", {}) == dict.fromkeys(NAMES, "refused the question")


def test_a_question_that_circles_between_proxies_ends(topology):
    ring = [Process(topology, f"proxy {number}") for number in range(3)]
    for number, each in enumerate(ring):
        each.links = {ring[number - 1]: Place.ABOVE, ring[number - 2]: Place.PROXY}
    assert "is too far away" in ring[0].ask().values()
    assert len(topology.sent) < 200


def test_a_caller_may_leave(topology):
    leaving = Deferred.fromCoroutine(topology.a.survey.ask("echo", 1))
    staying = topology.a.begin()
    leaving.addErrback(lambda failure: failure.trap(CancelledError)).cancel()
    topology.run()
    assert len(staying) == 7


@pytest.mark.parametrize(
    "message",
    [b"", b"\xff", b"{}", b"[" * 100_000, b'["ask"]', b'["rows", 1, [[]]]', b'["ask", -1, "echo", "1", 9]'],
    ids=range(7),
)
def test_an_invalid_message_is_dropped(topology, message):
    topology.members[1].survey.received(topology.members[1].neighbour(topology.a), message)
    assert not topology.sent


def test_fields_of_later_versions_are_ignored():
    assert decode(json.dumps(["ask", 1, "echo", "1", 9, "later"]).encode()) == SurveyRequest(1, "echo", "1", 9)


def test_a_row_on_the_wire_has_only_the_released_fields():
    assert json.loads(encode_rows(7, [Row("member 1", 1, "2", "", object())])) == [
        "rows",
        7,
        [["member 1", 1, "2", ""]],
    ]
    assert decode(b'["rows",7,[["a",null,"2","","more"]]]').rows == [Row("a", None, "2", "")]


def test_an_internal_error_is_logged_and_costs_only_that_answer(topology):
    topology.a.survey.on("echo", Mock(side_effect=RuntimeError))
    with capturedLogs() as events:
        answers = topology.members[0].ask()
    assert [name for name in NAMES if answers[name] != 1] == ["proxy a"]
    assert [each["log_failure"].type for each in events] == [RuntimeError]
