"""Keeps one instance of a service registered. `znoded.library_core.instances` describes the keys."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from itertools import count
from types import EllipsisType
from typing import TYPE_CHECKING, Self

from znoded.client.errors import ApiError, Unavailable
from znoded.client.follower import Follower, Round, is_outage, wait_for
from znoded.client.io import Signal
from znoded.client.retries import Retrier
from znoded.client.sessions import Session
from znoded.client.txn import Acl
from znoded.client.values import Item
from znoded.library_core.config_cache import check_seconds
from znoded.library_core.following import ABORT_TIMEOUT_S, is_transient
from znoded.library_core.instances import LEAVE_TIMEOUT_S, Action, Entry, Found, Instance, Metadata, Write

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
        self._client = client
        self._entry = entry
        self._open_session = open_session
        self._acl = acl
        self._timeout_s = timeout_s
        self._session: Session | None = None
        #: The calls that wait for a round, each with its refusal once it has one.
        self._waiting: dict[Signal, Exception | None] = {}
        self._follower = self._new_follower()

    @property
    def instance(self) -> Instance:
        """The instance as `Discovery` shows it."""
        return self._entry.instance

    @property
    def is_registered(self) -> bool:
        """Whether the client is connected, has last seen the instance listed, and has not drained it."""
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
        self._entry = self._entry.renewed()
        self._follower = self._new_follower()
        try:
            refusal = await self._wait_for_round(self._follower.start)
        except BaseException:
            await self._close(ABORT_TIMEOUT_S)
            raise
        if refusal:
            await self._close(LEAVE_TIMEOUT_S)
            raise refusal
        return self

    async def update(self, *, payload: object = ..., metadata: Metadata | EllipsisType = ...) -> None:
        """Replace the payload or the metadata, and keep what is not given. It waits and raises as `start` does."""
        await self._publish(self._entry.change(payload, metadata))

    async def drain(self) -> None:
        """Make Curator, Spring and Python stop using the instance, until a `close` and a new `start`.

        An instance with metadata stays, and is marked. Any other is removed. It waits and raises as `start` does.
        """
        await self._publish(self._entry.change(is_drained=True))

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
        self._answer(list(self._waiting), None)
        session, self._session = self._session, None
        if session is not None:
            with suppress(TimeoutError):
                await self._client.io.within(timeout_s, session.close())

    async def _publish(self, take_back: Callable[[], None]) -> None:
        if not self._follower.is_closed and (refusal := await self._wait_for_round(self._follower.wake)):
            take_back()
            self._follower.wake()
            raise refusal

    async def _wait_for_round(self, begin: Callable[[], None]) -> Exception | None:
        """Call `begin`, and wait until the entry is written as it is now. Return the refusal, if there is one."""
        entry, answered = self._entry, self._client.io.signal()
        self._waiting[answered] = None
        try:
            begin()
            if not await wait_for(self._client.io, answered, self._timeout_s):
                entry.fail(entry.error or Unavailable(f"no answer from the cluster within {self._timeout_s:g} s"))
            return self._waiting[answered]
        finally:
            del self._waiting[answered]

    def _answer(self, waiting: list[Signal], refusal: Exception | None) -> None:
        for answered in waiting:
            if answered in self._waiting:
                self._waiting[answered] = self._waiting[answered] or refusal
                answered.set()

    async def _register(self, current: Round) -> None:
        """Write the key until it is as the entry wants it."""
        entry, waiting = self._entry, list(self._waiting)  # this round may miss the change of a later call
        entry.is_listed &= not current.is_reconnected
        if self._session is None or self._session.is_lost:
            self._session = await self._open_session()
        session, retrier = self._session, Retrier(self._client.io, name=f"the registration of {entry.path}")
        for writes in count():
            item = await self._client.get(entry.path)
            write = entry.next_write(_found(item) if item else None, int(session.id, 16))
            if write is None:
                break
            if writes:
                await retrier.pause("another client keeps changing the key")
            if await self._write(write, item, session):
                entry.written(write)
        self._follower.succeeded(item.mod_revision if item else 0)
        self._answer(waiting, None)

    async def _write(self, write: Write, item: Item | None, session: Session, parent_container: bool = True) -> bool:
        """Make the write, unless the key is no longer the one of `item`. Return whether it was made."""
        key, data = self._entry.path, write.content.data
        txn = self._client.txn(session).when_create_revision(key, "=", item.create_revision if item else 0)
        if write.action is Action.SET:
            txn.set(key, data)
        elif item:
            txn.delete(key)
        if write.action is Action.CREATE:
            txn.create(key, data, ephemeral=True, parents=True, parent_container=parent_container, acl=self._acl)
        try:
            return (await txn.commit()).succeeded
        except ApiError as error:
            if error.code == "bad_request" and parent_container:  # a server of 0.10 does not know that field
                return await self._write(write, item, session, parent_container=False)
            if error.code == "session_expired":
                await session.close()
            raise

    def _fail(self, error: Exception) -> None:
        self._entry.fail(error)
        if not is_outage(error) and not is_transient(error):
            self._answer(list(self._waiting), error)


def _found(item: Item) -> Found:
    return Found(int(item.session or "0", 16), item.create_revision, item.version, lambda: item.value or b"")
