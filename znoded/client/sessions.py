"""A session that keeps itself alive."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from znoded.client.errors import ApiError, Unavailable
from znoded.client.keep_alives import KeepAlives
from znoded.forks import ForkError, Origin

if TYPE_CHECKING:
    from znoded.client.client import Client

#: It is kept alive so many times within its timeout.
KEEP_ALIVES = 3

log = logging.getLogger("znoded.client")


class Session:
    """A session, kept alive beside whatever else is done, as an async context manager or until `close`.

    `secret` opens it, `id` names it to others. `lost_at_s` is when it may be over at the earliest, on the io's clock:
    counted from before the last request that was answered, so that the member cannot have heard of it any later.
    """

    def __init__(
        self,
        client: Client,
        secret: str,
        id: str,
        timeout_ms: int,
        asked_s: float,
        keep_alives: KeepAlives | None = None,
        tenant: str | None = None,
    ) -> None:
        """`asked_s` is when it was asked for. `keep_alives` is what it shares with the client's other sessions."""
        self.secret = secret
        self.id = id
        self.timeout_ms = timeout_ms
        self.lost_at_s = asked_s + timeout_ms / 1000
        self._client = client
        self._keep_alives = keep_alives or KeepAlives(client)
        self._tenant = tenant
        self._is_over = False
        self.origin = Origin()
        #: Called once if the session expires, or may have: whatever was held in it may be held by another.
        self.on_lost: list[Callable[[], None]] = []
        self._stop = client.io.spawn(self._keep_alive())

    @property
    def is_lost(self) -> bool:
        """Whether it is over, or may be. In a forked child it is."""
        return self._is_over or self.origin.is_inherited or self._client.io.now_s() >= self.lost_at_s

    def require_own(self) -> None:
        """Raises ForkError in a forked child."""
        self.origin.check(f"the session {self.id}", "open a session in this process")

    async def close(self) -> None:
        """End it: what it held is free. In a forked child it does nothing."""
        if self.origin.is_inherited:
            return
        self._stop()
        if self._is_over:
            return
        self._is_over = True
        with suppress(ApiError, Unavailable):
            await self._client.call("session/close", {"session": self.secret})

    async def _keep_alive(self) -> None:
        self._keep_alives.session_count += 1
        try:
            await self._until_lost()
        finally:
            self._keep_alives.session_count -= 1
        self._is_over = True
        for told in self.on_lost:
            try:
                told()
            except Exception:
                log.exception("on_lost failed for the session %s", self.id)

    async def _until_lost(self) -> None:
        interval_s = self.timeout_ms / 1000 / KEEP_ALIVES
        io = self._client.io
        asked_s = self.lost_at_s - self.timeout_ms / 1000
        while not self.is_lost:
            # From the last request, not from its answer: one that was slow has left less time for the next.
            await io.sleep(max(min(asked_s + interval_s, self.lost_at_s) - io.now_s(), 0))
            if self.origin.is_inherited:
                break
            asked_s = io.now_s()
            left_s = max(self.lost_at_s - asked_s, 0.001)
            try:
                await io.within(left_s, self._keep_alives.send(self.secret, self.timeout_ms, self._tenant, left_s))
            except (TimeoutError, Unavailable, ApiError, ForkError) as failure:
                if isinstance(failure, ApiError) and failure.code == "session_expired":
                    break
            else:
                self.lost_at_s = asked_s + self.timeout_ms / 1000

    async def __aenter__(self) -> Session:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
