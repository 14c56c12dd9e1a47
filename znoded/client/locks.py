"""Acquires and releases locks, each with a fencing token. An election is a lock too."""

from __future__ import annotations

import logging
import math
import secrets
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from znoded.client.calls import MAX_ATTEMPTS_KEPT, Call
from znoded.client.cleanup import Cleanup
from znoded.client.errors import ApiError, LockLost, Unavailable
from znoded.client.io import Signal
from znoded.client.retries import Retrier, until_lost
from znoded.client.values import Fields
from znoded.library_core.lock_rules import ANSWER_S, limit_s, release_shows_loss
from znoded.library_core.tenure import Standing

if TYPE_CHECKING:
    from znoded.client.client import Client
    from znoded.client.sessions import Session
    from znoded.client.txn import Txn

#: The error codes that prove that a failed acquire has left the lock's queue. Any other error may come from a member
#: that is unaware of an earlier, still queued attempt.
NOT_QUEUED = frozenset(("lock_timeout", "lock_lost", "session_expired"))
MAY_HAVE_EXPIRED = {
    "code": "session_expired",
    "message": "the session may have expired, since no keep-alive was confirmed in time",
    "action": "Create a new session.",
}
NOT_CONFIRMED = {
    "code": "lock_timeout",
    "message": "timed out waiting for the lock, without an answer from the cluster",
    "action": "Retry. This contender is withdrawn in the background.",
}
KEY_DELETED = {"code": "lock_lost", "message": "the contender's key was deleted", "action": "Acquire again."}
#: The longest wait that a member accepts, over 30 years. It stands for a wait without a timeout.
FOREVER_S = 1e9

log = logging.getLogger("znoded.client")
T = TypeVar("T")
OnStanding = Callable[["Held", Standing], object]


