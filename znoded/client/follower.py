"""Runs the reads of a cache or a registration: after a watch's events, and when `library_core/following.py` says so."""

from __future__ import annotations

import random
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from typing import NamedTuple

from znoded.client.errors import Unavailable
from znoded.client.io import Io, Signal
from znoded.client.retries import Retrier
from znoded.client.values import Events, Progress
from znoded.library_core.config_cache import MAX_ZNODES
from znoded.library_core.following import OUTAGE_S, RETRY_S, ReadSchedule, is_refusal, is_transient
from znoded.library_core.forks import Origin


class Change(NamedTuple):
    """The latest event of a key. The value of a deleted one is None."""

    revision: int
    value: bytes | None


class Round(NamedTuple):
    """One read, with the `changes` since the last by their keys. If it `verifies`, they may be incomplete.

    After a reconnect the tree may be another, so no revision from before means anything.
    """

    changes: dict[str, Change]
    is_reconnected: bool
    verifies: bool


class Follower:
    """Calls `refresh` in the background once a watch is open, and after changes, from one `start` until `close`.

    `watch` opens the stream, which must fail at once in an outage. `refresh` must call `succeeded`, or raise. `fail`
    gets every exception of both, and an outage only after OUTAGE_S. All but the first call of `refresh` wait for up
    to `jitter_s`.
    """

    def __init__(
        self,
        io: Io,
        watch: Callable[[], AsyncGenerator[Events | Progress, None]],
        refresh: Callable[[Round], Awaitable[None]],
        fail: Callable[[Exception], None],
        jitter_s: float = 0,
    ) -> None:
        self._io = io
        self._watch = watch
        self._refresh = refresh
        self._fail = fail
        self._jitter_s = jitter_s
        self._schedule = ReadSchedule()
        #: The process in which it runs; None while it does not.
        self._origin: Origin | None = None
        self._is_open = self._is_reconnected = self._is_woken = False
        self._changes: dict[str, Change] = {}
        self._changed = io.signal()
        self._cancels: list[Callable[[], None]] = []

    @property
    def is_closed(self) -> bool:
        return self._origin is None or self._origin.is_inherited

    @property
    def is_connected(self) -> bool:
        """Whether the watch is open, and a read has begun since it was opened."""
        return self._is_open and not self._is_reconnected and not self.is_closed

    @property
    def is_current(self) -> bool:
        """Whether the last read succeeded, and neither a change nor a disconnect has come since."""
        return self.is_connected and self._schedule.is_read and not self._changes

    def start(self) -> None:
        self._origin = Origin()
        self._cancels = [self._io.spawn(self._read_rounds()), self._io.spawn(self._keep_watching())]

    def close(self) -> None:
        if not self.is_closed:
            self._origin = None
            for cancel in self._cancels:
                cancel()

    def wake(self) -> None:
        """Ask for another read, as a change does."""
        self._is_woken = True
        self._changed.set()

    def succeeded(self, revision: int, znodes: int = 0, is_finished: bool = True) -> None:
        """Note a good read, which has all changes up to `revision`. The other arguments are those of ReadSchedule."""
        self._changes = {key: change for key, change in self._changes.items() if change.revision > revision}
        self._schedule.succeeded(znodes, is_finished)

    async def _keep_watching(self) -> None:
        io, retrier = self._io, Retrier(self._io, max_pause_s=RETRY_S)
        answered_s = io.now_s()
        while not self.is_closed:
            began_s = io.now_s()
            try:
                await self._collect_changes()
            except Exception as error:
                if self.is_closed:  # on Twisted, a cancellation is an Exception
                    return
                if self._is_open:
                    answered_s = io.now_s()
                    if answered_s > began_s + RETRY_S:
                        retrier.reset()
                self._is_open = False
                self._report(error, answered_s)
                if not self.is_closed:
                    await retrier.pause(error)

    async def _collect_changes(self) -> None:
        """Note the changes of one stream. It is open before the first read, so it needs no history and misses none."""
        async with aclosing(self._watch()) as lines:
            async for line in lines:
                if isinstance(line, Events):
                    for event in line.events:
                        self._changes[event.key] = Change(line.revision, event.value)
                if not self._is_open or len(self._changes) > 2 * MAX_ZNODES:  # a new read is cheaper than so many
                    self._is_open, self._is_reconnected, self._changes = True, True, {}
                if self._is_reconnected or self._changes:
                    self._changed.set()
                if self.is_closed:
                    return

    async def _read_rounds(self) -> None:
        io, delay_s, wait_s = self._io, 0.0, 0.0
        try:
            while not self.is_closed:
                await self._wait_for_change(wait_s)
                if delay_s:
                    await io.sleep(delay_s)
                delay_s = random.uniform(0, self._jitter_s)
                pause_s, wait_s = await self._read()
                if not self.is_closed:
                    await io.sleep(pause_s)
        finally:  # a callback's CancelledError ends this task
            self.close()

    async def _wait_for_change(self, timeout_s: float) -> None:
        """Wait until the watch is open, and there is a change or `timeout_s` has passed."""
        self._changed = self._io.signal()
        if not (self._is_reconnected or self._changes or self._is_woken):
            await wait_for(self._io, self._changed, timeout_s)
        while not self._is_open:
            self._changed = self._io.signal()
            await self._changed.wait()

    async def _read(self) -> tuple[float, float]:
        """Call `refresh` once. Return the pause after it, and how long to wait for a change after that."""
        began_s, schedule, is_retried = self._io.now_s(), self._schedule, False
        current = Round(self._changes, self._is_reconnected, schedule.begin(began_s, self._is_reconnected))
        schedule.is_read &= not (self._changes or self._is_reconnected)
        self._changes, self._is_reconnected, self._is_woken = {}, False, False
        try:
            await self._refresh(current)
        except Exception as error:
            schedule.failed(error)
            is_retried = is_outage(error) or is_transient(error)
            if not self.is_closed:
                self._report(error, began_s)
        pause_s, wait_s = schedule.end(self._io.now_s())
        return pause_s, 0 if is_retried else wait_s

    def _report(self, error: Exception, answered_s: float) -> None:
        if not is_outage(error):
            self._fail(error)
        elif self._io.now_s() >= answered_s + OUTAGE_S:
            self._fail(Unavailable("no answer from the cluster"))


def is_outage(error: Exception) -> bool:
    """Return whether `error` only says that no member has answered."""
    return isinstance(error, Unavailable) and not is_refusal(error)


async def wait_for(io: Io, signal: Signal, timeout_s: float) -> bool:
    """Wait up to `timeout_s` for `signal`, and return whether it was set."""

    async def wait() -> bool:
        await signal.wait()
        return True

    try:
        return await io.within(timeout_s, wait())
    except TimeoutError:
        return False
