"""A survey sends a query to every member, proxy and worker process of the cluster, and gathers their answers.

Each server has one `ClusterSurvey`, as `Server.survey`. Register a topic's handler in `Server`, which every process
builds. Route handlers get the survey in `front_end_handlers`. A query starts a round: one broadcast and its answers.

    survey.on("sessions", lambda query: {"count": len(sessions)})

    for reply in await survey.ask("sessions", {}):
        print(reply.name, reply.error or reply.answer["count"])

- Queries and answers are JSON. An answer is computed synchronously, and has at most `ANSWER_BYTES`.
- A query may come from any proxy, and an answer from any other process: validate both. A handler rejects a query by
  raising ValueError, TypeError or LookupError.
- Equal queries at about the same time share one round and its answers, so do not modify an answer. Where possible,
  filter the answers for a caller instead of putting the caller's details into the query.
- A proxy in front of several clusters has a separate survey for each.

Each process forwards a query to the processes connected to it (its "neighbours"), except the sender. A member does not
forward another member's query to members. So each process gets it once, and the answers return the same way.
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
from znoded.status.survey_messages import (
    ANSWER_BYTES,
    MAX_QUERY_BYTES,
    Row,
    Rows,
    SurveyRequest,
    decode,
    encode_request,
    encode_rows,
)

TIMEOUT_MS = 3_000
#: Each hop waits this fraction of its sender's timeout, so that it can answer in time even if a neighbour hangs.
TIMEOUT_SHARE = 0.85
#: A query with less time left is not forwarded. This also stops a query that loops between proxies.
MIN_TIMEOUT_MS = 50
#: The shorter timeout for a neighbour that missed a round and has been silent since, and so may be hung.
SILENT_TIMEOUT_S = 0.2
#: The minimum average interval between the rounds that a process starts for one topic. Large answers lengthen it.
PAUSE_S = 0.1
#: How far rounds may run ahead of that pace, so that a small burst of callers does not wait.
BURST_S = 0.95
ANSWER_BYTES_PER_SECOND = 1 << 20
#: The most distinct queries per topic that may wait for a round.
WAITING_LIMIT = 8
#: The rate limit per topic on queries from all of a process' proxies together.
FROM_BELOW_PER_SECOND = 30

TOO_OLD = "runs an older release"
NOT_CONNECTED = "is not connected"
BUSY = "has too many questions; ask again"

log = Logger()


class Reply(NamedTuple):
    """One process' answer to a cluster-wide query, or the reason why there is none."""

    #: "member 2", "proxy NAME", "member 2 worker 1". A proxy chooses its own name, so it is any text.
    name: str
    #: The member number of the process, or of a worker's parent. None for a proxy and its workers.
    member: int | None
    #: None if there is an error.
    answer: Any = None
    #: Empty if there is an answer. Otherwise a phrase to follow the name, as "is not connected".
    error: str = ""


class Place(Enum):
    """What a connected process is to this one: a fellow member or its upstream (ABOVE), its PROXY, or its WORKER."""

    ABOVE = auto()
    PROXY = auto()
    WORKER = auto()


class Neighbour(NamedTuple):
    """A member, proxy or worker connected to this process. `fault`, if set, says why it cannot be queried."""

    key: Hashable
    place: Place
    #: For a worker, this excludes its parent's name.
    name: str
    send: Callable[[bytes], object]
    fault: str = ""
    member: int | None = None
    #: Called when the neighbour misses a round. If set, the link's owner decides when to query it again.
    on_timeout: Callable[[], None] | None = None


@dataclass
class _Topic:
    """One kind of cluster-wide query: its handler, and the state that limits how often it is sent or accepted."""

    answer: Callable[[Any], Any]
    members_only: bool
    is_paced: bool
    #: The waiting callers of this process, by (query, timeout).
    waiting: dict[tuple[str, int], list[Deferred[list[Reply]]]] = field(default_factory=dict)
    #: Whether the next round must wait: for its start time or, without pacing, for the current round to end.
    is_held: bool = False
    next_round_s: float = 0.0
    #: (second of the clock, number of queries received from below in that second).
    from_below: tuple[int, int] = (0, 0)


class _Round(NamedTuple):
    """A cluster-wide query in flight: the answers so far, the processes yet to answer, and whom to call then."""

    rows: list[Row]
    missing: dict[Hashable, Neighbour]
    timer: IDelayedCall
    then: Callable[[list[Row]], object]