class Held:
    """A held lock, with the fencing `token` to send with each guarded write. `async with` releases it on exit."""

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
        """The lock's state as the client knows it: SAFE, JEOPARDY (in doubt; pause work) or LOST (also if released)."""
        keys, standing = self.session.held_keys, self.session.standing
        if standing is Standing.LOST or self.key not in keys:
            return Standing.LOST
        return Standing.JEOPARDY if self.key in keys.unconfirmed else standing

    async def wait_until_safe(self, timeout_s: float | None = None) -> bool:
        """Wait while lost contact leaves the lock in doubt, for at most `timeout_s`. Return whether it is SAFE."""
        with suppress(TimeoutError):
            await _within(self._client, timeout_s, self._wait_while(Standing.JEOPARDY))
        return self.standing is Standing.SAFE

    async def _wait_while(self, *standings: Standing) -> None:
        while self.standing in standings:
            self._changed = self._changed or self._client.io.signal()
            await self._changed.wait()

    def check(self) -> None:
        """Raise LockLost if another client may hold the lock. Writes still need the fencing token, as this can race."""
        if self.session.origin.is_inherited:
            raise LockLost(f"{self.lock} belongs to the process from which this one was forked")
        if self.session.is_lost or self._client.io.now_s() >= self.session.lost_at_s:
            raise LockLost(f"the session that held {self.lock} may have expired")
        if self.standing is Standing.LOST:
            raise LockLost(f"{self.lock} was released, or its holder's key was deleted")

    def _report(self) -> None:
        """Call `on_standing` if the lock's state has changed, and wake `wait_until_safe`."""
        reported, self._reported = self._reported, self.standing
        if self._reported is not reported:
            self._notify(self.on_standing, self._reported)
        changed, self._changed = self._changed, None
        if changed is not None:
            changed.set()

    def _notify(self, on_standing: OnStanding | None, standing: Standing) -> None:
        if on_standing and not self.session.origin.is_inherited:
            try:
                on_standing(self, standing)
            except Exception:
                log.exception("on_standing failed for the lock %s", self.lock)

    def guard(self, txn: Txn) -> Txn:
        """Make `txn` conditional on this lock still being held when the server applies it.

        After a release, the transaction's condition is false. After the session's end, the commit raises ApiError with
        session_expired, even if nobody else can take the lock yet. If no member answers, the commit raises Unavailable
        once the lock is lost. Raises ValueError if `txn` has another session.
        """
        txn.in_session(self.session)._send = partial(self._commit, txn._send)
        return txn.when_create_revision(self.key, "=", self.token)

    async def _commit(self, send: Callable[[Fields], Awaitable[Fields]], fields: Fields) -> Fields:
        if self.key not in self.session.held_keys:  # a release may still be on its way to the server
            never = {"target": "create_revision", "key": self.key, "is": "!=", "number": self.token}
            fields = {**fields, "compare": [*fields["compare"], never]}
        lost = partial(self._wait_while, Standing.SAFE, Standing.JEOPARDY)
        try:
            return await until_lost(self._client.io, partial(send, fields), lost)
        except TimeoutError:
            raise Unavailable(f"{self.lock} was lost before a member answered") from None

    async def release(self) -> bool:
        """Release the lock, and return whether it was still held. If it was lost, `on_standing` hears that.

        The result is also False if the request was retried and its first try had already released the lock, or if
        the session is lost before a member answers. Then, or if this raises or is cancelled, the release continues
        in the background. In a forked child it does nothing, and returns False.
        """
        if self.session.origin.is_inherited:
            return False
        was_safe, was_lost = self.standing is Standing.SAFE, self.standing is Standing.LOST
        if not was_safe:
            self._report()
        on_standing = None if self._reported is Standing.LOST else self.on_standing
        self.on_standing = None
        self.session.leave(self.key)
        request = partial(self._send_release, [], was_safe, on_standing)
        release = _clean_up(self._client, self.session, self.lock, request)
        io = self._client.io
        lost = partial(io.sleep, 0) if was_lost else self.session.ended.wait
        try:
            return bool((await until_lost(io, release.result, lost))["released"])
        except TimeoutError:
            return False
        except ApiError as error:
            if error.code == "session_expired":
                return False
            raise

    async def _send_release(self, sent: list[Call], was_safe: bool, on_standing: OnStanding | None) -> Fields:
        """Send the release, and tell `on_standing` if the response shows that the lock had been lost unnoticed."""

        def on_missing(has_session_ended: bool) -> None:
            if release_shows_loss(was_safe=was_safe, is_repeated=len(sent) != 1, has_session_ended=has_session_ended):
                self._notify(on_standing, Standing.LOST)

        fields = {"session": self.session.secret, "lock": self.lock, "token": self.token}
        try:
            response = await self.session.lock_delays.free("lock/release", fields, [self.key], sent)
        except ApiError as error:
            if error.code == "session_expired":
                on_missing(has_session_ended=True)
            raise
        if not response["released"]:
            on_missing(has_session_ended=False)
        return response

    async def __aenter__(self) -> Held:
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            await self.release()
        except (ApiError, Unavailable):
            if error is None:
                raise
            # Do not mask the exception from the `async with` block.
            log.exception("%s is not released yet; retrying in the background", self.lock)


async def acquire(
    client: Client,
    session: Session,
    fields: Fields,
    timeout_s: float,
    tries_first: bool,
    on_standing: OnStanding | None,
) -> Held:
    """Send the lock request `fields`, and return the lock once it is held and the cluster is in contact.

    The member ends the wait after `timeout_s`, and the client does if no member has. A contender whose key is deleted
    queues again. With `tries_first`, begin with a non-blocking attempt.
    """
    io, is_endless = client.io, timeout_s == FOREVER_S
    deadline_s, is_patient = io.now_s() + timeout_s, session.survive_outage or is_endless
    retrier = Retrier(io, name=f"the acquire of {fields['lock']}")

    async def contend() -> Held:
        while True:
            try:
                return await _contend(client, session, fields, deadline_s, is_patient, tries_first and timeout_s > 0)
            except ApiError as error:
                if error.code != "lock_lost":
                    raise
                await retrier.pause(error)

    try:
        held = await _within(client, None if is_endless else limit_s(timeout_s and timeout_s + ANSWER_S), contend())
    except TimeoutError:
        raise ApiError(409, {**NOT_CONFIRMED, "lock": fields["lock"]}) from None
    held.on_standing = on_standing
    return held


