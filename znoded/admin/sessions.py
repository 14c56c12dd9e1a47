"""GET /sessions lists the sessions of the cluster; POST /sessions/expire ends one, for operators only."""

from __future__ import annotations

from heapq import nsmallest
from http import HTTPStatus
from itertools import islice
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger

from znoded.access.operator import OperatorAccess
from znoded.access.viewer import Viewer
from znoded.admin.json_routes import (
    Answer,
    JsonRoutes,
    RouteError,
    bad_request,
    catch_up,
    catch_up_unless_declined,
    number_parameter,
    viewer_of,
    wait_until,
)
from znoded.net.wall_clock import wall_ms
from znoded.server.front_end import FrontEnd
from znoded.status.server_view import ConnectionView
from znoded.tree.proposals import expire_session
from znoded.tree.sessions import AT_A_PROXY, Session, as_long, attach_member

log = Logger()

ID_MOST = (1 << 64) - 1
PAGE_SESSIONS = 1_000
#: Paths shown of each session in a list, and of a session that is asked for by its id.
LISTED_PATHS = 10
SINGLE_PATHS = 10_000
#: A page ends when its paths are this long together.
PAGE_BYTES = 4 * 1024 * 1024


def session_text(session_id: int) -> str:
    """A session id as ZooKeeper's logs show it."""
    return f"0x{session_id & ID_MOST:x}"


class Sessions(JsonRoutes):
    """Every member knows every session and its member. Only that member or proxy knows the client's address."""

    def __init__(self, member: FrontEnd, reactor: Any, access: OperatorAccess) -> None:
        super().__init__({("GET", ""): self._list, ("POST", "expire"): self._expire}, access)
        self._member = member
        self._reactor = reactor

    async def _list(self, request: Any) -> Answer:
        member = self._member
        viewer = viewer_of(request, self._access, member.config)
        only = number_parameter(request, "id", most=ID_MOST)
        after = number_parameter(request, "after", most=ID_MOST)
        limit = number_parameter(request, "limit", 1, PAGE_SESSIONS) or PAGE_SESSIONS
        await catch_up_unless_declined(request, member, self._reactor)
        at_workers = await self._workers_connections()
        sessions = member.tree.sessions
        if only is not None:
            ids = [self._session(only).id]
        elif after is None:
            ids = nsmallest(limit + 1, sessions)
        else:
            ids = nsmallest(limit + 1, filter(as_long(after).__lt__, sessions))
        page: list[Answer] = []
        size_bytes = 0
        for session_id in ids[:limit]:
            paths_most = LISTED_PATHS if only is None else SINGLE_PATHS
            page.append(self._shown(sessions[session_id], at_workers.get(session_id), viewer, paths_most))
            size_bytes += sum(map(len, page[-1]["ephemerals"]))
            if size_bytes >= PAGE_BYTES:
                break
        number = None if member.config.is_proxy else member.config.member
        return {"member": number, "count": len(sessions), "sessions": page, "more": len(ids) > len(page)}

    def _workers_connections(self) -> Deferred[dict[int, ConnectionView]]:
        """By their sessions."""
        if not self._member.config.client.workers:
            return succeed({})
        words = self._member.words
        found: Deferred[dict[int, ConnectionView]] = Deferred()
        words.refresh(b"cons", lambda: found.callback({each.session_id: each for each in words.server.connections()}))
        return found

    def _shown(self, session: Session, at_worker: ConnectionView | None, viewer: Viewer, paths_most: int) -> Answer:
        """A path is shown to whoever could find it by listing from the root."""
        live, tree = self._member.sessions.get(session.id), self._member.tree
        connection = (live.connection if live else None) or at_worker
        address = None
        if connection is not None:
            address = f"[{connection.host}]" if ":" in connection.host else connection.host
            address += f":{connection.port}"
        number = attach_member(session.attach)
        owned = session.ephemerals or ()
        paths = [path for path in islice(owned, paths_most) if viewer.may_find(tree, path)]
        return {
            "id": session_text(session.id),
            "member": None if number == AT_A_PROXY else number,
            "at_proxy": number == AT_A_PROXY,
            "address": address,
            "timeout_ms": session.timeout_ms,
            "ephemeral_count": len(owned),
            "ephemerals": [path.decode(errors="replace") for path in sorted(paths)],
        }

    def _session(self, number: int) -> Session:
        session = self._member.tree.sessions.get(as_long(number))
        if session is None:
            raise RouteError(HTTPStatus.NOT_FOUND, "no_session", f"there is no session {session_text(number)}")
        return session

    async def _expire(self, request: Any) -> Answer:
        member, client = self._member, getattr(request.getClientAddress(), "host", "a Unix socket")
        if member.config.is_proxy:
            message = "this is a proxy, which may not expire sessions; use the admin listener of a member"
            raise RouteError(HTTPStatus.MISDIRECTED_REQUEST, "not_a_member", message)
        number = number_parameter(request, "id", most=ID_MOST)
        if number is None:
            raise bad_request("id is required: POST /sessions/expire?id=0x100...")
        await catch_up(member, self._reactor)
        session, name = self._session(number), session_text(number)
        if not member.tree.orders_writes:
            message = "ZooKeeper owns the sessions in this phase of the migration"
            raise RouteError(HTTPStatus.CONFLICT, "migrating", message)
        count = len(session.ephemerals or ())
        if not member.propose(expire_session(wall_ms(), session.id, session.attach, member.tree.term)):
            raise RouteError(HTTPStatus.SERVICE_UNAVAILABLE, "unavailable", "writes are refused: the disk is full")
        log.warn("an operator at {client} expires session {session}", client=client, session=name)
        if not await wait_until(lambda: session.id not in member.tree.sessions, self._reactor):
            message = f"session {name} has not ended: it reconnected, or the leader changed; retry"
            raise RouteError(HTTPStatus.GATEWAY_TIMEOUT, "outcome_unknown", message)
        return {"expired": name, "ephemeral_count": count}