class ClusterSurvey:
    """Asks every process of the cluster a question, such as for its load, and forwards and answers such queries."""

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
        self._numbers = itertools.count(secrets.randbits(48))  # random, since a late answer may predate a restart

    def on(
        self, topic: str, answer: Callable[[Any], Any], *, members_only: bool = False, is_paced: bool = True
    ) -> None:
        """Register `answer(query)` as this process' handler for the cluster-wide queries named `topic`.

        Set `members_only` if they have side effects: proxies then neither send nor get them. `is_paced` limits how
        often they are broadcast. Turn it off only if they never share a connection with Raft log replication.
        """
        self._topics[topic] = _Topic(answer, members_only, is_paced)

    async def ask(self, topic: str, query: Any, timeout_ms: int = TIMEOUT_MS) -> list[Reply]:
        """Send a query to the `topic` handler of every member, proxy and worker, and return one reply per process.

        This takes a few seconds at most, and never fails. If too many queries wait, the only reply is the error `BUSY`.
        """
        waiting, text = self._topics[topic].waiting, json.dumps(query, sort_keys=True)
        assert len(text) <= MAX_QUERY_BYTES, "the others would drop it"
        if (text, timeout_ms) not in waiting and len(waiting) >= WAITING_LIMIT:
            return [_reply(self._error_row(BUSY))]
        replies: Deferred[list[Reply]] = Deferred(lambda cancelled: callers.remove(cancelled))
        callers = waiting.setdefault((text, timeout_ms), [])
        callers.append(replies)
        if not self._topics[topic].is_held:
            self._begin_next(topic)
        return await replies

    def received(self, source: Neighbour, message: bytes) -> None:
        """Answer a cluster-wide query from the connected process `source`, or collect its answers. Drops garbage."""
        self._silent.discard(source.key)
        match decode(message):
            case SurveyRequest() as request:
                self._handle_query(source, request)
            case Rows(number, rows):
                self.add_rows(source.key, number, rows)

    def add_rows(self, key: Hashable, number: int, rows: list[Row]) -> None:
        """Collect `rows`, the answers to query `number` from the connected process `key`, unless they are late."""
        if (pending := self._rounds.get(number)) and key in pending.missing:
            pending.rows.extend(self._fix_names(pending.missing.pop(key), rows))
            if not pending.missing:
                pending.timer.cancel()
                self._end(number)
            else:
                self._shorten_timeout(pending)

    def drop_neighbour(self, key: Hashable) -> None:
        """Stop waiting for answers from the connected process `key`, which has exited. No error is reported."""
        for number in list(self._rounds):
            self.add_rows(key, number, [])

    # ---- queries from this process

    def _begin_next(self, name: str) -> None:
        topic, now_s = self._topics[name], self._reactor.seconds()
        topic.is_held = not topic.is_paced
        if not topic.is_paced or now_s >= topic.next_round_s - BURST_S:
            topic.next_round_s = max(topic.next_round_s, now_s) + PAUSE_S
            query, timeout_ms = first = next(iter(topic.waiting))
            self._begin(name, query, timeout_ms, None, partial(self._deliver, name, topic.waiting.pop(first)))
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

    # ---- queries from other processes

    def _handle_query(self, source: Neighbour, request: SurveyRequest) -> None:
        def reply(rows: list[Row]) -> None:
            source.send(encode_rows(request.number, rows))

        if why := self._rejection(source, self._topics.get(request.topic)):
            reply([self._error_row(why)])
        else:
            timeout_ms = int(min(max(request.timeout_ms, 0), TIMEOUT_MS) * TIMEOUT_SHARE)
            self._begin(request.topic, request.query, timeout_ms, source, reply)

    def _rejection(self, source: Neighbour, topic: _Topic | None) -> str:
        """Return why a cluster-wide query from the connected process `source` is rejected, or "" to accept it.

        `topic` is None for an unknown kind of query. That is not even forwarded, since it might be for members only.
        """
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
        self, name: str, query: str, timeout_ms: int, source: Neighbour | None, then: Callable[[list[Row]], object]
    ) -> None:
        topic, number = self._topics[name], next(self._numbers)
        places = set(Place) - ({Place.PROXY} if topic.members_only else set())
        if source and source.place is Place.ABOVE:
            places.remove(Place.ABOVE)
        rows, missing, neighbours = [self._own_row(topic, query)], {}, self._neighbours()
        self._silent &= {each.key for each in neighbours if not each.fault}
        for each in neighbours:
            if each.place not in places or (source and each.key == source.key):
                continue
            if fault := each.fault or ("is too far away" if timeout_ms < MIN_TIMEOUT_MS else ""):
                rows.append(self._error_row(fault, each))
            else:
                missing[each.key] = each
        if not missing:
            then(rows)
            return
        timer = self._reactor.callLater(timeout_ms / 1000, self._end, number)
        self._rounds[number] = _Round(rows, missing, timer, then)
        self._shorten_timeout(self._rounds[number])
        message = encode_request(SurveyRequest(number, name, query, timeout_ms))
        for each in list(missing.values()):
            each.send(message)

    def _shorten_timeout(self, pending: _Round) -> None:
        """Shorten a query's timeout if all processes yet to answer seem hung: they missed an earlier query too."""
        if (
            pending.missing.keys() <= self._silent
            and pending.timer.getTime() > self._reactor.seconds() + SILENT_TIMEOUT_S
        ):
            pending.timer.reset(SILENT_TIMEOUT_S)

    def _end(self, number: int) -> None:
        rows, missing, _, then = self._rounds.pop(number)
        for each in missing.values():
            if each.on_timeout:
                each.on_timeout()
            else:
                self._silent.add(each.key)
        then([*rows, *(self._error_row("did not answer in time", each) for each in missing.values())])

    def _own_row(self, topic: _Topic, query: str) -> Row:
        try:
            answer = json.dumps(topic.answer(json.loads(query)))
        except (ValueError, TypeError, LookupError, ArithmeticError, RecursionError):
            return self._error_row("refused the question")
        except Exception:  # it would close the link that the question came by
            log.failure("internal error while answering another process")
            return self._error_row("had an internal error")
        if len(answer) > ANSWER_BYTES:
            return self._error_row("has too large an answer")
        return Row(self._name(), self._member, answer, "")

    def _error_row(self, why: str, neighbour: Neighbour | None = None) -> Row:
        if neighbour is None:
            return Row(self._name(), self._member, "", why)
        return next(iter(self._fix_names(neighbour, [Row(neighbour.name, neighbour.member, "", why)])))

    def _fix_names(self, sender: Neighbour, rows: list[Row]) -> Iterable[Row]:
        """Correct who `sender`'s answers are from: a worker does not know its name, and a proxy may not be a member."""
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
