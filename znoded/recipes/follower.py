"""Runs a recipe's reads on Kazoo: after a watch event or a reconnect, and when `library_core/following.py` says so."""

from __future__ import annotations

import time
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

from kazoo.exceptions import ConnectionLoss, KazooException, NoAuthError, NoNodeError

from znoded.common.kazoo_types import KazooLike
from znoded.library_core.following import ABORT_TIMEOUT_S, OUTAGE_S, ConfigUnavailable, ReadSchedule, Refused, denied
from znoded.recipes.clients import hosts_of
from znoded.recipes.connection import Connection, cap_backoff, per_client
from znoded.recipes.watching import Watching

#: How often a wait looks for what sets no event: a close, or a refusal of the client.
POLL_S = 0.1


class ChrootMissing(Refused, NoNodeError):  # type: ignore[misc]
    """The client's chroot does not exist, so a missing znode below it proves nothing."""


class Round(NamedTuple):
    """One read. After a reconnect it must set all watches again. If it `verifies`, events may have been lost."""

    is_reconnected: bool
    verifies: bool


class Follower:
    """Paces one thread's reads on a connection, which it closes with itself. Pass `watch` to each read."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.client = client = connection.client
        per_client(client, cap_backoff)
        self._watching = per_client(client, Watching)
        self.watch = self._watching.on_event
        self._schedule = ReadSchedule()
        self.succeeded, self.failed = self._schedule.succeeded, self._schedule.failed
        self._has_watches = False
        self._changed, self._closed = client.handler.event_object(), client.handler.event_object()

    @property
    def is_closed(self) -> bool:
        return self.connection.origin.is_inherited or bool(self._closed.is_set())

    @property
    def is_current(self) -> bool:
        """Whether the last read succeeded, and neither a change nor a disconnect has come since."""
        return not self._changed.is_set() and self._schedule.is_read and self.client.connected and not self.is_closed

    def wake(self) -> None:
        """Ask for another round, as a watch event does."""
        self._changed.set()

    def stop(self) -> None:
        """End `rounds`, and any wait in `result`."""
        if not self.connection.origin.is_inherited:
            self._closed.set()
            self._changed.set()

    def close(self) -> None:
        self.stop()
        self.connection.close()

    def abort(self) -> None:
        """Close, but wait only briefly for a server that may be silent."""
        closed = self.client.handler.event_object()

        def close() -> None:
            self.close()
            closed.set()

        self.stop()
        self.client.handler.spawn(close)
        closed.wait(ABORT_TIMEOUT_S)

    def rounds(
        self,
        concerns: Callable[[str], bool],
        fail: Callable[[Exception], object],
        delay_s: Callable[[], float] = lambda: 0,
    ) -> Generator[Round, None, None]:
        """Yield whenever it is time to read, until `stop`.

        Call `succeeded` after a read, or it is repeated. `concerns` gets the path of each watch event of the client, on
        Kazoo's thread. `fail` gets a refusal of the client at once, and an outage after OUTAGE_S. `delay_s` spaces the
        rounds.
        """

        def on_event(event: Any) -> None:
            if event.path is not None and concerns(event.path):
                self._changed.set()

        schedule = self._schedule
        self.client.add_listener(self._connection_changed)
        try:
            with self._watching.listening(on_event):
                while not self.is_closed:
                    if self._changed.is_set():
                        schedule.is_read = False
                        self._changed.clear()
                    if not self.client.connected:
                        self._wait_for_connection(fail)
                    else:
                        had_watches, self._has_watches = self._has_watches, True
                        yield Round(not had_watches, schedule.begin(time.monotonic(), not had_watches))
                        pause_s, wait_s = schedule.end(time.monotonic())
                        if not self.is_closed and not self._closed.wait(pause_s):
                            self._changed.wait(wait_s)
                    self._closed.wait(delay_s())
        finally:
            schedule.is_read = False
            self.client.remove_listener(self._connection_changed)

    def result(self, request: Any) -> Any:
        """Wait for a Kazoo async result. Raise ConnectionLoss when disconnected or closed: Kazoo may wait forever.

        If the cluster refuses the client, raise that instead.
        """
        try:
            while not request.ready():
                if self.is_closed or not self.client.connected:
                    raise ConnectionLoss
                request.wait(POLL_S)
            return request.get()
        except KazooException as error:
            if refusal := self.connection.refusal:
                raise refusal from error
            raise

    def listing(self, path: str) -> list[str] | None:
        """Return and watch the names of a znode's children; None if it is missing. Raises ChrootMissing."""
        with naming_denial(path):
            with suppress(NoNodeError):
                names: list[str] = self.result(self.client.get_children_async(path, self.watch))
                return names
            if self.result(self.client.exists_async(path, self.watch)):
                self._changed.set()
            else:
                require_chroot(self.client, self.result)
        return None

    def children(self, path: str) -> list[str]:
        """Return the `listing` of a znode. A missing one has no children."""
        return self.listing(path) or []

    def _wait_for_connection(self, fail: Callable[[Exception], object]) -> None:
        reason = f"no answer from the cluster at {hosts_of(self.client)}"
        if not self.connection.is_own:
            reason += "; if the servers are up but were emptied or restored, call restart() of the KazooClient"
        outage_s, reported = time.monotonic() + OUTAGE_S, repr(None)
        while not self.is_closed:
            left_s = outage_s - time.monotonic()
            error = self.connection.refusal or (ConfigUnavailable(reason) if left_s <= 0 else None)
            if error and repr(error) != reported:
                reported = repr(error)
                fail(error)
            if self._changed.wait(min(left_s, POLL_S) if left_s > 0 else POLL_S):
                return

    def _connection_changed(self, _state: Any) -> None:
        self._has_watches = False
        self._changed.set()


def require_chroot(client: KazooLike, result: Callable[[Any], Any]) -> None:
    """Raise ChrootMissing if the client has a chroot that does not exist. `result` waits for a Kazoo async result."""
    with suppress(NoAuthError):  # ZooKeeper answers so for a chroot that exists, but is unreadable
        if client.chroot and not result(client.exists_async("/")):
            raise ChrootMissing(f"the chroot {client.chroot} does not exist")


@contextmanager
def naming_denial(path: str) -> Iterator[None]:
    """Make a NoAuthError of the block name `path`, since Kazoo's errors have no text."""
    try:
        yield
    except NoAuthError as error:
        error.args = error.args or (denied(path),)
        raise
