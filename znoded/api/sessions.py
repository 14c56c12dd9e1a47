"""API sessions. They have no connection: a client presents the session's secret, and each use keeps it alive."""

from __future__ import annotations

import base64
import hmac
from functools import lru_cache

from znoded.api import errors
from znoded.api.backend import Backend
from znoded.api.items import Fields
from znoded.api.reads import READ_LANE
from znoded.jute.primitives import LONG
from znoded.net.reactor.interface import wall_ms
from znoded.server.sessions.live import LiveSession
from znoded.server.sessions.unconnected import SessionUser
from znoded.tree.acl import Identities
from znoded.tree.commands import encode_identities
from znoded.tree.proposals import close_unconnected
from znoded.tree.sessions import Session, password_unless_ended, session_password
from znoded.tree.tree import Tree


class Sessions:
    """Creates, authenticates, renews and closes the sessions of API clients."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._tree = backend.tree

    async def open(self, timeout_ms: int) -> Session:
        """Create a session, with `timeout_ms` clamped to the configured range, and wait until it is committed."""
        config = self._backend.state.config
        timeout_ms = min(max(timeout_ms, config.session_timeout_min_ms), config.session_timeout_max_ms)
        if not self._backend.availability.serving or self._backend.availability.rejects_clients:
            raise errors.not_leader()
        if len(self._backend.state.sessions) >= self._backend.state.limits.sessions:
            raise errors.busy()
        ids: list[int] = []
        if not self._backend.sessions.open(timeout_ms, ids.append):
            raise errors.disk_full()
        await self._backend.waiting.until(lambda: bool(ids) and (ids[-1] in self._tree.sessions or not ids[-1]))
        if not ids[-1]:
            raise errors.busy()
        return self._tree.sessions[ids[-1]]

    async def authenticate(self, secret: str, user: SessionUser) -> Session:
        """Return the session that `secret` belongs to, and reset its timeout. Raises session_expired."""
        if _parse_secret(secret)[0] not in self._tree.sessions:
            await self._backend.read_barrier()
        (live,) = await self._touch([secret], user, READ_LANE)
        if live is None:
            raise errors.session_expired()
        return self._tree.sessions[live.session_id]

    async def keep_alive(self, secrets: list[str], user: SessionUser, lane: str) -> list[int | None]:
        """Renew the sessions with these secrets, and return their ids in the same order.

        An entry is None if the leader did not confirm that session, which does not prove that it has expired. After
        each wait, the call is resumed through the reactor's work queue named `lane`.
        """
        touched = await self._touch(secrets, user, lane)
        await self._backend.read_barrier(lane)
        still = [None if live is None else self._live(secret) for secret, live in zip(secrets, touched, strict=True)]
        return [None if live is None or live.closing else live.session_id for live in still]

    async def _touch(self, secrets: list[str], user: SessionUser, lane: str) -> list[LiveSession | None]:
        """Reset the sessions' timeouts and return the sessions, with None for an invalid secret. Raises not_leader."""
        backend = self._backend
        shortest_ms = backend.state.config.session_timeout_min_ms
        if backend.availability.rejects_clients or not backend.sessions.has_lease(shortest_ms):
            await backend.read_barrier(lane)
        touched = [self._live(secret) for secret in secrets]
        backend.sessions.touch(list(filter(None, touched)), user)
        return touched

    def _live(self, secret: str) -> LiveSession | None:
        session_id, _ = _parse_secret(secret)
        if not is_open(self._tree, secret) or session_id in self._tree.moves.ending:
            return None
        return self._backend.state.sessions.get(session_id)

    async def close(self, session: Session, user: SessionUser) -> None:
        """Close a session, and wait until its locks and ephemerals are released."""
        time_ms = wall_ms()
        attach, sequence = session.attach, session.sequence
        ending = self._backend.sessions.ending_by(user)
        if not self._backend.log.propose_session(close_unconnected(time_ms, session.id, attach, sequence + 1, ending)):
            raise errors.disk_full()
        # If a ZooKeeper client has taken over the session and written, the close is rejected and must be retried.
        await self._backend.waiting.until(lambda: session.id not in self._tree.sessions or session.attach != attach)
        if session.id in self._tree.sessions:
            raise errors.outcome_unknown()


def user_of(fields: Fields, identities: Identities) -> SessionUser:
    """Return the sender of the call with these request fields."""
    return SessionUser(fields["channel"], fields["channel"].host, _encoded(identities))


_encoded = lru_cache(256)(encode_identities)


def secret_of(session: Session) -> str:
    """Return the secret with which a client uses a session: its id and its unguessable password, in base64."""
    return base64.urlsafe_b64encode(LONG.pack(session.id) + session.password).decode()


def is_open(tree: Tree, secret: str) -> bool:
    """Return whether `secret`, an API client's session id and password, matches a session that exists in `tree`."""
    session_id, password = _parse_secret(secret)
    return session_id in tree.sessions and hmac.compare_digest(tree.sessions[session_id].password, password)


def is_issued(tree: Tree, secret: str) -> bool:
    """Return whether this cluster issued `secret` (a session id and password), even if `tree` lacks that session."""
    session_id, password = _parse_secret(secret)
    return hmac.compare_digest(session_password(tree.cell_secret, session_id), password)


def has_ended(tree: Tree, secret: str) -> bool:
    """Return whether the secret's session is known to have ended. The secret must have been issued by this cluster."""
    session_id, _ = _parse_secret(secret)
    return session_id in tree.moves.ending or password_unless_ended(tree, session_id) is None


def _parse_secret(secret: str) -> tuple[int, bytes]:
    content = base64.urlsafe_b64decode(secret)
    session_id: int = LONG.unpack(content[:8])[0]
    return session_id, content[8:]
