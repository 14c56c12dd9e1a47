"""GET /znode/history and /znode/revision: what changed and when, as ACLs allow the viewer."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from znoded.admin.znodes import version_fields
from znoded.http.reads import Reads, history_errors, may_read_version
from znoded.http.route import Answer, Call
from znoded.net.wall_clock import wall_ms
from znoded.tree.history.block import Block, ChangeKind
from znoded.tree.history.history import PastNode
from znoded.tree.history.search import NEWEST
from znoded.tree.history.segment import OF_CHILDREN, first_revision

PAGE_CHANGES = 100
PAGE_CHANGES_MOST = 1_000
#: A page of changes ends when its values are this long together.
PAGE_BYTES = 4 * 1024 * 1024
#: A time that is so little ahead of this server's clock means the present: the caller's clock may differ.
CLOCK_SKEW_MS = 5_000


class Changes:
    """Reads the history one block per turn of the reactor, newest first: only the newest block changes meanwhile."""

    def __init__(self, reads: Reads) -> None:
        self._reads = reads
        self._tree = reads.tree

    async def revision(self, call: Call) -> Answer:
        """The revision at a time or an age, null if that is not known; and how far back the history reaches."""
        now_ms, history, revision = wall_ms(), self._tree.history, None
        time_ms, age_ms = call.number("time_ms"), call.number("age_ms") or 0
        time_ms = now_ms - age_ms if time_ms is None else time_ms
        await self._reads.barrier(is_serializable=call.is_serializable)
        with history_errors():
            oldest_time_ms = history.oldest_time_ms()
            if now_ms <= time_ms <= now_ms + CLOCK_SKEW_MS:
                revision = self._tree.zxid
            elif oldest_time_ms <= time_ms < now_ms:
                revision = history.revision_at(time_ms)
        times = {"time_ms": time_ms, "now_ms": now_ms, "oldest_time_ms": oldest_time_ms}
        return {"revision": revision, "oldest_revision": history.oldest, **times}

    async def history(self, call: Call) -> Answer:
        """A page of changes, newest first."""
        tree, path, identities = self._tree, call.znode_path(), call.viewer.identities
        limit = call.number("limit", 1, PAGE_CHANGES_MOST) or PAGE_CHANGES
        before = call.number("before", 1)
        await self._reads.barrier(is_serializable=call.is_serializable)
        self._reads.require_role(path, identities)
        history, revision = tree.history, tree.zxid
        oldest = max(history.oldest, tree.moves.oldest_revision(path))
        page = _Page(path, partial(may_read_version, tree, identities=identities), before or revision + 1, limit)
        with history_errors():
            touches = history.touches_of(path, oldest)
            for key in reversed(dict.fromkeys(touch.key for touch in touches if touch.how != OF_CHILDREN)):
                if key == NEWEST or first_revision(key) < page.before:
                    page.add(history.block(key), max(oldest, history.oldest))
                    if page.is_full:
                        break
                    await self._reads.pause()
        return {
            "path": path.decode(),
            "revision": revision,
            "oldest_revision": max(oldest, history.oldest),
            "changes": page.changes,
            "hidden": page.hidden,
            "next_before": page.before if page.is_full else None,
        }


class _Page:
    """One page of a znode's changes, newest first. It ends between two revisions."""

    def __init__(self, path: bytes, may_read: Callable[[PastNode], bool], before: int, limit: int) -> None:
        self._path = path
        self._may_read = may_read
        self._limit = limit
        self._size_bytes = 0
        self._first_before = before
        self.before = before
        self.changes: list[Answer] = []
        self.hidden = 0
        self.is_full = False

    def add(self, block: Block, oldest: int) -> None:
        """Take the changes of the next older block."""
        places = []
        place = block.own(self._path, block.first_after(oldest))
        while place is not None and block.revisions[place] < self._first_before:
            places.append(place)
            place = block.own(self._path, place + 1)
        for place in reversed(places):
            has_enough = len(self.changes) + self.hidden >= self._limit or self._size_bytes >= PAGE_BYTES
            if has_enough and block.revisions[place] != self.before:
                self.is_full = True
                return
            self.before = block.revisions[place]
            previous, current = block.before(place), block.after(place)
            if not all(self._may_read(PastNode(self._path, node, block.acl(place))) for node in (previous, current)):
                self.hidden += 1
                continue
            self._size_bytes += len(previous) + len(current)
            self.changes.append(
                {
                    "revision": self.before,
                    "kind": ChangeKind(block.kinds[place]).name.lower(),
                    "time_ms": block.time_ms(place),
                    "previous": version_fields(previous) if previous else None,
                    "current": version_fields(current) if current else None,
                }
            )
