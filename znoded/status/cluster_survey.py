"""Asks a question of every process of the cluster that has clients: members, proxies and their workers.

Each server has one `ClusterSurvey`, as `Server.survey`. A part registers its topic where every process builds it,
in `Server`, and a route's handler, which gets the survey in `front_end_handlers`, asks:

    survey.on("sessions", lambda question: {"count": len(sessions)})
    for reply in await survey.ask("sessions", {}):
        print(reply.name, reply.error or reply.answer["count"])

- Questions and answers are JSON. An answer is computed at once, and has at most `ANSWER_BYTES`.
- A question may come from any proxy, and an answer from any other process: check both before use. A function that
  raises ValueError, TypeError or LookupError has refused the question.
- Equal questions that are asked at about the same time share one round, and so their answers: do not change those.
  Put nothing of the caller into a question that can be applied to the answers instead.
- At a proxy of several cells, each cell has its own survey.

A question from above, which is another member or the upstream, is passed on to the proxies and workers below. Any other
is passed on to all neighbours but its sender. So each process gets it once, and the answers return the same way.
"""

from __future__ import annotations

import itertools
import json
import secrets
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from znoded.net.reactor.interface import Reactor
from znoded.status.survey_messages import ANSWER_BYTES, QUESTION_BYTES, Ask, Row, Rows, decode, encode_ask, encode_rows

TIMEOUT_MS = 3_000
#: A process waits this part of the time that it was given, so that its answers arrive when a neighbour's do not.
TIMEOUT_SHARE = 0.85
#: A question with less time is not passed on, which also ends one that circles between proxies.
TIMEOUT_MS_LEAST = 50
#: A neighbour that has missed a round and has said nothing since may hang. It is waited for only so long.
SILENT_TIMEOUT_S = 0.2
#: The rounds that a process begins for one topic are so far apart, and further after large answers.
PAUSE_S = 0.1
#: It may run ahead of that by so much, so that a few callers at once do not wait.
BURST_S = 0.95
ANSWER_BYTES_PER_SECOND = 1 << 20
#: Different questions of one topic that may wait for their round.
WAITING_LIMIT = 8
#: Questions of one topic that a process takes from all its proxies together.
FROM_BELOW_PER_SECOND = 30

TOO_OLD = "runs an older release"
NOT_CONNECTED = "is not connected"
BUSY = "has too many questions; ask again"

log = Logger()


class Reply(NamedTuple):
    """What one process answered, or why it did not."""

    #: "member 2", "proxy NAME", "member 2 worker 1". A proxy chooses its own name, so it is any text.
    name: str
    #: The number of the member that it is, or is a worker of. None for a proxy and its workers.
    member: int | None
    #: None if there is an error.
    answer: Any = None
    #: Empty if there is an answer. Otherwise a phrase to follow the name, as "is not connected".
    error: str = ""


class Place(Enum):
    """Where a neighbour is."""

    ABOVE = auto()
    PROXY = auto()
    WORKER = auto()


class Neighbour(NamedTuple):
    """A process at the other end of a link, which `key` stands for. It is sent nothing if there is a `fault`."""

    key: Hashable
    place: Place
    #: A worker's is without that of its parent.
    name: str
    send: Callable[[bytes], object]
    fault: str = ""
    member: int | None = None
    #: Called when it misses a round, if the owner of the link decides when it is asked again.
    on_timeout: Callable[[], None] | None = None


@dataclass
class _Topic:
    answer: Callable[[Any], Any]
    members_only: bool
    is_paced: bool
    #: This process' own questions with their timeouts, and who waits for each.
    waiting: dict[tuple[str, int], list[Deferred[list[Reply]]]] = field(default_factory=dict)
    #: The next round waits: for its time, or without pacing for the end of this one.
    is_held: bool = False
    next_round_s: float = 0.0
    #: A second of the clock, and the questions from below in it.
    from_below: tuple[int, int] = (0, 0)


class _Round(NamedTuple):
    rows: list[Row]
    missing: dict[Hashable, Neighbour]
    timer: IDelayedCall
    then: Callable[[list[Row]], object]