async def _within(client: Client, timeout_s: float | None, work: Coroutine[Any, Any, T]) -> T:
    """Await `work`. Cancel it and raise TimeoutError after `timeout_s`, unless that is None or infinite."""
    return await (work if timeout_s is None or timeout_s == math.inf else client.io.within(max(timeout_s, 0), work))


async def _contend(
    client: Client, session: Session, fields: Fields, deadline_s: float, is_patient: bool, tries_first: bool
) -> Held:
    """Queue as one contender, whose retries keep its place. On failure, leave the queue in the background."""
    fields = {**fields, "contender": secrets.token_hex(16)}
    sent: list[Call] = []
    response: Fields | None = None
    try:
        if tries_first:
            try:
                response = await _request_lock(client, session, fields, client.io.now_s(), is_patient, sent)
            except ApiError as error:
                if error.code != "lock_timeout" or not _has_left_queue(error, sent):
                    raise
                sent.clear()
        response = response or await _request_lock(client, session, fields, deadline_s, is_patient, sent)
        held = Held(client, session, fields["lock"], response["key"], response["token"])
        if not await held.wait_until_safe():  # the session may have ended since the response was sent
            status, details = (410, MAY_HAVE_EXPIRED) if session.is_lost else (409, KEY_DELETED)
            raise ApiError(status, {**details, "lock": held.lock})
    except BaseException as error:
        if response:
            session.leave(response["key"])
        has_left = response is None and _has_left_queue(error, sent)
        if sent and not has_left and not session.origin.is_inherited:
            _clean_up(client, session, fields["lock"], partial(_withdraw, client, session, fields, sent))
        raise
    return held


def _has_left_queue(error: BaseException, sent: list[Call]) -> bool:
    """Return whether a failed acquire's `error` proves that none of the `sent` requests is still queued."""
    if not isinstance(error, ApiError) or error.details.get("withdrawn") is False:
        return False
    return error.code in NOT_QUEUED or len(sent) == 1


def _clean_up(client: Client, session: Session, lock: str, request: Callable[[], Awaitable[Fields]]) -> Cleanup:
    """Retry `request` in the background until it succeeds or the session is closed, which frees all its locks."""
    return Cleanup(client.io, session.origin, f"the release of {lock}", request, lambda: not session.is_closing)


async def _request_lock(
    client: Client, session: Session, fields: Fields, deadline_s: float, is_patient: bool, sent: list[Call]
) -> Fields:
    """Send `lock/acquire`, and return the response. Each attempt is appended to `sent`.

    If an earlier, interrupted attempt reaches the server late, it displaces this one, which fails with `superseded` and
    is resent. An HTTP proxy that repeats requests can cause that again and again. If `is_patient`, an outage is
    waited out for as long as the session lives.
    """
    retrier = Retrier(client.io, name=f"the acquire of {fields['lock']}")
    while True:
        try:
            return await client.call("lock/acquire", fields, wait_until_s=deadline_s, sent=sent)
        except ApiError as error:
            if error.code != "superseded":
                raise
            await retrier.pause(error)
        except Unavailable as error:
            if not is_patient or session.is_lost:
                raise
            await retrier.pause(error, session.ends_s)


async def _withdraw(client: Client, session: Session, fields: Fields, sent: list[Call]) -> Fields:
    """Take the abandoned lock request `fields` out of the lock's queue, if it may still be there.

    First wait for its attempts in `sent` to end. If one of them ran after the removal, it would take the lock with no
    caller left to release it.
    """
    has_left = all([await call.is_withdrawn() for call in sent]) and len(sent) < MAX_ATTEMPTS_KEPT
    if has_left or session.origin.is_inherited:
        return {}
    release = {"session": session.secret, "lock": fields["lock"], "contender": fields["contender"]}
    return await client.call("lock/release", release)
