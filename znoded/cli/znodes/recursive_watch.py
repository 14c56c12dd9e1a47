"""Adds a persistent recursive watch to a Kazoo client, since Kazoo does not support them."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from kazoo.protocol.connection import WATCH_XID
from kazoo.protocol.serialization import Watch

from znoded.cli.connection.kazoo_handler import dialled_by
from znoded.cli.connection.servers import query_server
from znoded.cli.connection.zk_client import Connection
from znoded.common.kazoo_types import KazooLike
from znoded.common.word_client import IDENTITY_REQUEST, connect
from znoded.jute.ops import AddWatchMode, EventType, Op
from znoded.jute.records import AddWatchRequest, SetWatches2Request
from znoded.recipes.connection import send_request
from znoded.watches.catch_up import NO_ZXID

#: The limit on queued notifications. Further ones are dropped, for example when nobody reads the output.
MAX_PENDING = 500_000
_KINDS = {EventType.NODE_CREATED: "created", EventType.NODE_DATA_CHANGED: "changed", EventType.NODE_DELETED: "deleted"}


@dataclass(slots=True)
class Notification:
    """One watch event. `zxid` is NO_ZXID from ZooKeeper before 3.9."""

    kind: str
    path: str
    zxid: int
    #: Whether the path has changed again, and the zxid cannot tell the two changes apart.
    is_overwritten: bool = False


class RecursiveWatch:
    """Collects the notifications of a subtree, each once and in order. `wake` is called on Kazoo's thread."""

    def __init__(self, connection: Connection, client: KazooLike, root: str, wake: Callable[[], None]) -> None:
        self._connection = connection
        self._client = client
        self._root = connection.server_path(root).encode()
        self._wake = wake
        self._lock = threading.Lock()
        self._pending: deque[Notification] = deque()
        self._latest: dict[str, Notification] = {}
        self.is_set = False
        #: The notifications received before the server confirmed the watch.
        self._early: list[Notification] = []
        #: The resume position: all changes up to `_zxid` have arrived, plus `_received` notifications of the next zxid.
        #: A replay sends those again; `_repeats` counts the duplicates still to skip.
        self._zxid = NO_ZXID
        self._received = self._repeats = 0
        #: Why notifications are missing. The caller resets it.
        self.gap = ""
        self._read_header, client._connection._read_header = client._connection._read_header, self._read_frame
        client.add_listener(self._state_changed)

    def ensure_set(self) -> None:
        """Register the watch unless it is set, and request a replay of missed changes. Raises Kazoo's errors."""
        if self.is_set:
            return
        replays = self._zxid != NO_ZXID and self._can_replay()
        if replays:
            op, body = Op.SET_WATCHES2, SetWatches2Request(self._zxid, (), (), (), (), (self._root,)).encode()
        else:
            op, body = Op.ADD_WATCH, AddWatchRequest(self._root, AddWatchMode.PERSISTENT_RECURSIVE).encode()
        self._early = []
        self._connection.result(send_request(self._client, op, body, lambda *_: self._on_watch_set(replays)))

    def pending(self) -> list[Notification]:
        """Return the queued notifications, oldest first."""
        with self._lock:
            return list(self._pending)

    def is_pending(self, path: str) -> bool:
        """Return whether a notification for `path` is queued. It always arrives before any read sees its change."""
        return path in self._latest

    def remove_oldest(self) -> None:
        with self._lock:
            oldest = self._pending.popleft()
            if self._latest[oldest.path] is oldest:
                del self._latest[oldest.path]

    def _can_replay(self) -> bool:
        """Return whether the server can resend missed events: it must be znoded, and have reached our last zxid."""
        self._connection.result(self._client.sync_async("/"))
        with suppress(OSError):
            address, connection = dialled_by(self._client), self._connection
            dial = partial(connect, address, connection.timeout_s, connection.tls_context, address[0])
            is_znoded = query_server(dial, address[0], IDENTITY_REQUEST).is_znoded
            return is_znoded and self._client.last_zxid >= self._zxid
        return False

    # ---- on Kazoo's thread

    def _state_changed(self, _state: str) -> None:
        self.is_set, self._early = False, []

    def _on_watch_set(self, is_replay: bool) -> None:
        self._repeats = self._received if is_replay else 0
        if self._zxid != NO_ZXID and not is_replay:
            self.gap = "this server does not replay the changes that were made without a connection"
        for each in _without_child_watches(self._early) if is_replay else self._early:
            if is_replay and each.zxid == NO_ZXID:  # derived from the present state
                self.gap = "the server's history cannot replay the changes that were made without a connection"
            else:
                self._add(each)
        self.is_set, self._early = True, []
        self._advance(self._client.last_zxid)

    def _read_frame(self, timeout_s: float) -> Any:
        """Wrap Kazoo's frame reader, to capture watch events and track the latest zxid."""
        header, buffer, offset = frame = self._read_header(timeout_s)
        if header.xid == WATCH_XID:
            event, _ = Watch.deserialize(buffer, offset)
            if event.type in _KINDS:
                notification = Notification(_KINDS[event.type], self._client.unchroot(event.path), header.zxid)
                (self._add if self.is_set else self._early.append)(notification)
        elif self.is_set and header.zxid > self._zxid:
            self._advance(header.zxid)
        return frame

    def _advance(self, zxid: int) -> None:
        self._zxid, self._received, self._repeats = zxid, 0, 0

    def _add(self, notification: Notification) -> None:
        if notification.zxid > self._zxid + 1:
            self._advance(notification.zxid - 1)
        if self._repeats:
            self._repeats -= 1
            return
        self._received += 1
        with self._lock:
            if (previous := self._latest.get(notification.path)) and previous.zxid == notification.zxid:
                previous.is_overwritten = True
            if len(self._pending) >= MAX_PENDING:
                self.gap = f"the output fell more than {MAX_PENDING} changes behind"
                return
            self._latest[notification.path] = notification
            self._pending.append(notification)
        self._wake()


def _without_child_watches(early: list[Notification]) -> list[Notification]:
    """Drop duplicate deletions from `early`, the notifications that arrived right after a reconnect.

    A deletion can be reported by a child watch, and again when the server replays the missed changes. In the replay,
    the next event for that path is a creation or has a later zxid. Any other next event marks a duplicate.
    """
    following: dict[str, Notification] = {}
    replay: list[Notification] = []
    for each in reversed(early):
        after = following.get(each.path) if each.kind == "deleted" else None
        if not after or after.zxid > each.zxid or (after.zxid == each.zxid and after.kind == "created"):
            following[each.path] = each
            replay.append(each)
    return replay[::-1]
