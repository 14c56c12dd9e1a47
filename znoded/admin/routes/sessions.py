"""GET /sessions lists the sessions of the cluster; POST /sessions/expire ends one, for operators only."""

from __future__ import annotations

import re
from collections.abc import Callable
from heapq import nsmallest
from http import HTTPStatus
from itertools import chain

from znoded.admin.listener.route import Answer, Call
from znoded.admin.responses.clients import ExpiredSession, SessionFields, SessionPage, SessionRow
from znoded.admin.routes.client_addresses import MAX_SESSIONS, ClientAddresses, member_of
from znoded.admin.routes.session_znodes import SINGLE_PATHS, without_extras
from znoded.api.reads import PATHS_BYTES, SLICE, Reads, ZnodeReader, first_paths
from znoded.net.http.errors import RouteError, bad_request, disk_full, outcome_unknown
from znoded.net.reactor.interface import wall_ms
from znoded.server.sessions.last_clients import LastClients
from znoded.server.sessions.live import SessionTracker
from znoded.status.cluster_survey import ClusterSurvey
from znoded.tree.acl import login_texts
from znoded.tree.commands import decode_identities
from znoded.tree.history.endings import Reason
from znoded.tree.proposals import expire_session
from znoded.tree.sessions import Session, as_long, is_internal

MAX_ID = (1 << 64) - 1
_ID = re.compile(rb"\s*(?:(?P<decimal>-?[0-9]{1,20})|(?P<hex>(?:0x)?[0-9a-f]{1,16}))[\s,.:;]*", re.IGNORECASE)
#: The most ephemeral paths shown per session in a list.
LISTED_PATHS = 10
LOGINS_TOPIC = "logins"
#: Limits that keep the logins within one survey response, even if JSON escaping makes them six times as long.
MAX_LOGIN_SESSIONS, LOGINS_BYTES = 50, 200


def session_text(session_id: int) -> str:
    """Format a session id as ZooKeeper's logs do."""
    return f"0x{session_id & MAX_ID:x}"


def session_in(call: Call) -> int | None:
    """Return the parameter `id`, unsigned, in any form that a log or a client shows. Raises bad_request."""
    if not call.texts("id"):
        return None
    if found := _ID.fullmatch(call.text("id")):
        number = int(found["decimal"]) if found["decimal"] else int(found["hex"], 16)
        if -(1 << 63) <= number <= MAX_ID:
            return number & MAX_ID
    raise bad_request("id must be a session's id, such as 0x1a2c1d3b52a0000", field="id")


def logins_of(tracker: SessionTracker, clients: LastClients, session_id: int) -> Answer | None:
    """Return a session's logins, and whether it uses the HTTP API; None unless it is served here."""
    if (live := tracker.get(session_id)) is None:
        return None
    if live.connection is not None:
        identities = live.connection.identities
    elif (client := clients.api_client(live)) is not None:
        identities = decode_identities(client.identities)
    else:
        return None
    logins = "; ".join(login_texts(identities)).encode()
    shown = logins[:LOGINS_BYTES].decode(errors="ignore") + ("…" if len(logins) > LOGINS_BYTES else "")
    return {"api": live.connection is None, "identities": shown}


