"""Locks, and elections, which are locks: what is held always comes with its token."""

from __future__ import annotations

import logging
import secrets
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from znoded.client.errors import ApiError, LockLost, Unavailable
from znoded.client.values import encoded
from znoded.forks import ForkError

if TYPE_CHECKING:
    from znoded.client.calls import Call
    from znoded.client.client import Client
    from znoded.client.sessions import Session
    from znoded.client.txn import Acl, Txn

#: What tells that no contender of this attempt is in line. Others may come from a member that did not know of one.
NOT_IN_LINE = frozenset(("lock_timeout", "lock_lost", "session_expired"))
MAY_HAVE_EXPIRED = {
    "code": "session_expired",
    "message": "the session may have expired, since no keep-alive was confirmed in time",
    "action": "Create a new session.",
}

log = logging.getLogger("znoded.client")


class Held:
    """A lock that is held, with the fencing token that goes with every write it guards; an async context manager."""

    def __init__(self, client: Client, session: Session, lock: str, key: str, token: int) -> None:
        self.session = session
        self.lock = lock
        self.key = key
        self.token = token
        self._client = client

    def check(self) -> None:
        """Raises LockLost if the session may be over. That it does not is no promise: the token is what protects."""
        if self.session.origin.is_inherited:
            raise LockLost(f"{self.lock} belongs to the process from which this one was forked")
        if self.session.is_lost:
            raise LockLost(f"the session that held {self.lock} may have expired")

    def guard(self, txn: Txn) -> Txn:
        """Let a transaction be done only while the lock is held, which is decided where it is applied.

        It does not succeed when the lock was released, and is refused with session_expired when the session is over: a
        lock-delay may keep the contender for longer. Raises ValueError for a transaction in another session.
        """
        return txn.in_session(self.session).when_create_revision(self.key, "=", self.token)

    async def release(self) -> bool:
        """Give it back: whether it was held still. False too if a request that broke off had given it back.

        In a forked child it does nothing, and returns False.
        """
        if self.session.origin.is_inherited:
            return False
        fields = {"session": self.session.secret, "lock": self.lock, "token": self.token}
        try:
            return bool((await self._client.call("lock/release", fields))["released"])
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
            log.exception("%s may stay locked until its session ends", self.lock)


async def acquire(
    client: Client, session: Session, lock: str, timeout_s: float, value: bytes, acl: Acl | None, tries_first: bool
) -> Held:
    """Stand in line until the lock is there, at whichever member; one contender, one place in line."""
    contender = secrets.token_hex(16)
    fields: dict[str, Any] = {"session": session.secret, "lock": lock, "contender": contender, "value": encoded(value)}
    if acl is not None:
        fields["acl"] = acl
    deadline_s = client.io.now_s() + timeout_s
    sent: list[Call] = []
    held: Held | None = None
    try:
        if tries_first and timeout_s:
            try:
                held = await _ask(client, session, fields, client.io.now_s(), sent)
            except ApiError as error:
                if error.code != "lock_timeout":
                    raise
                sent.clear()
        held = held or await _ask(client, session, fields, deadline_s, sent)
    except BaseException as error:
        has_left = isinstance(error, ApiError) and error.code in NOT_IN_LINE
        if sent and not has_left and not session.origin.is_inherited:
            client.io.spawn(_withdraw(client, session, fields, sent))
        raise
    if session.is_lost:  # the answer may be older than the session's end, and nothing keeps the session alive any more
        client.io.spawn(_give_back(held))
        raise ApiError(410, MAY_HAVE_EXPIRED)
    return held


async def _give_back(held: Held) -> None:
    with suppress(ApiError, Unavailable, ForkError):  # then it goes with the session
        await held.release()


async def _ask(client: Client, session: Session, fields: dict[str, Any], deadline_s: float, sent: list[Call]) -> Held:
    """Ask, and ask again when superseded: by an earlier request that broke off, which gives up when it loses."""
    while True:
        try:
            answer = await client.call("lock/acquire", fields, wait_until_s=deadline_s, sent=sent)
        except ApiError as error:
            if error.code != "superseded":
                raise
        else:
            return Held(client, session, fields["lock"], answer["key"], answer["token"])


async def _withdraw(client: Client, session: Session, fields: dict[str, Any], sent: list[Call]) -> None:
    """Leave the line, unless the members confirm that nothing is left there: ask for what is there at once.

    It waits for the earlier requests to end, since one that it overtook would take the lock for nobody.
    """
    if all([await call.is_withdrawn() for call in sent]) or session.origin.is_inherited:
        return
    try:
        await (await _ask(client, session, fields, client.io.now_s(), [])).release()
    except (ApiError, Unavailable, ForkError):
        pass  # it has left the line, or goes with the session
