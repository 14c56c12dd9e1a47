"""The lock-delays of a session that the client has lost, but the cluster may have kept through an outage.

Closing it would free its locks while the application is at work. So it is left to expire, which starts their delays.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from znoded.client.cleanup import MAX_PAUSE_S
from znoded.client.errors import ApiError, Unavailable
from znoded.client.values import Fields, Item
from znoded.common.forks import Origin
from znoded.common.lock_queue import DELAY_ROOT, KEPT, MAX_DELAY_MS, parse_delay_ms

if TYPE_CHECKING:
    from znoded.client.client import Client


class LockDelays:
    """Finds the delays of one session's locks, and ends them when the application leaves a lock."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._origin = Origin()
        #: The keys that were left to expire. If the session had expired before, a delay is not the client's to end.
        self.keys: set[str] = set()

    async def find_ms(self, key: str) -> int:
        """Wait for the cluster, and return the delay of this holder's key. An unreadable one counts as the longest."""
        delay_ms = MAX_DELAY_MS
        with suppress(ApiError):
            setting = await self._get(DELAY_ROOT.decode() + key.rpartition("/")[0])
            delay_ms = parse_delay_ms(setting.value or b"") if setting else 0
        with suppress(ApiError):
            if not delay_ms or not await self._get(key):
                return 0
            self.keys.add(key)
        return delay_ms

    async def _get(self, key: str) -> Item | None:
        while True:
            self._origin.check("this session")
            with suppress(Unavailable):
                return await self._client.get(key)
            await self._client.io.sleep(MAX_PAUSE_S)

    async def free(self, path: str, fields: Fields, keys: list[str]) -> Fields:
        """Send a release or a close. If the session was left to expire, delete what the server keeps of `keys`."""
        try:
            return await self._client.call(path, fields)
        except ApiError as error:
            if error.code == "session_expired":
                for key in self.keys.intersection(keys):
                    await self._delete_kept(key)
            raise

    async def _delete_kept(self, key: str) -> None:
        lock, _, name = key.rpartition("/")
        with suppress(ApiError):  # it is gone, or goes with the delay
            await self._client.delete(f"{lock}/{KEPT.decode()}{name}")
