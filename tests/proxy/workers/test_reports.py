"""How a parent asks its workers before a word, on a fake clock. The test answers in the place of their processes."""

import json
from types import SimpleNamespace

import pytest
from twisted.internet.task import Clock

from znoded.config import parse
from znoded.daemon.common_features import Workers
from znoded.daemon.member import assemble_member
from znoded.proxy.workers.child import Child
from znoded.proxy.workers.messages import Heartbeat, SurveyAnswer
from znoded.status.survey_messages import MESSAGE_BYTES, decode
from znoded.status.worker_report import QUERIES, Lists, Watcher


class Worker(Child):
    def __init__(self, parent, number):
        reactor = SimpleNamespace(seconds=parent.clock.seconds, adoptStreamConnection=lambda *_: None)
        super().__init__(reactor, number, number, -1, parent.pool)
        self.report, self.requests = parent.clients.report, []
        parent.pool._slots[number - 1].child = self
        self.beat()

    def _spawn(self, *_):
        self.transport = SimpleNamespace(pid=0)

    def send(self, message):
        self.requests.append(decode(message.message))

    def beat(self, packets=0):
        report = self.report()
        report.stats.packets_received = packets
        self._received(Heartbeat([True], [report], 0, 0))

    def answer(self, *paths):
        ask = self.requests.pop(0)
        self._received(SurveyAnswer(0, ask.number, self.report(), Lists([], [Watcher(1, list(paths))], [], 0)))
        return json.loads(ask.query)


class Parent:
    def __init__(self, directory):
        config, self.clock = parse({"data_dir": str(directory), "client": {"workers": 2}}), Clock()
        workers = Workers(config, self.clock)
        self.words = assemble_member(config, self.clock, hosting=workers.hosting()).server.front_end.words
        self.pool, self.clients, self.seen = workers._pool, self.words.server.clients, []
        self.one, self.two = Worker(self, 1), Worker(self, 2)

    def paths(self):
        return [path for path, _ in self.clients.watches.data_watchers_by_path()]

    def ask(self, *words):
        for word in words:
            self.words.refresh(word, lambda: self.seen.append(self.paths()))


@pytest.fixture
def parent(tmp_path):
    yield (made := Parent(tmp_path))
    made.one._close_mailboxes()
    made.two._close_mailboxes()


def test_answers_of_any_size_are_whole_and_fresh_without_a_pause_and_are_not_kept(parent):
    large = b"/" * 2 * MESSAGE_BYTES
    for number in range(50):
        parent.ask(b"wchp")
        parent.one.answer(large)
        parent.two.answer(b"/%d" % number)
        assert (parent.seen.pop(), parent.paths()) == ([large, b"/%d" % number], [])


def test_a_flood_of_all_words_shares_rounds_one_at_a_time_and_none_is_refused(parent):
    words = [b"mntr", b"srvr", b"cons", b"stat", b"dump", b"wchc", b"wchp", b"wchs", b"srst", b"crst"]
    assert set(words) == QUERIES.keys()
    parent.ask(*words * 100)
    questions = []
    while parent.one.requests:
        assert len(parent.one.requests) == 1
        questions.append(parent.one.answer(b"/a"))
        parent.two.answer()
    assert questions == ["mntr", "mntr", "cons", "wchc", "wchs", "srst", "crst"]
    assert parent.seen == [[b"/a"]] * 100 * len(QUERIES)


@pytest.mark.parametrize(("word", "timeout_s"), [(b"srvr", 0.5), (b"dump", 2), (b"wchp", 2)])
def test_a_hung_worker_delays_one_word_and_has_its_full_time_after_a_heartbeat(parent, word, timeout_s):
    parent.ask(word, word)
    parent.one.answer(b"/a")
    parent.clock.advance(timeout_s)
    parent.one.answer(b"/b")
    assert parent.seen == [[b"/a"], [b"/b"]]
    parent.two.beat()
    parent.ask(word)
    parent.one.answer()
    parent.clock.advance(timeout_s - 0.1)
    parent.two.answer(b"/late")
    parent.two.answer(b"/current")
    assert parent.seen[2:] == [[b"/current"]]


def test_a_worker_that_ends_is_not_waited_for_and_no_count_falls(parent):
    parent.two.beat(packets=5)
    parent.ask(b"mntr")
    parent.one.answer(b"/a")
    parent.one.beat(packets=7)
    parent.pool.ended(parent.two, "exited with status 1")
    assert (parent.seen, parent.clients.stats.packets_received) == ([[b"/a"]], 12)


def test_a_word_that_fails_does_not_hold_up_the_next(parent):
    parent.one.mark_stalled()
    parent.words.refresh(b"cons", lambda: 1 / 0)
    parent.ask(b"wchc")
    parent.two.answer(b"/a")
    parent.two.answer(b"/b")
    assert parent.seen == [[b"/b"]]
