"""The two steps that `znoded rebalance` repeats, for operators only. No state is kept between them."""

from __future__ import annotations

import json
from typing import Any

from znoded.admin.sessions import session_text
from znoded.http.errors import bad_request, conflict
from znoded.http.reads import RETRY_S, Reads
from znoded.http.route import Answer, Call
from znoded.server.shedding import COUNT, SHED
from znoded.status.cluster_survey import ClusterSurvey, Reply
from znoded.tree.sessions import AT_A_PROXY, as_long, attach_member

#: In one request.
CONNECTIONS_MOST = 500
WITHIN_MS_MOST = 2_000
#: For a client to come back after its connection was closed. One that tries a dead address first may need most of it.
RETURN_S = 15.0
_FORM = (
    'expected a JSON object such as {"sessions": ["0x100..."], "api_connections": {"2": 5}}, '
    f"with at most {CONNECTIONS_MOST} connections of each kind"
)


class Rebalance:
    """Any member takes the requests."""

    def __init__(self, reads: Reads, survey: ClusterSurvey) -> None:
        self._reads = reads
        self._survey = survey

    async def count(self, call: Call) -> Answer:
        """Each member's connections, those of its workers included, and a sample of the sessions that may be moved."""
        question = {"min_timeout_ms": call.number("min_timeout_ms") or 0}
        await self._require_quorum()
        by_member: dict[int, list[Reply]] = {}
        for reply in await self._survey.ask(COUNT, question):
            if reply.member is not None:
                by_member.setdefault(reply.member, []).append(reply)
        return {"members": [_member(number, replies) for number, replies in by_member.items()]}

    async def move(self, call: Call) -> Answer:
        """Close these connections evenly over `within_ms`, and answer when their sessions are back, or overdue."""
        ids, api = _asked_in(call.body)
        within_ms = call.number("within_ms", 1, WITHIN_MS_MOST) or 1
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


def _member(number: int, replies: list[Reply]) -> Answer:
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


def _asked_in(body: bytes) -> tuple[list[int], dict[str, int]]:
    """The session ids, and the number of API connections by member."""
    try:
        asked: Any = json.loads(body)
        sessions, api = asked.pop("sessions", []), asked.pop("api_connections", {})
        ids = [int(each, 16) for each in sessions]
        counts = {str(int(number)): count for number, count in api.items()}
    except (ValueError, TypeError, AttributeError, RecursionError):
        raise bad_request(_FORM) from None
    are_counts = all(type(count) is int and count >= 0 and 0 <= int(key) <= 255 for key, count in counts.items())
    if asked or type(sessions) is not list or not are_counts or not all(0 <= each < 1 << 64 for each in ids):
        raise bad_request(_FORM)
    if max(len(ids), sum(counts.values())) > CONNECTIONS_MOST:
        raise bad_request(_FORM)
    return list(map(as_long, ids)), counts