class Sessions:
    """Lists and ends the sessions of the whole cluster."""

    def __init__(
        self,
        reads: Reads,
        addresses: ClientAddresses,
        survey: ClusterSurvey,
        member: int | None,
        propose: Callable[[bytes], bool],
    ) -> None:
        """Create the handlers of the /sessions routes. `member` is this member's number, or None at a proxy."""
        self._reads = reads
        self._tree = reads.tree
        self._addresses = addresses
        self._survey = survey
        self._member = member
        self._propose = propose

    async def page(self, call: Call) -> SessionPage:
        """Return a page of the sessions whose ids follow `after`, or the single session `id`."""
        only, after = session_in(call), call.number("after", maximum=MAX_ID)
        with_logins, is_operator = call.number("identities", 0, 1), call.is_operator
        max_limit = MAX_LOGIN_SESSIONS if with_logins else MAX_SESSIONS
        limit = call.number("limit", 1, max_limit) or max_limit
        await self._reads.barrier(is_serializable=call.is_serializable)
        sessions, reader = self._tree.sessions, ZnodeReader(self._reads, call.viewer.identities)
        if only is not None:
            ids = [self._session(only).id]
        elif after is None:
            ids = nsmallest(limit + 1, sessions)
        else:
            ids = nsmallest(limit + 1, filter(as_long(after).__lt__, sessions))
        listed: list[Session] = []
        rows: list[SessionFields] = []
        owned: list[list[bytes]] = []
        size_bytes = unpaused = 0
        for session in [sessions[session_id] for session_id in ids[:limit]]:
            paths = await without_extras(self._reads, session.ephemerals or ())
            listed.append(session)
            rows.append(_session_fields(session, len(paths)))
            owned.append(first_paths(paths, LISTED_PATHS if only is None else SINGLE_PATHS))
            size_bytes += sum(map(len, owned[-1]))
            if size_bytes >= PATHS_BYTES:
                break
            if (unpaused := unpaused + len(paths)) >= SLICE:
                unpaused = 0
                await self._reads.pause()
        addresses, unanswered = await self._addresses.find(listed)
        for reply in await self._survey.ask(LOGINS_TOPIC, ids[: len(rows)]) if with_logins else ():
            for shown, found in zip(rows, reply.answer if isinstance(reply.answer, list) else (), strict=False):
                if isinstance(found, dict) and (shown["member"] == reply.member or found.get("api")):
                    shown["identities"] = str(found.get("identities")) if is_operator else None
        visible = set(await reader.findable(chain.from_iterable(owned)))
        page: list[SessionRow] = []
        for session, shown, paths in zip(listed, rows, owned, strict=True):
            ephemerals = [path.decode(errors="replace") for path in sorted(visible.intersection(paths))]
            page.append({**shown, "address": addresses.get(session.id), "ephemerals": ephemerals})
        return {
            "member": self._member,
            "count": len(sessions),
            "sessions": page,
            "more": len(ids) > len(page),
            "unanswered": unanswered,
        }

    def _session(self, number: int) -> Session:
        session = self._tree.sessions.get(as_long(number))
        if session is None:
            raise RouteError(HTTPStatus.NOT_FOUND, "no_session", f"there is no session {session_text(number)}")
        return session

    async def expire(self, call: Call) -> ExpiredSession:
        """Expire the session that the parameter `id` names, and wait until it has ended."""
        tree, number = self._tree, session_in(call)
        if number is None:
            raise bad_request("id is required: POST /sessions/expire?id=0x100...")
        await self._reads.barrier()
        session, name = self._session(number), session_text(number)
        if not tree.orders_writes:
            message = "ZooKeeper owns the sessions in this phase of the migration"
            raise RouteError(HTTPStatus.CONFLICT, "migrating", message)
        count = len(await without_extras(self._reads, session.ephemerals or ()))
        client = await self._addresses.last_client(session)
        ending = client._replace(reason=Reason.OPERATOR, ended_by=call.gate.name_of(call.request))
        if not self._propose(expire_session(wall_ms(), session.id, session.attach, tree.term, ending)):
            raise disk_full()
        if not await self._reads.until(lambda: session.id not in tree.sessions):
            message = f"session {name} has not ended: it reconnected, or the leader changed; retry"
            raise outcome_unknown(message)
        return {"expired": name, "ephemeral_count": count}


def _session_fields(session: Session, ephemeral_count: int) -> SessionFields:
    """Return a session's JSON fields, except for its client address and ephemeral paths."""
    member = member_of(session)
    return {
        "id": session_text(session.id),
        "member": member,
        "at_proxy": member is None,
        "timeout_ms": session.timeout_ms,
        "ephemeral_count": ephemeral_count,
        "internal": is_internal(session.attach),
    }


def expire_error(error: RouteError) -> RouteError:
    """Reword a `not_a_member` error to say that a proxy cannot expire sessions. Return other errors unchanged."""
    message = "this is a proxy, which may not expire sessions; use the admin listener of a member"
    return RouteError(error.status, error.code, message) if error.code == "not_a_member" else error