class ClusterSurvey:
    """One process' end. It does nothing while nobody asks."""

    def __init__(
        self, reactor: Reactor, name: Callable[[], str], member: int | None, neighbours: Callable[[], list[Neighbour]]
    ) -> None:
        self._reactor = reactor
        self._name = name
        self._member = member
        self._neighbours = neighbours
        self._topics: dict[str, _Topic] = {}
        self._rounds: dict[int, _Round] = {}
        #: The keys of the neighbours that have missed a round, and have sent no message since.
        self._silent: set[Hashable] = set()
        self._numbers = itertools.count(secrets.randbits(48))  # an answer may be to the process before a restart

    def on(
        self, topic: str, answer: Callable[[Any], Any], *, members_only: bool = False, is_paced: bool = True
    ) -> None:
        """`answer(question)` is this process' answer.

        A topic that changes something must be `members_only`: only members ask it, of members and their workers.
        Unless it `is_paced`, a round begins as soon as the last has ended. That is only for links without the log.
        """
        self._topics[topic] = _Topic(answer, members_only, is_paced)

    async def ask(self, topic: str, question: Any, timeout_ms: int = TIMEOUT_MS) -> list[Reply]:
        """One reply for each process, within a few seconds. It never fails: under a flood, the only reply is `BUSY`."""
        waiting, text = self._topics[topic].waiting, json.dumps(question, sort_keys=True)
        assert len(text) <= QUESTION_BYTES, "the others would drop it"
        if (text, timeout_ms) not in waiting and len(waiting) >= WAITING_LIMIT:
            return [_reply(self._failed(BUSY))]
        replies: Deferred[list[Reply]] = Deferred(lambda cancelled: callers.remove(cancelled))
        callers = waiting.setdefault((text, timeout_ms), [])
        callers.append(replies)
        if not self._topics[topic].is_held:
            self._begin_next(topic)
        return await replies

    def received(self, source: Neighbour, message: bytes) -> None:
        """A neighbour has sent a message. An invalid one is dropped."""
        self._silent.discard(source.key)
        match decode(message):
            case Ask() as ask:
                self._asked(source, ask)
            case Rows(number, rows):
                self.answered(source.key, number, rows)

    def answered(self, key: Hashable, number: int, rows: list[Row]) -> None:
        """Add a neighbour's rows to the round with this number, if that still waits for them."""
        if (begun := self._rounds.get(number)) and key in begun.missing:
            begun.rows.extend(self._named(begun.missing.pop(key), rows))
            if not begun.missing:
                begun.timer.cancel()
                self._end(number)
            else:
                self._shorten(begun)

    def gone(self, key: Hashable) -> None:
        """Stop waiting for a neighbour whose process has ended. It gets no reply."""
        for number in list(self._rounds):
            self.answered(key, number, [])

    # ---- the questions of this process

    def _begin_next(self, name: str) -> None:
        topic, now_s = self._topics[name], self._reactor.seconds()
        topic.is_held = not topic.is_paced
        if not topic.is_paced or now_s >= topic.next_round_s - BURST_S:
            topic.next_round_s = max(topic.next_round_s, now_s) + PAUSE_S
            question, timeout_ms = first = next(iter(topic.waiting))
            self._begin(name, question, timeout_ms, None, partial(self._deliver, name, topic.waiting.pop(first)))
        if topic.waiting and not topic.is_held:  # a caller may have asked again
            topic.is_held = True
            self._reactor.callLater(max(0, topic.next_round_s - BURST_S - now_s), self._begin_next, name)

    def _deliver(self, name: str, callers: list[Deferred[list[Reply]]], rows: list[Row]) -> None:
        topic = self._topics[name]
        pause_s = sum(len(row.answer) for row in rows[1:]) / ANSWER_BYTES_PER_SECOND
        now_s = self._reactor.seconds()
        topic.next_round_s = min(max(topic.next_round_s, now_s) + pause_s, now_s + BURST_S + TIMEOUT_MS / 1000)
        replies = sorted(map(_reply, rows), key=lambda each: (each.member is None, each.member, each.name))
        while callers:
            callers.pop(0).callback(list(replies))
        if not topic.is_paced:
            topic.is_held = False
            if topic.waiting:
                self._begin_next(name)

    # ---- the questions of others

    def _asked(self, source: Neighbour, ask: Ask) -> None:
        def reply(rows: list[Row]) -> None:
            source.send(encode_rows(ask.number, rows))

        if why := self._why_not(source, self._topics.get(ask.topic)):
            reply([self._failed(why)])
        else:
            timeout_ms = int(min(max(ask.timeout_ms, 0), TIMEOUT_MS) * TIMEOUT_SHARE)
            self._begin(ask.topic, ask.question, timeout_ms, source, reply)

    def _why_not(self, source: Neighbour, topic: _Topic | None) -> str:
        """An unknown topic is not passed on: it may be one for members only."""
        if topic is None:
            return TOO_OLD
        if source.place is Place.ABOVE:
            return ""
        if topic.members_only:
            return "takes this question only from a member"
        second, (counted_second, count) = int(self._reactor.seconds()), topic.from_below
        topic.from_below = second, count + 1 if second == counted_second else 1
        return BUSY if topic.from_below[1] > FROM_BELOW_PER_SECOND else ""

    # ---- a round

    def _begin(
        self, name: str, question: str, timeout_ms: int, source: Neighbour | None, then: Callable[[list[Row]], object]
    ) -> None:
        topic, number = self._topics[name], next(self._numbers)
        places = set(Place) - ({Place.PROXY} if topic.members_only else set())
        if source and source.place is Place.ABOVE:
            places.remove(Place.ABOVE)
        rows, missing, neighbours = [self._own_row(topic, question)], {}, self._neighbours()
        self._silent &= {each.key for each in neighbours if not each.fault}
        for each in neighbours:
            if each.place not in places or (source and each.key == source.key):
                continue
            if fault := each.fault or ("is too far away" if timeout_ms < TIMEOUT_MS_LEAST else ""):
                rows.append(self._failed(fault, each))
            else:
                missing[each.key] = each
        if not missing:
            then(rows)
            return
        timer = self._reactor.callLater(timeout_ms / 1000, self._end, number)
        self._rounds[number] = _Round(rows, missing, timer, then)
        self._shorten(self._rounds[number])
        message = encode_ask(Ask(number, name, question, timeout_ms))
        for each in list(missing.values()):
            each.send(message)

    def _shorten(self, begun: _Round) -> None:
        if begun.missing.keys() <= self._silent and begun.timer.getTime() > self._reactor.seconds() + SILENT_TIMEOUT_S:
            begun.timer.reset(SILENT_TIMEOUT_S)

    def _end(self, number: int) -> None:
        rows, missing, _, then = self._rounds.pop(number)
        for each in missing.values():
            if each.on_timeout:
                each.on_timeout()
            else:
                self._silent.add(each.key)
        then([*rows, *(self._failed("did not answer in time", each) for each in missing.values())])

    def _own_row(self, topic: _Topic, question: str) -> Row:
        try:
            answer = json.dumps(topic.answer(json.loads(question)))
        except (ValueError, TypeError, LookupError, ArithmeticError, RecursionError):
            return self._failed("refused the question")
        except Exception:  # it would close the link that the question came by
            log.failure("internal error while answering another process")
            return self._failed("had an internal error")
        if len(answer) > ANSWER_BYTES:
            return self._failed("has too large an answer")
        return Row(self._name(), self._member, answer, "")

    def _failed(self, why: str, neighbour: Neighbour | None = None) -> Row:
        if neighbour is None:
            return Row(self._name(), self._member, "", why)
        return next(iter(self._named(neighbour, [Row(neighbour.name, neighbour.member, "", why)])))

    def _named(self, sender: Neighbour, rows: list[Row]) -> Iterable[Row]:
        """A worker does not know its name, and a proxy cannot pass for a member."""
        if sender.place is Place.WORKER:
            return [row._replace(name=f"{self._name()} {sender.name}", member=self._member) for row in rows[:1]]
        if sender.place is Place.PROXY:
            return [row._replace(name="proxy " + row.name.removeprefix("proxy "), member=None) for row in rows]
        return rows


def _reply(row: Row) -> Reply:
    if row.error:
        return Reply(row.name, row.member, error=row.error)
    try:
        return Reply(row.name, row.member, json.loads(row.answer) if row.decoded is None else row.decoded)
    except (ValueError, RecursionError):
        return Reply(row.name, row.member, error="sent an invalid answer")
