"""Keeps one instance of a service registered. `znoded.common.instances` describes the keys."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, Self

from znoded.client.errors import ApiError, Unavailable
from znoded.client.follower import Follower, Round, is_outage, wait_for
from znoded.client.retries import Retrier
from znoded.client.sessions import Session
from znoded.client.txn import Acl
from znoded.common.config_cache import check_seconds
from znoded.common.following import ABORT_TIMEOUT_S, is_transient
from znoded.common.instances import LEAVE_TIMEOUT_S, Entry

if TYPE_CHECKING:
    from znoded.client.client import Client


class Registration:
    """Lists an instance of a service from `start` until `close`, which `async with` calls. `Client.register` makes one.

    The key belongs to a session of its own, from `open_session`, so that closing that deletes no other's key.
    """

    def __init__(
        self,
        client: Client,
        entry: Entry,
        open_session: Callable[[], Awaitable[Session]],
        acl: Acl | None,
        timeout_s: float,
    ) -> None:
        check_seconds("timeout_s", timeout_s)
        self.instance = entry.instance
        self._client = client
        self._entry = entry
        self._open_session = open_session
        self._acl = acl
        self._timeout_s = timeout_s
        self._session: Session | None = None
        self._answered = client.io.signal()
        self._refusal: Exception | None = None
        self._follower = self._new_follower()

    @property
    def is_registered(self) -> bool:
        """Whether the client is connected, and has last seen the instance's key as its own."""
        return self._follower.is_connected and self._entry.is_listed

    @property
    def error(self) -> Exception | None:
        """The reason why the instance may not be listed, such as an outage or an ACL; else None."""
        return self._entry.error

    async def start(self) -> Self:
        """Register the instance. In an outage, return after `timeout_s`, and go on trying in the background.

        Raises ApiError if the server refuses the login or the key, HandshakeRefused if the TLS handshake fails, and
        ValueError if a persistent key has the name.
        """
        if not self._follower.is_closed:
            return self
        self._entry = entry = self._entry.renewed()
        self._answered, self._refusal = self._client.io.signal(), None
        self._follower = self._new_follower()
        self._follower.start()
        try:
            if not await wait_for(self._client.io, self._answered, self._timeout_s):
                entry.fail(entry.error or Unavailable(f"no answer from the cluster within {self._timeout_s:g} s"))
            elif self._refusal:
                raise self._refusal
        except BaseException as error:
            await self._close(LEAVE_TIMEOUT_S if error is self._refusal else ABORT_TIMEOUT_S)
            raise
        return self

    async def close(self) -> None:
        """Remove the instance, unless another has replaced it. In an outage that goes on in the background."""
        await self._close(LEAVE_TIMEOUT_S)

    async def __aenter__(self) -> Self:
        return await self.start()

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _new_follower(self) -> Follower:
        watch = partial(self._client.watch, key=self._entry.path, timeout_s=0)
        return Follower(self._client.io, watch, self._register, self._fail)

    async def _close(self, timeout_s: float) -> None:
        self._follower.close()
        self._answered.set()
        session, self._session = self._session, None
        if session is not None:
            with suppress(TimeoutError):
                await self._client.io.within(timeout_s, session.close())

    async def _register(self, current: Round) -> None:
        """Create the key if it is missing, or replace it in one transaction, so that the instance is never absent."""
        entry = self._entry
        entry.is_listed &= not current.is_reconnected
        if self._session is None or self._session.is_lost:
            self._session = await self._open_session()
        session, retrier = self._session, Retrier(self._client.io, name=f"the registration of {entry.path}")
        for writes in count():
            item = await self._client.get(entry.path)
            found = (int(item.session or "0", 16), item.create_revision) if item else None
            if not entry.needs_write(found, int(session.id, 16)):
                break
            if writes:
                await retrier.pause("another client keeps changing the key")
            txn = self._client.txn(session).when_create_revision(entry.path, "=", item.create_revision if item else 0)
            if item:
                txn.delete(entry.path)
            try:
                done = await txn.create(entry.path, entry.data, ephemeral=True, parents=True, acl=self._acl).commit()
            except ApiError as error:
                if error.code == "session_expired":
                    await session.close()
                raise
            if done.succeeded:
                entry.written()
        self._follower.succeeded(item.mod_revision if item else 0)
        self._answered.set()

    def _fail(self, error: Exception) -> None:
        self._entry.fail(error)
        if not is_outage(error) and not is_transient(error):
            self._refusal = error
            self._answered.set()
