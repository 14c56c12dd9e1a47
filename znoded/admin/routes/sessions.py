"""GET /sessions lists the sessions of the cluster; POST /sessions/expire ends one, for operators only."""

from __future__ import annotations

from collections.abc import Callable
from heapq import nsmallest
from http import HTTPStatus
from itertools import chain

from znoded.admin.listener.route import Answer, Call
from znoded.admin.responses.clients import ExpiredSession, SessionFields, SessionPage, SessionRow
from znoded.admin.routes.client_addresses import MAX_SESSIONS, ClientAddresses, member_of
from znoded.api.reads import PATHS_BYTES, Reads, ZnodeReader, first_paths
from znoded.net.http.errors import RouteError, bad_request, disk_full, outcome_unknown
from znoded.net.reactor.interface import wall_ms
from znoded.server.sessions.live import SessionTracker
from znoded.status.cluster_survey import ClusterSurvey
from znoded.tree.acl import login_texts
from znoded.tree.proposals import expire_session
from znoded.tree.sessions import Session, as_long

MAX_ID = (1 << 64) - 1
#: The most ephemeral paths shown per session: in a list, and when one session is requested by id.
LISTED_PATHS = 10
SINGLE_PATHS = 10_000
LOGINS_TOPIC = "logins"
#: Limits that keep the logins within one survey response, even if JSON escaping makes them six times as long.
MAX_LOGIN_SESSIONS, LOGINS_BYTES = 50, 200


def session_text(session_id: int) -> str:
    """Format a session id as ZooKeeper's logs do."""
    return f"0x{session_id & MAX_ID:x}"


def logins_of(tracker: SessionTracker, session_id: int) -> Answer | None:
    """Return a session's logins, and whether the server opened it for its own use; None unless it is connected here."""
    if (live := tracker.get(session_id)) is None or live.connection is None:
        return None
    logins = "; ".join(login_texts(live.connection.identities)).encode()
    shown = logins[:LOGINS_BYTES].decode(errors="ignore") + ("…" if len(logins) > LOGINS_BYTES else "")
    return {"internal": live.connection.is_own, "identities": shown}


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
        only, after = call.number("id", maximum=MAX_ID), call.number("after", maximum=MAX_ID)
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
        owned: list[list[bytes]] = []
        size_bytes = 0
        for session_id in ids[:limit]:
            listed.append(sessions[session_id])
            owned.append(
                first_paths(sessions[session_id].ephemerals or (), LISTED_PATHS if only is None else SINGLE_PATHS)
            )
            size_bytes += sum(map(len, owned[-1]))
            if size_bytes >= PATHS_BYTES:
                break
        rows = list(map(_session_fields, listed))
        addresses, unanswered = await self._addresses.find(listed)
        for reply in await self._survey.ask(LOGINS_TOPIC, ids[: len(rows)]) if with_logins else ():
            for shown, found in zip(rows, reply.answer if isinstance(reply.answer, list) else (), strict=False):
                if isinstance(found, dict) and shown["member"] == reply.member:
                    shown["internal"] = bool(found.get("internal"))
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
        tree, number = self._tree, call.number("id", maximum=MAX_ID)
        if number is None:
            raise bad_request("id is required: POST /sessions/expire?id=0x100...")
        await self._reads.barrier()
        session, name = self._session(number), session_text(number)
        if not tree.orders_writes:
            message = "ZooKeeper owns the sessions in this phase of the migration"
            raise RouteError(HTTPStatus.CONFLICT, "migrating", message)
        count = len(session.ephemerals or ())
        if not self._propose(expire_session(wall_ms(), session.id, session.attach, tree.term)):
            raise disk_full()
        if not await self._reads.until(lambda: session.id not in tree.sessions):
            message = f"session {name} has not ended: it reconnected, or the leader changed; retry"
            raise outcome_unknown(message)
        return {"expired": name, "ephemeral_count": count}


def _session_fields(session: Session) -> SessionFields:
    """Return a session's JSON fields, except for its client address and ephemeral paths."""
    member = member_of(session)
    return {
        "id": session_text(session.id),
        "member": member,
        "at_proxy": member is None,
        "timeout_ms": session.timeout_ms,
        "ephemeral_count": len(session.ephemerals or ()),
    }


def expire_error(error: RouteError) -> RouteError:
    """Reword a `not_a_member` error to say that a proxy cannot expire sessions. Return other errors unchanged."""
    message = "this is a proxy, which may not expire sessions; use the admin listener of a member"
    return RouteError(error.status, error.code, message) if error.code == "not_a_member" else error
