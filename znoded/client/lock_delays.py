"""Keeps lock-delays in effect when the client gives up on a session during an outage.

A lock-delay blocks a lock for a time after its holder's session expires. The cluster may still have the session, and
closing it would free its locks while the application may be working. So it is left to expire, which starts the delays.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from znoded.client.errors import ApiError, Unavailable
from znoded.client.retries import Retrier
from znoded.client.values import Fields, Item
from znoded.common.lock_queue import DELAY_ROOT, found_delay_ms, kept_names
from znoded.library_core.forks import Origin

if TYPE_CHECKING:
    from znoded.client.calls import Call
    from znoded.client.client import Client


class LockDelays:
    """Looks up lock-delays, the times for which locks stay blocked after their session expires, and ends them early.

    It is for a session that the client gave up on. A delay is ended when the application releases that lock.
    """

    def __init__(self, client: Client) -> None:
        self._client = client
        self._origin = Origin()
        #: The lock keys whose delays this client may end early, because it deliberately let their session expire. Keys
        #: of a session that had already expired are not included.
        self.keys: set[str] = set()

    async def find_ms(self, key: str) -> int:
        """Return how long the lock held by the znode `key` stays blocked after its session expires (its lock-delay).

        If there is a delay, `key` is remembered so that it can be ended early. Returns the maximum delay if the setting
        cannot be read, and 0 if `key` has been deleted. It retries until the cluster responds.
        """
        delay_ms = found_delay_ms(None, is_readable=False)
        with suppress(ApiError):
            setting = await self._get(DELAY_ROOT.decode() + key.rpartition("/")[0])
            delay_ms = found_delay_ms(setting.value if setting else None)
        with suppress(ApiError):
            if not delay_ms or not await self._get(key):
                return 0
            self.keys.add(key)
        return delay_ms

    async def _get(self, key: str) -> Item | None:
        retrier = Retrier(self._client.io, name=f"the read of {key}")
        while True:
            self._origin.check("this session")
            try:
                return await self._client.get(key)
            except Unavailable as error:
                await retrier.pause(error)

    async def free(self, path: str, fields: Fields, keys: list[str], sent: list[Call] | None = None) -> Fields:
        """Send a lock release or a session close to the API route `path`, and return the response.

        A lock may stay blocked for a time after its session expires. If the call fails because this client let the
        session expire, unblock the locks held by the znodes `keys` before raising the error. Each attempt is
        appended to `sent`.
        """
        try:
            return await self._client.call(path, fields, sent=sent)
        except ApiError as error:
            if error.code == "session_expired":
                for key in self.keys.intersection(keys):
                    await self._delete_kept(key)
            raise

    async def _delete_kept(self, key: str) -> None:
        """Unblock a lock early, by deleting what the server put in place of `key` at the session's expiry."""
        lock, _, name = key.rpartition("/")
        for kept in kept_names(name.encode()):
            with suppress(ApiError):  # the placeholder is already gone, or is deleted when the delay ends
                await self._client.delete(f"{lock}/{kept.decode()}")
