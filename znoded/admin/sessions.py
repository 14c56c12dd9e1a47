"""GET /sessions lists the sessions of the cluster; POST /sessions/expire ends one, for operators only."""

from __future__ import annotations

from collections.abc import Callable
from heapq import nsmallest
from http import HTTPStatus
from itertools import chain

from znoded.addresses import Address
from znoded.admin.status import refreshed
from znoded.http.errors import RouteError, bad_request, disk_full, outcome_unknown
from znoded.http.reads import PATHS_BYTES, Reads, first_paths
from znoded.http.route import Answer, Call
from znoded.net.reactor.interface import wall_ms
from znoded.server.sessions.live import SessionTracker
from znoded.status.four_letter_words import Words
from znoded.status.server_view import ConnectionView
from znoded.tree.proposals import expire_session
from znoded.tree.sessions import AT_A_PROXY, Session, as_long, attach_member

ID_MOST = (1 << 64) - 1
PAGE_SESSIONS = 1_000
#: Paths shown of each session in a list, and of a session that is asked for by its id.
LISTED_PATHS = 10
SINGLE_PATHS = 10_000


def session_text(session_id: int) -> str:
    """A session id as ZooKeeper's logs show it."""
    return f"0x{session_id & ID_MOST:x}"


class Sessions:
    """Every member knows every session and its member. Only that member or proxy knows the client's address."""

    def __init__(
        self,
        reads: Reads,
        live: SessionTracker,
        workers: Words | None,
        member: int | None,
        propose: Callable[[bytes], bool],
    ) -> None:
        """`workers` is None without workers, and `member` at a proxy."""
        self._reads = reads
        self._tree = reads.tree
        self._live = live
        self._workers = workers
        self._member = member
        self._propose = propose

    async def page(self, call: Call) -> Answer:
        """The sessions behind `after`, or the one of `id`."""
        only, after = call.number("id", most=ID_MOST), call.number("after", most=ID_MOST)
        limit = call.number("limit", 1, PAGE_SESSIONS) or PAGE_SESSIONS
        await self._reads.barrier(is_serializable=call.is_serializable)
        at_workers = await self._workers_connections()
        sessions, viewer = self._tree.sessions, call.viewer
        if only is not None:
            ids = [self._session(only).id]
        elif after is None:
            ids = nsmallest(limit + 1, sessions)
        else:
            ids = nsmallest(limit + 1, filter(as_long(after).__lt__, sessions))
        page: list[Answer] = []
        owned: list[list[bytes]] = []
        size_bytes = 0
        for session_id in ids[:limit]:
            page.append(self._shown(sessions[session_id], at_workers.get(session_id)))
            owned.append(
                first_paths(sessions[session_id].ephemerals or (), LISTED_PATHS if only is None else SINGLE_PATHS)
            )
            size_bytes += sum(map(len, owned[-1]))
            if size_bytes >= PATHS_BYTES:
                break
        visible = set(await self._reads.findable(viewer, chain.from_iterable(owned)))
        for shown, paths in zip(page, owned, strict=True):
            shown["ephemerals"] = [path.decode(errors="replace") for path in sorted(visible.intersection(paths))]
        return {"member": self._member, "count": len(sessions), "sessions": page, "more": len(ids) > len(page)}

    async def _workers_connections(self) -> dict[int, ConnectionView]:
        """By their sessions."""
        if self._workers is None:
            return {}
        await refreshed(self._workers, b"cons")
        return {each.session_id: each for each in self._workers.server.clients.connections()}

    def _shown(self, session: Session, at_worker: ConnectionView | None) -> Answer:
        """A session without its paths."""
        live = self._live.get(session.id)
        connection = (live.connection if live else None) or at_worker
        address = None if connection is None else str(Address(connection.host, connection.port))
        number = attach_member(session.attach)
        return {
            "id": session_text(session.id),
            "member": None if number == AT_A_PROXY else number,
            "at_proxy": number == AT_A_PROXY,
            "address": address,
            "timeout_ms": session.timeout_ms,
            "ephemeral_count": len(session.ephemerals or ()),
        }

    def _session(self, number: int) -> Session:
        session = self._tree.sessions.get(as_long(number))
        if session is None:
            raise RouteError(HTTPStatus.NOT_FOUND, "no_session", f"there is no session {session_text(number)}")
        return session

    async def expire(self, call: Call) -> Answer:
        """End the session `id`."""
        tree, number = self._tree, call.number("id", most=ID_MOST)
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


def expire_error(error: RouteError) -> RouteError:
    """A proxy has `/sessions`, so its refusal names what it lacks."""
    message = "this is a proxy, which may not expire sessions; use the admin listener of a member"
    return RouteError(error.status, error.code, message) if error.code == "not_a_member" else error
