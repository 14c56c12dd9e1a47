"""A member's admin routes: the steps of `znoded rebalance`, the transfer of leadership, and `/members`."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any

from twisted.logger import Logger

from znoded.admin.sessions import session_text
from znoded.http.errors import RouteError, bad_request, conflict, outcome_unknown, unavailable
from znoded.http.reads import RETRY_S, Reads
from znoded.http.route import Answer, Call, Reply, json_reply
from znoded.member.operator_changes import Cause, ChangeFailed, OperatorChanges
from znoded.server.shedding import COUNT, SHED
from znoded.status.cluster_survey import ClusterSurvey
from znoded.status.cluster_survey import Reply as SurveyReply
from znoded.tree.sessions import AT_A_PROXY, as_long, attach_member
from znoded.zab_raft.replica.replica import Replica

log = Logger()

MAX_MEMBER = 255
#: In one request of a rebalance.
MAX_CONNECTIONS = 500
MAX_WITHIN_MS = 2_000
#: For a client to come back after its connection was closed. One that tries a dead address first may need most of it.
RETURN_S = 15.0
_MOVE_FORM = (
    'expected a JSON object such as {"sessions": ["0x100..."], "api_connections": {"2": 5}}, '
    f"with at most {MAX_CONNECTIONS} connections of each kind"
)


class Rebalance:
    """The two steps that `znoded rebalance` repeats, at any member. No state is kept between them."""

    def __init__(self, reads: Reads, survey: ClusterSurvey) -> None:
        self._reads = reads
        self._survey = survey

    async def count(self, call: Call) -> Answer:
        """Each member's connections, those of its workers included, and a sample of the sessions that may be moved."""
        question = {"min_timeout_ms": call.number("min_timeout_ms") or 0}
        await self._require_quorum()
        by_member: dict[int, list[SurveyReply]] = {}
        for reply in await self._survey.ask(COUNT, question):
            if reply.member is not None:
                by_member.setdefault(reply.member, []).append(reply)
        return {"members": [_member(number, replies) for number, replies in by_member.items()]}

    async def move(self, call: Call) -> Answer:
        """Close these connections evenly over `within_ms`, and answer when their sessions are back, or overdue."""
        ids, api = _request_in(call.body)
        within_ms = call.number("within_ms", 1, MAX_WITHIN_MS) or 1
        await self._require_quorum()
        sessions = self._reads.tree.sessions
        before = {each: (sessions[each].attach, sessions[each].timeout_ms) for each in ids if each in sessions}
        began_s = self._reads.clock.seconds()
        replies = await self._survey.ask(SHED, {"sessions": list(before), "api": api, "within_ms": within_ms})
        answers = [each.answer for each in replies if not each.error]
        # A member that did not answer may have closed its connections.
        silent = {each.member for each in replies if each.error}
        closed = {session for each in answers for session in each["sessions"]}
        away = {each: was for each, was in before.items() if each in closed or attach_member(was[0]) in silent}
        return {
            **await self._follow(away, began_s, began_s + within_ms / 1000 + RETURN_S),
            "api_connections": sum(each["api_connections"] for each in answers),
        }

    async def _follow(self, away: dict[int, tuple[int, int]], began_s: float, deadline_s: float) -> Answer:
        """`away` has each session's attach and timeout. One that ends in half its timeout was closed by its client."""
        back: dict[str, int | None] = {}
        missing: list[str] = []
        while away and (now_s := self._reads.clock.seconds()) < deadline_s:
            for session_id, (attach, timeout_ms) in list(away.items()):
                session = self._reads.tree.sessions.get(session_id)
                if session is not None and session.attach == attach:
                    continue
                del away[session_id]
                if session is not None:
                    number = attach_member(session.attach)
                    back[session_text(session_id)] = None if number == AT_A_PROXY else number
                elif now_s - began_s > timeout_ms / 2000:
                    missing.append(session_text(session_id))
            if away:
                await self._reads.pause(RETRY_S)
        return {"back": back, "missing": [*missing, *map(session_text, away)]}

    async def _require_quorum(self) -> None:
        await self._reads.barrier()
        if not self._reads.tree.orders_writes:
            raise conflict("ZooKeeper owns the sessions in this phase of the migration")


def _member(number: int, replies: list[SurveyReply]) -> Answer:
    """The member's own reply is before those of its workers."""
    for each in replies:
        if each.error or each.answer["fault"]:
            problem = f"{each.name} {each.error}" if each.error else f"{each.name}: {each.answer['fault']}"
            return {"member": number, "problem": problem}
    return {
        "member": number,
        "problem": None,
        "connections": sum(each.answer["connections"] for each in replies),
        "api_connections": replies[0].answer["api_connections"],
        "movable": {session_text(session): holds for each in replies for session, holds in each.answer["movable"]},
    }


