"""Retries a lock release, a withdrawal from a lock's queue or a session close until the cluster confirms it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from znoded.client.errors import ApiError, Unavailable
from znoded.client.io import Io
from znoded.client.retries import Retrier
from znoded.client.values import Fields
from znoded.library_core.forks import Origin


class Cleanup:
    """Retries `request`, such as a lock release, in the background while it fails temporarily and `is_needed()`.

    It continues even if the caller is cancelled. Only the process `origin` sends it, never a forked child.
    The log calls it `name`.
    """

    def __init__(
        self,
        io: Io,
        origin: Origin,
        name: str,
        request: Callable[[], Awaitable[Fields]],
        is_needed: Callable[[], bool] = lambda: True,
    ) -> None:
        self._retrier = Retrier(io, name=name)
        self._io = io
        self._outcome: Fields | Exception = Unavailable("the request was cancelled")
        self._attempted = io.signal()
        self._origin = origin
        io.spawn(self._run(request, is_needed))

    async def result(self) -> Fields:
        """Wait for the next response to the request being retried, and return it. Raises ApiError, Unavailable."""
        await self._attempted.wait()
        if isinstance(self._outcome, Exception):
            raise self._outcome
        return self._outcome

    async def _run(self, request: Callable[[], Awaitable[Fields]], is_needed: Callable[[], bool]) -> None:
        try:
            while not self._origin.is_inherited:
                try:
                    self._outcome = await request()
                except Exception as error:
                    self._outcome = error
                if not (_is_transient(self._outcome) and is_needed()):
                    return
                attempted, self._attempted = self._attempted, self._io.signal()
                attempted.set()
                await self._retrier.pause(self._outcome)
        finally:
            self._attempted.set()


def _is_transient(outcome: Fields | Exception) -> bool:
    """Return whether a failure is worth a retry: no response, or HTTP 5xx, 429 or 403 (permissions can change)."""
    if isinstance(outcome, ApiError):
        return outcome.status >= 500 or outcome.status in (403, 429)
    return isinstance(outcome, Unavailable)
