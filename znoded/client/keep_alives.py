"""Sends session keep-alives, and batches those that are due at about the same time."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from znoded.client.errors import ApiError, Unavailable
from znoded.client.io import Signal
from znoded.client.values import Fields
from znoded.library_core.forks import ForkError, Origin

if TYPE_CHECKING:
    from znoded.client.client import Client

#: Up to this many sessions, keep-alives are not batched.
BATCH_THRESHOLD = 8
#: How long a batch collects keep-alives, as a fraction of the session timeout, and its maximum number of sessions.
DELAY_SHARE, BATCH_SESSIONS = 0.01, 1000
#: The maximum number of lock keys in a batch.
BATCH_KEYS = 1000


class Batch:
    """Keep-alives sent as one request. The response says which sessions are `alive` and which lock znodes `missing`."""

    def __init__(self, done: Signal, until_s: float) -> None:
        self.done = done
        self.until_s = until_s
        self.secrets: list[str] = []
        self.alive: set[str] = set()
        self.keys: list[str] = []
        self.missing: set[str] = set()
        #: How many of its sessions have stopped waiting for it.
        self.cancelled_count = 0
        self.cancel: Callable[[], None] = lambda: None


class KeepAlives:
    """Sends the keep-alives for all sessions of one client in one process."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._origin = Origin()
        #: The sessions that are being kept alive.
        self.session_count = 0
        #: The batches that are not sent yet, by the timeout and the tenant of their sessions.
        self._collecting: dict[tuple[int, str | None], Batch] = {}

    async def send(
        self, secret: str, timeout_ms: int, tenant: str | None, keys: list[str], within_s: float
    ) -> set[str]:
        """Keep the session `secret` alive. Return the lock znodes that were deleted, having asked about `keys`.

        Many sessions' keep-alives are batched. One that its batch does not confirm is resent alone, which also covers
        a session in another cluster behind a proxy. Raises ApiError, or Unavailable after `within_s`.
        """
        io = self._client.io
        until_s = io.now_s() + within_s
        if self.session_count > BATCH_THRESHOLD:
            key = timeout_ms, tenant
            batch = self._collecting.get(key)
            if batch is None or len(batch.secrets) >= BATCH_SESSIONS or len(batch.keys) + len(keys) > BATCH_KEYS:
                batch = self._collecting[key] = Batch(io.signal(), until_s)
                batch.cancel = io.spawn(self._send_batch(batch, timeout_ms, tenant))
            batch.secrets.append(secret)
            batch.keys += keys
            try:
                await batch.done.wait()
            except BaseException:
                batch.cancelled_count += 1
                if batch.cancelled_count == len(batch.secrets):  # an unneeded batch could reconnect a closed client
                    self._stop_collecting(key, batch)
                    batch.cancel()
                raise
            if secret in batch.alive:
                return batch.missing
        response = await self._call("session/keepalive", {"session": secret}, keys, max(until_s - io.now_s(), 0.001))
        return set(response.get("missing", ()))

    async def _call(self, path: str, fields: Fields, keys: list[str], within_s: float) -> Fields:
        """Send a keep-alive that asks if the lock znodes `keys` exist. If they exceed a frame, ask about each half."""
        self._origin.check("this keep-alive")
        io = self._client.io
        until_s = io.now_s() + within_s
        try:
            return await self._client.call(path, {**fields, "keys": keys} if keys else fields, within_s=within_s)
        except ApiError as error:
            if error.code != "value_too_large" or len(keys) < 2:
                raise
        missing: list[str] = []
        for half in keys[: len(keys) // 2], keys[len(keys) // 2 :]:
            response = await self._call(path, fields, half, max(until_s - io.now_s(), 0.001))
            missing += response.get("missing", ())
        return {**response, "missing": missing}

    def _stop_collecting(self, key: tuple[int, str | None], batch: Batch) -> None:
        if self._collecting.get(key) is batch:
            del self._collecting[key]

    async def _send_batch(self, batch: Batch, timeout_ms: int, tenant: str | None) -> None:
        io = self._client.io
        try:
            await io.sleep(DELAY_SHARE * timeout_ms / 1000)
            self._stop_collecting((timeout_ms, tenant), batch)
            fields = {"sessions": batch.secrets, **({"tenant": tenant} if tenant else {})}
            within_s = max(batch.until_s - io.now_s(), 0.001)
            with suppress(ApiError, Unavailable, TimeoutError, ForkError):
                response = await io.within(within_s, self._call("session/keepalives", fields, batch.keys, within_s))
                batch.missing = set(response.get("missing", ()))
                batch.alive = {
                    secret for secret, is_alive in zip(batch.secrets, response["alive"], strict=True) if is_alive
                }
        finally:
            batch.done.set()