def _request_in(body: bytes) -> tuple[list[int], dict[str, int]]:
    """The session ids, and the number of API connections by member."""
    try:
        asked: Any = json.loads(body)
        sessions, api = asked.pop("sessions", []), asked.pop("api_connections", {})
        ids = [int(each, 16) for each in sessions]
        counts = {str(int(number)): count for number, count in api.items()}
    except (ValueError, TypeError, AttributeError, RecursionError):
        raise bad_request(_MOVE_FORM) from None
    are_counts = all(type(count) is int and count >= 0 and 0 <= int(key) <= 255 for key, count in counts.items())
    if asked or type(sessions) is not list or not are_counts or not all(0 <= each < 1 << 64 for each in ids):
        raise bad_request(_MOVE_FORM)
    if max(len(ids), sum(counts.values())) > MAX_CONNECTIONS:
        raise bad_request(_MOVE_FORM)
    return list(map(as_long, ids)), counts


class Leader:
    """Transfers leadership, at any member, and answers when this member knows the new leader."""

    def __init__(self, reads: Reads, replica: Replica) -> None:
        self._reads = reads
        self._replica = replica

    async def transfer(self, call: Call) -> Answer:
        """To the member `to`, or to any other voter."""
        replica, target = self._replica, call.number("to", most=MAX_MEMBER)
        if replica.standalone:
            raise conflict("a standalone server has no other member to transfer leadership to")
        await self._reads.barrier()
        before, term = replica.leader, replica.term
        if target == before:
            replica.transfer_leadership(target)  # so that it keeps the leadership
            return {"previous": before, "leader": before, "term": term}
        voters = [each for each in replica.members() if each.phase == "voter" and not each.leads]
        if target is not None and all(each.number != target for each in voters):
            raise conflict(f"member {target} is not a voter of this cluster")
        if not any(each.connected for each in voters if target in (None, each.number)):
            raise conflict("no other voter is connected" if target is None else f"member {target} is not connected")
        replica.transfer_leadership(target)

        def has_moved() -> bool:
            return replica.has_leader and replica.leader != before and target in (None, replica.leader)

        if not await self._reads.until(has_moved):
            message = "leadership did not move: the new leader has not caught up, or the leader runs an older release"
            raise outcome_unknown(message)
        return {"previous": before, "leader": replica.leader, "term": replica.term}


#: The numbers of the member that is asked and of the leader (0: none is known), the term, a mapping for each member.
#: Or an `error`, why there is nothing to tell yet.
AskMembers = Callable[[], Mapping[str, object]]

#: Key of a request -> the type of its list's items.
_KEYS = {"add": str, "remove": int, "replace": int}
_FORM = 'expected a JSON object such as {"add": ["server.4=HOST:2888"], "remove": [2], "replace": [3]}'
_ERRORS: dict[Cause, Callable[[str], RouteError]] = {
    Cause.INVALID: bad_request,
    Cause.CONFLICT: conflict,
    Cause.NO_LEADER: unavailable,
    Cause.UNKNOWN: outcome_unknown,
}


class Members:
    """The members of a cluster."""

    def __init__(self, members: AskMembers, changes: OperatorChanges) -> None:
        self._members = members
        self._changes = changes

    async def show(self, call: Call) -> Reply:
        """What this member knows, at once. `/cluster` also asks the others."""
        members = dict(self._members())
        if "error" in members:
            raise unavailable(str(members.pop("error")), **members)
        return json_reply(members, indent=2)

    async def change(self, call: Call) -> Reply:
        """Add, remove or replace members."""
        lists = _lists_in(call.body)
        if lists is None:
            raise bad_request(_FORM)
        try:
            lines = await self._changes.by_token(**lists)
        except ChangeFailed as error:
            raise _ERRORS[error.cause](str(error)) from None
        log.info("membership changed by an operator: {lines}", lines=", ".join(lines))
        return json_reply({"servers": lines}, indent=2)


def _lists_in(body: bytes) -> dict[str, list[Any]] | None:
    """The three lists of a request; None unless it is well-formed and asks for something."""
    try:
        asked = json.loads(body)
    except (ValueError, RecursionError):
        return None
    if not isinstance(asked, dict) or not asked.keys() <= _KEYS.keys() or not any(asked.values()):
        return None
    lists = {key: asked.get(key, []) for key in _KEYS}
    is_right = all(type(items) is list and {*map(type, items)} <= {_KEYS[key]} for key, items in lists.items())
    return lists if is_right else None
