"""Locks, and elections, which are locks: what is held always comes with its token."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING

from znoded.client.cleanup import FIRST_PAUSE_S, Cleanup
from znoded.client.errors import ApiError, LockLost, Unavailable
from znoded.client.io import Signal, new_signal
from znoded.client.values import Fields
from znoded.common.tenure import Standing

if TYPE_CHECKING:
    from znoded.client.calls import Call
    from znoded.client.client import Client
    from znoded.client.sessions import Session
    from znoded.client.txn import Txn

#: What tells that no contender of this attempt is in line. Others may come from a member that did not know of one.
NOT_IN_LINE = frozenset(("lock_timeout", "lock_lost", "session_expired"))
MAY_HAVE_EXPIRED = {
    "code": "session_expired",
    "message": "the session may have expired, since no keep-alive was confirmed in time",
    "action": "Create a new session.",
}
KEY_DELETED = {"code": "lock_lost", "message": "the contender's key was deleted", "action": "Acquire again."}

log = logging.getLogger("znoded.client")
OnStanding = Callable[["Held", Standing], object]


class Held:
    """A lock that is held, with the fencing token that goes with every write it guards; an async context manager."""

    def __init__(self, client: Client, session: Session, lock: str, key: str, token: int) -> None:
        self.session = session
        self.lock = lock
        self.key = key
        self.token = token
        self.on_standing: OnStanding | None = None
        self._client = client
        self._changed: Signal | None = None
        self._reported = Standing.SAFE
        session.held_keys.add(key, self._report)

    @property
    def standing(self) -> Standing:
        """Whether the lock is held, as far as can be known at this moment. LOST once it was released."""
        keys, standing = self.session.held_keys, self.session.standing
        if standing is Standing.LOST or self.key not in keys:
            return Standing.LOST
        return Standing.JEOPARDY if self.key in keys.unconfirmed else standing

    async def wait_until_safe(self) -> bool:
        """Wait while the lock is in jeopardy; whether it is safe then."""
        while (standing := self.standing) is Standing.JEOPARDY:
            self._changed = self._changed or new_signal(self._client.io)
            await self._changed.wait()
        return standing is Standing.SAFE

    def check(self) -> None:
        """Raises LockLost if another may have the lock. That it does not is no promise: the token is what protects."""
        if self.session.origin.is_inherited:
            raise LockLost(f"{self.lock} belongs to the process from which this one was forked")
        if self.session.is_lost or self._client.io.now_s() >= self.session.lost_at_s:
            raise LockLost(f"the session that held {self.lock} may have expired")
        if self.standing is Standing.LOST:
            raise LockLost(f"{self.lock} was released, or its holder's key was deleted")

    def _report(self) -> None:
        reported, self._reported = self._reported, self.standing
        if self.on_standing and self._reported is not reported and not self.session.origin.is_inherited:
            try:
                self.on_standing(self, self._reported)
            except Exception:
                log.exception("on_standing failed for the lock %s", self.lock)
        changed, self._changed = self._changed, None
        if changed is not None:
            changed.set()

    def guard(self, txn: Txn) -> Txn:
        """Let a transaction be done only while the lock is held, which is decided where it is applied.

        It does not succeed when the lock was released, and is refused with session_expired when the session is over: a
        lock-delay may keep the contender for longer. Raises ValueError for a transaction in another session.
        """
        return txn.in_session(self.session).when_create_revision(self.key, "=", self.token)

    async def release(self) -> bool:
        """Give it back: whether it was held still. False too if a request that broke off had given it back.

        If it raises or is cancelled, the release goes on in the background.
        In a forked child it does nothing, and returns False.
        """
        if self.session.origin.is_inherited:
            return False
        fields = {"session": self.session.secret, "lock": self.lock, "token": self.token}
        self.on_standing = None
        self.session.leave(self.key)
        request = partial(self.session.lock_delays.free, "lock/release", fields, [self.key])
        release = _clean_up(self._client, self.session, request)
        try:
            return bool((await release.result())["released"])
        except ApiError as error:
            if error.code == "session_expired":
                return False
            raise

    async def __aenter__(self) -> Held:
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            await self.release()
        except (ApiError, Unavailable):
            if error is None:
                raise
            # What went wrong under the lock is what its user has to hear of.
            log.exception("%s is not released yet; retrying in the background", self.lock)


async def acquire(
    client: Client,
    session: Session,
    fields: Fields,
    timeout_s: float,
    tries_first: bool,
    on_standing: OnStanding | None,
) -> Held:
    """Wait in the queue until the lock is held and safe, at whichever member; one contender, one place in the queue."""
    fields = {**fields, "contender": secrets.token_hex(16)}
    deadline_s = client.io.now_s() + timeout_s
    sent: list[Call] = []
    answer: Fields | None = None
    try:
        if tries_first and timeout_s:
            try:
                answer = await _ask(client, session, fields, client.io.now_s(), sent)
            except ApiError as error:
                if error.code != "lock_timeout" or not _has_left(error, sent):
                    raise
                sent.clear()
        answer = answer or await _ask(client, session, fields, deadline_s, sent)
        held = Held(client, session, fields["lock"], answer["key"], answer["token"])
        if not await held.wait_until_safe():  # the answer may be older than the session's end
            raise ApiError(410, MAY_HAVE_EXPIRED) if session.is_lost else ApiError(409, KEY_DELETED)
    except BaseException as error:
        if answer:
            session.leave(answer["key"])
        has_left = answer is None and _has_left(error, sent)
        if sent and not has_left and not session.origin.is_inherited:
            _clean_up(client, session, partial(_withdraw, client, session, fields, sent))
        raise
    held.on_standing = on_standing
    return held


def _has_left(error: BaseException, sent: list[Call]) -> bool:
    """Whether an acquire's error shows that none of its requests has left a contender in the queue."""
    if not isinstance(error, ApiError) or error.details.get("withdrawn") is False:
        return False
    return error.code in NOT_IN_LINE or len(sent) == 1


def _clean_up(client: Client, session: Session, request: Callable[[], Awaitable[Fields]]) -> Cleanup:
    """Repeat a request until the session is closed, which frees all that it had."""
    return Cleanup(client.io, session.origin, request, lambda: not session.is_closing)


async def _ask(client: Client, session: Session, fields: Fields, deadline_s: float, sent: list[Call]) -> Fields:
    """Ask, and ask again when superseded: by an earlier request that broke off, which gives up when it loses."""
    while True:
        try:
            return await client.call("lock/acquire", fields, wait_until_s=deadline_s, sent=sent)
        except ApiError as error:
            if error.code != "superseded":
                raise
        except Unavailable:
            if not session.survive_outage or session.is_lost or client.io.now_s() >= deadline_s:
                raise
            await client.io.sleep(FIRST_PAUSE_S)


async def _withdraw(client: Client, session: Session, fields: Fields, sent: list[Call]) -> Fields:
    """Leave the queue, unless the members confirm that nothing is left there.

    It waits for the earlier requests to end, since one that it overtook would take the lock for nobody.
    """
    if all([await call.is_withdrawn() for call in sent]) or session.origin.is_inherited:
        return {}
    release = {"session": session.secret, "lock": fields["lock"]}
    try:
        return await client.call("lock/release", {**release, "contender": fields["contender"]})
    except ApiError as error:
        if error.code != "bad_request":
            raise
    # At a server before 0.6, an acquire that does not wait takes the contender's place, and leaves it or gets the lock.
    exclusive = {name: value for name, value in fields.items() if name != "shared"}
    answer = await _ask(client, session, exclusive, client.io.now_s(), [])
    return await client.call("lock/release", {**release, "token": answer["token"]})
