"""Client sessions: sends keep-alives in the background, and detects when a session is in doubt (jeopardy) or lost."""

from __future__ import annotations

import logging
import math
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from znoded.client.cleanup import Cleanup
from znoded.client.errors import ApiError, Unavailable
from znoded.client.held_keys import HeldKeys
from znoded.client.keep_alives import KeepAlives
from znoded.client.lock_delays import LockDelays
from znoded.client.values import Fields
from znoded.library_core.forks import ForkError, Origin
from znoded.library_core.tenure import GRACE_S, Standing, Tenure

if TYPE_CHECKING:
    from znoded.client.client import Client

#: The number of keep-alives per session timeout.
KEEP_ALIVES = 3
#: How long `close` waits for a session that was lost before, so that a program can exit during an outage.
CLOSE_LOST_TIMEOUT_S = 1.5

log = logging.getLogger("znoded.client")


class Session:
    """A session that is kept alive in the background until `close`, or the end of its `async with` block.

    `secret` authorizes requests in the session; `id` is public. `lost_at_s` is the earliest time at which the session
    may end, on the client's clock. It is computed from when the last answered request was sent, which is safe because
    the member restarted the session timeout later, on receiving that request.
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
        *,
        survive_outage: bool = False,
        grace_s: float | None = None,
    ) -> None:
        """Start keeping the session alive. `asked_s` is the send time of the request that last confirmed it."""
        self.secret = secret
        self.id = id
        self.timeout_ms = timeout_ms
        self._client = client
        self._keep_alives = keep_alives or KeepAlives(client)
        self._tenant = tenant
        self.survive_outage = survive_outage
        if grace_s is None:
            grace_s = GRACE_S if survive_outage else math.inf
        self._tenure = Tenure(asked_s, timeout_ms / 1000, grace_s, survive_outage)
        self.lost_at_s = self._tenure.certain_until_s
        self._closing: Cleanup | None = None
        self.held_keys = HeldKeys()
        self.lock_delays = LockDelays(client)
        self._stop_delaying: Callable[[], object] | None = None
        self.origin = Origin()
        #: Callbacks that run once if the session is lost. Other clients may then hold its locks.
        self.on_lost: list[Callable[[], None]] = []
        #: Set once the session is lost or closed.
        self.ended = client.io.signal()
        self._stop_watching = client.io.spawn(self._report_jeopardy())
        self._stop = client.io.spawn(self._keep_alive(asked_s))

    @property
    def standing(self) -> Standing:
        """SAFE while the cluster answers, JEOPARDY while it does not, and LOST once given up, closed or in a fork."""
        return Standing.LOST if self.origin.is_inherited else self._tenure.standing(self._client.io.now_s())

    @property
    def is_lost(self) -> bool:
        """Whether the session has ended, or this client has given it up. That is final."""
        return self.standing is Standing.LOST

    @property
    def ends_s(self) -> float:
        """When this client gives the session up unless a keep-alive is confirmed first, on the client's clock."""
        return self._tenure.ends_s

    @property
    def is_closing(self) -> bool:
        """Whether the request to close the session has been started, or has completed."""
        return self._closing is not None

    def leave(self, key: str) -> None:
        """Forget a released lock's znode. Close the session if it was given up and only its locks delayed the close."""
        self.held_keys.remove(key)
        if self._stop_delaying and not any(self.held_keys):
            self._close()

    def require_own(self) -> None:
        """Raise ForkError if called in a forked child, since the session belongs to the parent."""
        self.origin.check(f"the session {self.id}", "open a session in this process")

    async def close(self) -> None:
        """Close the session, which frees its locks and ephemeral keys. In a forked child it does nothing.

        If no member responds within the session timeout, it returns and keeps retrying in the background.
        """
        if self.origin.is_inherited:
            return
        self._stop()
        was_lost = self.is_lost
        if not was_lost:
            self.on_lost = []
        self._end()
        closed = self._close().result()
        with suppress(ApiError, Unavailable, TimeoutError):
            await self._client.io.within(CLOSE_LOST_TIMEOUT_S if was_lost else self.timeout_ms / 1000, closed)

    def _end(self) -> None:
        """Mark the session as lost locally, run the `on_lost` callbacks and notify its locks."""
        self._tenure.end()
        self._stop_watching()
        callbacks, self.on_lost = self.on_lost, []
        for callback in callbacks:
            try:
                callback()
            except Exception:
                log.exception("on_lost failed for the session %s", self.id)
        self.held_keys.mark_unconfirmed()
        self.ended.set()

    def _close(self) -> Cleanup:
        """Start closing the session in the background. The cluster may have it even if the client counts it as lost."""
        stop_delaying, self._stop_delaying = self._stop_delaying, None
        if stop_delaying:
            stop_delaying()
        name = f"the close of session {self.id}"
        self._closing = self._closing or Cleanup(self._client.io, self.origin, name, self._send_close)
        return self._closing

    async def _send_close(self) -> Fields:
        return await self.lock_delays.free("session/close", {"session": self.secret}, list(self.lock_delays.keys))

    async def _close_after_delays(self) -> None:
        """Close a session that the client gave up on, but not before its locks would be free after an expiry.

        If a lock stays blocked after expiry (a lock-delay), wait for the session timeout plus that delay. The session
        has usually expired by then. It is closed anyway, since another request may have kept it alive.
        """
        with suppress(ForkError):
            delays_ms = [await self.lock_delays.find_ms(key) for key in list(self.held_keys)]
            if any(delays_ms):
                await self._client.io.sleep((self.timeout_ms + max(delays_ms)) / 1000)
        self.lock_delays.keys.clear()
        self._stop_delaying = None
        self._close()

    async def _report_jeopardy(self) -> None:
        io = self._client.io
        while self.standing is Standing.SAFE:
            await io.sleep(self._tenure.changes_in_s(io.now_s()))
        self.held_keys.mark_unconfirmed()

    async def _keep_alive(self, sent_s: float) -> None:
        self._keep_alives.session_count += 1
        try:
            await self._renew_until_lost(sent_s)
        finally:
            self._keep_alives.session_count -= 1
        self._end()
        if not self.is_closing:
            self._stop_delaying = self._client.io.spawn(self._close_after_delays())

    async def _renew_until_lost(self, sent_s: float) -> None:
        io, timeout_s = self._client.io, self.timeout_ms / 1000
        interval_s = timeout_s / KEEP_ALIVES
        due_s = sent_s + interval_s
        while not self.is_lost:
            await io.sleep(max(min(due_s, self._tenure.ends_s) - io.now_s(), 0))
            if self.is_lost:
                return
            sent_s, keys = io.now_s(), self.held_keys.due()
            # Count from the request, not from its response: a slow response leaves less time for the next request.
            due_s = sent_s + interval_s
            left_s = max(min(self._tenure.ends_s - sent_s, timeout_s - interval_s), 0.001)
            try:
                request = self._keep_alives.send(self.secret, self.timeout_ms, self._tenant, keys, left_s)
                missing = await io.within(left_s, request)
            except (TimeoutError, Unavailable, ApiError, ForkError) as failure:
                if isinstance(failure, ApiError) and failure.code == "session_expired":
                    return
            else:
                self._confirm(sent_s)
                self.held_keys.confirm(keys, missing)
                if self.held_keys.unconfirmed:
                    due_s = sent_s

    def _confirm(self, sent_s: float) -> None:
        io, was_safe = self._client.io, self.standing is Standing.SAFE
        if not was_safe:
            self.held_keys.mark_unconfirmed()
        self._tenure.confirm(sent_s, io.now_s())
        self.lost_at_s = self._tenure.certain_until_s
        if not was_safe:
            self._stop_watching()
            self._stop_watching = io.spawn(self._report_jeopardy())

    async def __aenter__(self) -> Session:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
