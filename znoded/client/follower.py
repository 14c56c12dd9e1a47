"""Keeps something in step with a key or a subtree, through a watch that is opened again after every failure."""

from __future__ import annotations

import random
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing

from znoded.client.errors import Unavailable
from znoded.client.io import Io, Signal
from znoded.client.retries import Retrier
from znoded.client.values import Events, Progress
from znoded.common.config_cache import OUTAGE_S, RETRY_S
from znoded.common.forks import Origin

#: A line that comes this soon after a refresh was queued, and more may be. One read then replaces them all.
BACKLOG_S = 0.005

#: Gets the changes since its last call, or None if it must read. Returns the revision up to which it needs no more
#: changes, or None if it wants to be called again even without one.
Refresh = Callable[[Events | None], Awaitable[int | None]]


class Follower:
    """Calls `refresh` in the background once a watch is open, and after each change, until `close`.

    `watch` opens the stream, which must fail at once in an outage. `fail` gets every exception of `refresh` and of the
    watch, and Unavailable only after OUTAGE_S. All but the first call of `refresh` wait for up to `jitter_s`.
    """

    def __init__(
        self,
        io: Io,
        watch: Callable[[], AsyncGenerator[Events | Progress, None]],
        refresh: Refresh,
        fail: Callable[[Exception], None],
        jitter_s: float = 0,
    ) -> None:
        self._io = io
        self._watch = watch
        self._refresh = refresh
        self._fail = fail
        self._jitter_s = jitter_s
        #: The process in which it runs; None while it does not.
        self._origin: Origin | None = None
        self._is_open = False
        #: Whether `refresh` has something to catch up with. It clears this itself, before it tells the application.
        self.is_stale = True
        self._delay_s = 0.0
        self._cancel: Callable[[], None] = lambda: None

    @property
    def is_closed(self) -> bool:
        return self._origin is None or self._origin.is_inherited

    @property
    def is_connected(self) -> bool:
        return self._is_open and not self.is_closed

    def start(self) -> None:
        self._origin, self._is_open, self.is_stale, self._delay_s = Origin(), False, True, 0.0
        self._cancel = self._io.spawn(self._run())

    def close(self) -> None:
        if not self.is_closed:
            self._origin = None
            self._cancel()

    async def _run(self) -> None:
        io, retrier = self._io, Retrier(self._io, max_pause_s=RETRY_S)
        answered_s = io.now_s()
        while not self.is_closed:
            began_s = io.now_s()
            try:
                await self._follow()
            except Exception as error:
                if self.is_closed:  # on Twisted, a cancellation is an Exception
                    return
                if self._is_open:
                    answered_s = io.now_s()
                    if answered_s > began_s + RETRY_S:
                        retrier.reset()
                self._is_open, self.is_stale = False, True
                if not isinstance(error, Unavailable):
                    self._fail(error)
                elif io.now_s() >= answered_s + OUTAGE_S:
                    self._fail(Unavailable("no answer from the cluster"))
                await retrier.pause(error)

    async def _follow(self) -> None:
        """Open the watch before the first read, so that it needs no history and misses no change."""
        revision: int | None = None
        refreshed_s = 0.0
        async with aclosing(self._watch()) as lines:
            async for line in lines:
                self._is_open = True
                changes = line if isinstance(line, Events) and revision is not None else None
                if revision is None or (changes and changes.revision > revision):
                    is_queued = self._io.now_s() < refreshed_s + BACKLOG_S
                    self.is_stale |= isinstance(line, Events)
                    if self._delay_s:
                        await self._io.sleep(self._delay_s)
                    self._delay_s = random.uniform(0, self._jitter_s)
                    try:
                        revision = await self._refresh(None if is_queued else changes)
                    except BaseException:  # a callback's CancelledError ends this task
                        self.is_stale = True
                        raise
                    refreshed_s = self._io.now_s()
                if self.is_closed:
                    return


async def wait_for(io: Io, signal: Signal, timeout_s: float) -> bool:
    """Wait up to `timeout_s` for `signal`, and return whether it was set."""

    async def wait() -> bool:
        await signal.wait()
        return True

    try:
        return await io.within(timeout_s, wait())
    except TimeoutError:
        return False
