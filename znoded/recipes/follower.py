"""Tells a recipe when to read its znodes again: after a watch event, a reconnect or a failed read."""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any

from kazoo.exceptions import ConnectionLoss, NoNodeError

from znoded.common.config_cache import OUTAGE_S, RETRY_S, ConfigUnavailable
from znoded.recipes.clients import hosts_of
from znoded.recipes.connection import Connection, cap_backoff, per_client
from znoded.recipes.retry import Retry
from znoded.recipes.watching import Watching

_CLOSE_POLL_S = 0.1


class Follower:
    """Paces one thread's reads on a connection, which it closes with itself. Pass `watch` to each read."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.client = client = connection.client
        per_client(client, cap_backoff)
        self._watching = per_client(client, Watching)
        self.watch = self._watching.on_event
        self._is_read = self._is_finished = self._has_watches = False
        self._changed, self._closed = client.handler.event_object(), client.handler.event_object()

    @property
    def is_closed(self) -> bool:
        return self.connection.origin.is_inherited or bool(self._closed.is_set())

    @property
    def is_current(self) -> bool:
        """Whether the last read succeeded, and neither a change nor a disconnect has come since."""
        return not self._changed.is_set() and self._is_read and self.client.connected and not self.is_closed

    def stop(self) -> None:
        """End `rounds`, and any wait in `result`."""
        if not self.connection.origin.is_inherited:
            self._closed.set()
            self._changed.set()

    def close(self) -> None:
        self.stop()
        self.connection.close()

    def rounds(
        self,
        concerns: Callable[[str], bool],
        on_outage: Callable[[Exception], object],
        delay_s: Callable[[], float] = lambda: 0,
    ) -> Generator[bool, None, None]:
        """Yield whenever it is time to read, until `stop`. The item says whether all watches must be set again.

        Call `succeeded` after a read, or it is repeated. `concerns` gets the path of each watch event of the client, on
        Kazoo's thread. `on_outage` is called after OUTAGE_S without a connection. `delay_s` spaces the rounds.
        """

        def on_event(event: Any) -> None:
            if event.path is not None and concerns(event.path):
                self._changed.set()

        self.client.add_listener(self._connection_changed)
        retry = Retry()
        try:
            with self._watching.listening(on_event):
                while not self.is_closed:
                    self._is_read = self._is_finished = False
                    self._changed.clear()
                    if not self.client.connected:
                        self._wait_for_connection(on_outage)
                    else:
                        had_watches, self._has_watches = self._has_watches, True
                        yield not had_watches
                        if not self.is_closed:
                            self._changed.wait(None if self._is_finished else RETRY_S)
                        if self._is_read:
                            retry.reset()
                        else:  # the failure itself may end that wait, as a lost connection does
                            self._closed.wait(retry.pause_s())
                    self._closed.wait(delay_s())
        finally:
            self._is_read = False
            self.client.remove_listener(self._connection_changed)

    def succeeded(self, is_finished: bool = True) -> None:
        """Note that this round's read succeeded. Unless `is_finished`, another follows even without a change."""
        self._is_read, self._is_finished = True, is_finished

    def result(self, request: Any) -> Any:
        """Wait for a Kazoo async result. Raise ConnectionLoss when disconnected or closed: Kazoo may wait forever."""
        while not request.ready():
            if self.is_closed or not self.client.connected:
                raise ConnectionLoss
            request.wait(_CLOSE_POLL_S)
        return request.get()

    def children(self, path: str) -> list[str]:
        """Return and watch the names of a znode's children. A missing znode has none, and is watched too."""
        try:
            names: list[str] = self.result(self.client.get_children_async(path, self.watch))
        except NoNodeError:
            if self.result(self.client.exists_async(path, self.watch)):
                self._changed.set()
            return []
        return names

    def _wait_for_connection(self, on_outage: Callable[[Exception], object]) -> None:
        reason = f"no answer from the cluster at {hosts_of(self.client)}"
        if self.connection.is_own:
            # A server that lost its data rejects clients that have seen a later zxid. Resetting the zxid cannot cause
            # a stale read, since the first read on a connection begins with a sync.
            self.client.last_zxid = 0
        else:
            reason += "; if the servers are up but were emptied or restored, call restart() of the KazooClient"
        if not self.is_closed and not self._changed.wait(OUTAGE_S):
            on_outage(ConfigUnavailable(reason))
            self._changed.wait()

    def _connection_changed(self, _state: Any) -> None:
        self._has_watches = False
        self._changed.set()
