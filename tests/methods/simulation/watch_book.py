"""Checks watch delivery for one simulated client: each event arrives once, in order, and before any later reply.

If the client reconnects to a member whose history does not reach back far enough, its persistent watches get synthetic
events in place of the missed ones. These must cover every znode that the client has to read again.

A client gets no event for a znode that its tenant roles do not let it read. During that time its watches there may be
consumed or dropped silently, so they guarantee nothing until the client sets them again. Nor is an event
replayed from below a znode that the client may not list.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable

from tests.methods.simulation.calls import Call, WatchKind, set_watches
from tests.methods.simulation.reference import Reference
from tests.methods.simulation.rules import NAME
from tests.zab_raft.core.history import require
from znoded.jute.ops import EventType
from znoded.tree.paths import parent_of

CREATED, DELETED, CHANGED, CHILDREN = map(int, EventType)
DATA_EVENTS = (CREATED, DELETED, CHANGED)
LAST_EVENT = 99
LASTING = (WatchKind.PERSISTENT, WatchKind.RECURSIVE)
#: Which events each kind tells of; those of recursive watches are also told of all nodes below.
EVENTS_OF = {
    WatchKind.DATA: DATA_EVENTS,
    WatchKind.EXIST: DATA_EVENTS,
    WatchKind.CHILD: (CHILDREN, DELETED),
    WatchKind.PERSISTENT: (*DATA_EVENTS, CHILDREN),
    WatchKind.RECURSIVE: DATA_EVENTS,
}


class WatchBook:
    """Tracks one client's watches, and compares its notifications with the changes in the reference history."""

    def __init__(self, reference: Reference, name: str, read_verdicts: Callable[[bytes, int, int], set[bool]]) -> None:
        """`read_verdicts(path, first, last)`: whether the client may read the path, at each of these zxids."""
        self._reference = reference
        self._read_verdicts = read_verdicts
        #: When the client last asked for each watch; a reconnect does not count.
        self._set_at: dict[tuple[WatchKind, bytes], int] = {}
        self._name = name
        self._armed: dict[tuple[WatchKind, bytes], int] = {}
        self._received: Counter[tuple[int, int, bytes]] = Counter()
        self._made_up: set[bytes] = set()
        #: Of which it was told, though nothing happened: a member whose history is too short cannot know.
        self._unfounded: dict[bytes, str] = {}
        self._newest_event = 0
        self._checked = 0
        self._rearmed_from: int | None = None

    def forget(self) -> None:
        """The session ended, and its watches with it."""
        self._armed.clear()
        self.connected(0)

    def connected(self, last_zxid: int) -> Call | None:
        """There is a new connection: the request that sets the watches again."""
        self._received.clear()
        self._made_up.clear()
        self._unfounded.clear()
        self._newest_event = 0
        self._checked = last_zxid
        self._rearmed_from = None
        if not self._armed:
            return None
        self._rearmed_from = last_zxid
        paths: dict[WatchKind, list[bytes]] = {kind: [] for kind in WatchKind}
        for kind, path in self._armed:
            paths[kind].append(path)
        return set_watches(last_zxid, paths)

    def arm(self, kind: WatchKind, path: bytes, zxid: int) -> None:
        """A watch was set in the state of this zxid."""
        self._set_at[kind, path] = zxid
        self._armed[kind, path] = max(zxid, self._armed.get((kind, path), 0)) if kind not in LASTING else zxid

    def notified(self, zxid: int, event_type: int, path: bytes, last_reply: int) -> None:
        """A notification came, behind a reply of the zxid `last_reply` on the same connection."""
        text = f"{self._name} is told of event {event_type} of {path.decode()} at zxid {zxid}"
        watches = self._interested(event_type, path)
        require(bool(watches), "watch delivery", f"{text}, and does not watch for it")
        verdicts = self._read_verdicts(path, zxid - 1 if zxid > 0 else self._rearmed_from or 0, self._reference.last)
        require(True in verdicts, "tenant roles", f"{text}, and has no role for it")
        if zxid > 0:
            steps = self._reference.steps
            events = [(each, where) for each, where, _ in steps[zxid].events] if zxid in steps else []
            if self._rearmed_from is not None and zxid in steps:
                events += self._reference.moved_roots(NAME, zxid)
            require((event_type, path) in events, "watch delivery", f"{text}, and there was none")
            count = events.count((event_type, path))
            require(self._received[zxid, event_type, path] < count, "watch delivery", f"{text} more than {count} times")
            require(zxid >= self._newest_event, "watch delivery", f"{text} behind one of {self._newest_event}")
            self._newest_event = zxid
            after = self._rearmed_from if self._rearmed_from is not None else last_reply
            require(zxid > after, "watch delivery", f"{text} behind a reply of {after}")
            require(
                any(self._armed[watch] < zxid for watch in watches), "watch delivery", f"{text}, and watched only later"
            )
            self._received[zxid, event_type, path] += 1
        else:
            since = self._rearmed_from
            require(since is not None, "watch delivery", f"{text}, and sets no watches again")
            assert since is not None
            missed = self._reference.changes_between(path, since, self._reference.last)
            was_hidden = any(self._was_hidden(path, self._set_at[watch], self._reference.last) for watch in watches)
            if not missed and not was_hidden and not self._reference.has_loss_between(since, self._reference.last):
                text = f"{text}, and nothing happened after {since}"
                is_maybe_gone = event_type == DELETED and any(kind in LASTING for kind, _ in watches)
                require(is_maybe_gone, "watch delivery", text)
                self._unfounded[path] = text
            self._made_up.add(path)
        for watch in watches:
            if watch[0] not in LASTING:
                del self._armed[watch]

    def replied(self, zxid: int) -> None:
        """Check, on a reply with this zxid, that all notifications up to that zxid have arrived."""
        if self._rearmed_from is not None or zxid <= self._checked:
            return
        self._look(self._checked, zxid)
        self._checked = zxid

    def set_again(self, zxid: int, oldest: int) -> None:
        """The reply to setting the watches again came: what is still armed missed nothing, and starts anew here.

        `oldest` is where the history of the member begins that gave it.
        """
        after = self._rearmed_from or 0
        self._rearmed_from = None
        nodes = self._reference.state(zxid).nodes
        for path, text in self._unfounded.items():
            require(
                oldest > after and path not in nodes, "watch delivery", f"{text}, where the history begins at {oldest}"
            )
        sure = [
            (kind, path) for kind, path in self._armed if not self._was_hidden(path, self._set_at[kind, path], zxid)
        ]
        if self._reference.has_loss_between(after, zxid):
            for kind, path in sure:
                has_fired = kind is WatchKind.EXIST or (kind in LASTING and path in self._made_up)
                require(
                    has_fired,
                    "watch delivery",
                    f"writes were lost, and {self._name}'s watch of {path.decode()} does not fire",
                )
            after = zxid
        for kind, path in sure:
            if kind is WatchKind.EXIST:
                require(path not in nodes, "watch delivery", f"{self._name} is not told that {path.decode()} exists")
                self._armed[kind, path] = zxid
            elif kind in LASTING:
                self._armed[kind, path] = after
        self._look(after, zxid, has_history=oldest <= after, is_replay=True)
        for kind, path in self._armed:
            self._armed[kind, path] = zxid
        self._checked = max(zxid, self._checked)

    def _look(self, after: int, until: int, has_history: bool = True, is_replay: bool = False) -> None:
        if not self._armed:
            return
        changes = self._reference.changes
        seen: Counter[tuple[int, int, bytes]] = Counter()
        for place in range(bisect_right(changes, (after, LAST_EVENT, b"")), len(changes)):
            change = zxid, event_type, path = changes[place]
            if zxid > until:
                break
            seen[change] += 1
            for kind, where in self._interested(event_type, path):
                if self._armed[kind, where] >= zxid or self._received[change] >= seen[change]:
                    continue
                if self._was_hidden(path, zxid - 1, until) or self._was_hidden(where, self._set_at[kind, where], until):
                    continue
                if is_replay and self._is_below_hidden(path, where, zxid - 1, until):
                    continue
                was_notified = kind in LASTING and not has_history and self._is_notified_of(path, where, until)
                text = f"{self._name} has a reply of {until} and its {kind.value} watch was not told of event"
                require(was_notified, "watch delivery", f"{text} {event_type} of {path.decode()} at zxid {zxid}")

    def _was_hidden(self, path: bytes, first: int, last: int) -> bool:
        return False in self._read_verdicts(path, first, last)

    def _is_below_hidden(self, path: bytes, top: bytes, first: int, last: int) -> bool:
        while path != top:
            if self._was_hidden(path := parent_of(path), first, last):
                return True
        return False

    def _is_notified_of(self, path: bytes, top: bytes, zxid: int) -> bool:
        """Whether an event stands for changes of a znode: one of it, or if it is gone, of what is left above it."""
        nodes = self._reference.state(zxid).nodes
        while path not in nodes and path != top:
            path = parent_of(path)
        return path in self._made_up

    def _interested(self, event_type: int, path: bytes) -> list[tuple[WatchKind, bytes]]:
        found = []
        for watch in self._armed:
            kind, where = watch
            if event_type in EVENTS_OF[kind] and (
                where == path or (kind is WatchKind.RECURSIVE and path.startswith(where.rstrip(b"/") + b"/"))
            ):
                found.append(watch)
        return found
