"""A member's admin routes: the steps of `znoded rebalance`, the transfer of leadership, and `/members`."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from twisted.logger import Logger

from znoded.admin.listener.route import Call, Reply, json_reply
from znoded.admin.responses.clients import ConnectionCounts, MemberConnections, MovedConnections, Reconnects
from znoded.admin.responses.cluster import LeaderTransfer, ServerLines
from znoded.admin.routes.sessions import session_text
from znoded.api.reads import RETRY_S, Reads
from znoded.member.operator_changes import Cause, ChangeFailed, OperatorChanges
from znoded.net.http.errors import RouteError, bad_request, conflict, outcome_unknown, unavailable
from znoded.server.shedding import COUNT, SHED
from znoded.status.cluster_survey import ClusterSurvey
from znoded.status.cluster_survey import Reply as SurveyReply
from znoded.status.rows import MemberList, NoMemberList
from znoded.tree.sessions import AT_A_PROXY, as_long, attach_member
from znoded.zab_raft.replica.replica import Replica

log = Logger()

MAX_MEMBER = 255
#: The limits of one rebalance request.
MAX_CONNECTIONS = 500
MAX_WITHIN_MS = 2_000
#: How long a disconnected client gets to reconnect. It may need most of this if it tries a dead address first.
RECONNECT_S = 15.0
_MOVE_FORM = (
    'expected a JSON object such as {"sessions": ["0x100..."], "api_connections": {"2": 5}}, '
    f"with at most {MAX_CONNECTIONS} connections of each kind"
)


class Rebalance:
    """The routes of `znoded rebalance`: count connections, and close some so that their clients pick other members."""

    def __init__(self, reads: Reads, survey: ClusterSurvey) -> None:
        self._reads = reads
        self._survey = survey

    async def count(self, call: Call) -> ConnectionCounts:
        """Return each member's number of client connections, and a sample of its sessions that can safely be moved."""
        query = {"min_timeout_ms": call.number("min_timeout_ms") or 0}
        await self._require_quorum()
        by_member: dict[int, list[SurveyReply]] = {}
        for reply in await self._survey.ask(COUNT, query):
            if reply.member is not None:
                by_member.setdefault(reply.member, []).append(reply)
        return {"members": [_member_summary(number, replies) for number, replies in by_member.items()]}

    async def move(self, call: Call) -> MovedConnections:
        """Close the requested connections evenly over `within_ms`, then report where their sessions reconnected."""
        ids, api = _parse_move(call.body)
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
            **await self._await_reconnects(away, began_s, began_s + within_ms / 1000 + RECONNECT_S),
            "api_connections": sum(each["api_connections"] for each in answers),
        }

    async def _await_reconnects(
        self, away: dict[int, tuple[int, int]], began_s: float, deadline_s: float
    ) -> Reconnects:
        """Wait until `deadline_s` for sessions to reconnect, and return which are back and which are missing.

        `away` maps session ids to (id of the closed connection, timeout in ms). A session that ends within half its
        timeout of `began_s` was closed by its client and did not expire, so it is not reported as missing.
        """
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


def _member_summary(number: int, replies: list[SurveyReply]) -> MemberConnections:
    """Combine the connection counts of a member and its workers. The member's own reply must come first."""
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


def _parse_move(body: bytes) -> tuple[list[int], dict[str, int]]:
    """Parse a rebalance request: the sessions to move, and how many HTTP API connections each member is to close."""
    try:
        request: Any = json.loads(body)
        sessions, api = request.pop("sessions", []), request.pop("api_connections", {})
        ids = [int(each, 16) for each in sessions]
        counts = {str(int(number)): count for number, count in api.items()}
    except (ValueError, TypeError, AttributeError, RecursionError):
        raise bad_request(_MOVE_FORM) from None
    are_counts = all(type(count) is int and count >= 0 and 0 <= int(key) <= 255 for key, count in counts.items())
    if request or type(sessions) is not list or not are_counts or not all(0 <= each < 1 << 64 for each in ids):
        raise bad_request(_MOVE_FORM)
    if max(len(ids), sum(counts.values())) > MAX_CONNECTIONS:
        raise bad_request(_MOVE_FORM)
    return list(map(as_long, ids)), counts


class Leader:
    """The route that transfers leadership. Any member serves it, and responds once it knows the new leader."""

    def __init__(self, reads: Reads, replica: Replica) -> None:
        self._reads = reads
        self._replica = replica

    async def transfer(self, call: Call) -> LeaderTransfer:
        """Transfer leadership to the member in the parameter `to`, or by default to any other voter."""
        replica, target = self._replica, call.number("to", maximum=MAX_MEMBER)
        if replica.standalone:
            raise conflict("a standalone server has no other member to transfer leadership to")
        await self._reads.barrier()
        before, term = replica.leader, replica.term
        if target == before:
            replica.transfer_leadership(target)  # so that the current leader keeps the leadership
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
            message = "leadership did not move: the new leader has not caught up"
            raise outcome_unknown(message)
        return {"previous": before, "leader": replica.leader, "term": replica.term}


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
    """The `/members` routes, which show and change the cluster's membership."""

    def __init__(self, members: Callable[[], MemberList | NoMemberList], changes: OperatorChanges) -> None:
        self._members = members
        self._changes = changes

    async def show(self, call: Call) -> Reply:
        """Return this member's local view of the membership. Unlike `/cluster`, this queries no other member."""
        members = self._members()
        if "error" in members:
            raise unavailable(members["error"])
        return json_reply(members, indent=2)

    async def change(self, call: Call) -> Reply:
        """Add, remove or replace members."""
        lists = _parse_change(call.body)
        if lists is None:
            raise bad_request(_FORM)
        try:
            lines = await self._changes.by_token(**lists)
        except ChangeFailed as error:
            raise _ERRORS[error.cause](str(error)) from None
        log.info("membership changed by an operator: {lines}", lines=", ".join(lines))
        return json_reply(ServerLines(servers=lines), indent=2)


def _parse_change(body: bytes) -> dict[str, list[Any]] | None:
    """Parse a request's `add`, `remove` and `replace` lists. Return None if it is malformed or all are empty."""
    try:
        request = json.loads(body)
    except (ValueError, RecursionError):
        return None
    if not isinstance(request, dict) or not request.keys() <= _KEYS.keys() or not any(request.values()):
        return None
    lists = {key: request.get(key, []) for key in _KEYS}
    is_right = all(type(items) is list and {*map(type, items)} <= {_KEYS[key]} for key, items in lists.items())
    return lists if is_right else None
