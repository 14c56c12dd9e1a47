"""Queries on the history: znodes and subtrees at past revisions, and the changes between revisions.

A revision is the zxid of a change. Each change is recorded with the znode's previous value. So a znode's value at
revision R is the previous value in its first change after R, or its current value if there is no such change.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from heapq import heappop, heappush, heapreplace, merge
from itertools import chain, groupby
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from znoded.common.feature_level import Level
from znoded.jute.ops import Perm
from znoded.jute.primitives import LONG
from znoded.tree.acl import Acls, Identities, allowed, size_bytes
from znoded.tree.history.block import CREATED, DELETED, NOBODY, Block, ChangeKind, with_end
from znoded.tree.history.log import HistoryLog
from znoded.tree.history.segment import ABSENT, OF_CHILDREN, ReadStored, Touch, Unreadable, first_revision
from znoded.tree.memory import spare_bytes
from znoded.tree.paths import parent_of
from znoded.tree.znode import mzxid_of, pzxid_of, stat_of

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: The work budget for one slice of a range read, which blocks the reactor. An unchanged path costs 1. A changed path
#: may need a block read, so it costs TOUCHED_PATH_WORK, plus 1 for each block that touches it.
SLICE_WORK = 5_000
TOUCHED_PATH_WORK = 20
#: The bytes of a path, or of a znode copied out of a block, that cost one unit of work.
BYTES_PER_WORK = 256
#: The approximate size limit of one batch of changes, whatever count was requested.
CHANGES_BYTES = 8 * 1024 * 1024
#: To complete its last revision, a batch may exceed its count by this many changes, and double its size limit.
EXTRA_CHANGES = 1_500
#: The number of changes of a large revision that are scanned in one step.
STEP_CHANGES = 500
#: The maximum history to scan when persistent watches catch up, which blocks the reactor.
CATCH_UP_BYTES = 64 * 1024 * 1024
#: The maximum history to scan for deletions. Clients can trigger that scan repeatedly.
DELETION_SCAN_BYTES = 8 * 1024 * 1024
#: The maximum number of blocks to search for new znodes with an ACL.
RECENT_BLOCKS = 4
_AFTER_SLASH = b"0"
#: For a znode with more children, the caller of a range read must sort them: that takes too long for one slice.
MAX_SORTED_CHILDREN = 2_000
#: Sorting this many children costs one unit of work.
SORTED_PER_WORK = 10


class Compacted(Exception):
    """The requested revision is no longer in the history. `oldest` is the lowest readable revision."""

    def __init__(self, oldest: int) -> None:
        super().__init__(f"the oldest revision that is kept is {oldest}")
        self.oldest = oldest


class FutureRevision(Exception):
    """The requested revision is newer than `current`, the last revision that this server has applied."""

    def __init__(self, current: int) -> None:
        super().__init__(f"the last revision is {current}")
        self.current = current


class LargeRevision(Exception):
    """The next revision is too large for one batch of changes. `History.changes_of` reads it in steps."""

    def __init__(self, revision: int) -> None:
        super().__init__(f"revision {revision} is too large to be read at once")
        self.revision = revision


class Change(NamedTuple):
    """One change to a znode. `previous` and `current` are encoded as getData replies, or None for a missing znode.

    A watcher needs READ in `acl` (None: open) to see the change. For a deletion or a setACL, `acl` is the old ACL.
    """

    revision: int
    kind: ChangeKind
    path: bytes
    previous: bytes | None
    current: bytes | None
    time_ms: int
    acl: Acls | None

    @property
    def size_bytes(self) -> int:
        """The total size of the path and of the znode before and after the change."""
        return len(self.path) + len(self.previous or b"") + len(self.current or b"")


class Deletion(NamedTuple):
    """A deleted znode: its path, its last value, and the time of the deletion."""

    path: bytes
    node: bytes
    time_ms: int


class PastNode(NamedTuple):
    """A znode at some revision. `node` is its getData reply; `kind` is its TTL in ms, 0 for a container, or None."""

    path: bytes
    node: bytes
    acl: Acls | None
    kind: int | None = None


class RangeSlice(NamedTuple):
    """One page of a range read. The next page starts after `resume_after`, which is None on the last page.

    If `unsorted` is set, the caller must sort that znode's children before it continues (see `History.range_slice`).
    """

    nodes: list[PastNode]
    resume_after: bytes | None
    unsorted: bytes | None = None


class _Unsorted(Exception):
    """Raised when a range read reaches a znode with too many children to sort without blocking the reactor."""

    def __init__(self, parent: bytes) -> None:
        super().__init__(f"{len(parent)} bytes of a path whose children are many")
        self.parent = parent


class History:
    """Reads a tree's past revisions and changes. Methods raise Unreadable while the checkpoint cannot be read."""

    __slots__ = ("_tree", "last_acl_revision", "log")

    def __init__(self, tree: Tree, read_stored: ReadStored) -> None:
        self._tree, options = tree, tree.options
        self.log = HistoryLog(
            options.history_bytes,
            options.history_retention_ms,
            tree.pulse,
            read_stored,
            lambda: tree.level >= Level.HEALING,
            lambda: spare_bytes(tree),
        )
        self.log.memory_bytes = options.history_memory_bytes
        #: No ACL has changed after this revision.
        self.last_acl_revision = 0

    @property
    def oldest(self) -> int:
        """The lowest revision that can be read."""
        return self.log.oldest

    def record(self, kind: int, path: bytes, before: bytes, after: bytes, acl: Acls | None, end: bytes = b"") -> None:
        """Append a znode's change to the history, with the zxid, time and author of the command being applied.

        `kind` is a `ChangeKind`. `before` and `after` are the encoded znode, or empty if it is missing. `acl` is its
        old (or first) ACL. For a creation or deletion, `end` is the part of the parent's old Stat that this changes.
        The most common writes skip this method and call `log.add` directly.
        """
        tree = self._tree
        lifetime = tree.kinds.get(path) if before else None
        record = tree.zxid, tree.time_ms, kind, path, before, after, acl, end, tree.author, lifetime
        self.log.add(record, len(path) + len(before) + len(after))

    def acl_changed(self, revision: int) -> None:
        """Note that some znode's ACL changed at `revision`. Reads of the past need this: no Stat zxid shows it."""
        self.last_acl_revision = revision

    # ---- times

    def expire(self, now_ms: int, aged_revision: int) -> None:
        """Drop the changes that are past the retention period, but none after `aged_revision`."""
        oldest = self.oldest
        with suppress(Unreadable):  # the next call retries
            self.log.expire(now_ms, aged_revision)
        if self.oldest > oldest:
            self._tree.dirty_bytes += LONG.size

    def oldest_time_ms(self) -> int:
        """Return the earliest wall clock time for which the tree's state can still be read."""
        first_ms = self.next_change_ms(self.oldest)
        if first_ms is None:
            return self.log.dropped_time_ms or self._tree.time_ms
        return min(self.log.dropped_time_ms or first_ms, first_ms)

    def next_change_ms(self, revision: int) -> int | None:
        """Return the time of the first change after `revision`, which must still be readable; None without one."""
        for block in self.log.blocks_after(revision):
            if (index := block.first_after(revision)) < len(block.kinds):
                return block.time_ms(index)
        return None

    def revision_at(self, time_ms: int) -> int:
        """Return the revision that was current at `time_ms`, which must be within the history."""
        for block in self.log.blocks_after(self.log.revision_before(time_ms)):
            for index, revision in enumerate(block.revisions):
                if block.time_ms(index) > time_ms:
                    return max(self.oldest, revision - 1)
        return self._tree.zxid

    # ---- one znode

    def node_at(self, path: bytes, revision: int) -> PastNode | None:
        """Return the znode at `revision`, or None if it did not exist. Raises Compacted or FutureRevision."""
        self.check(revision, self._tree.moves.oldest_revision(path))
        live = self._tree.nodes.get(path)
        if live is not None and self._is_unchanged(live, revision):
            return self.present(path, live)
        return self._reconstruct(path, revision, self.log.touches_of(path, revision))

    def present(self, path: bytes, node: bytes) -> PastNode:
        """Wrap `node` in a `PastNode` with the current ACL and TTL or container kind of `path`."""
        return PastNode(path, node, self._tree.acls.get(path), self._tree.kinds.get(path))

    def check(self, revision: int, oldest: int = 0) -> None:
        """Raise Compacted if `revision` precedes the history or `oldest`, and FutureRevision if it is too new."""
        if revision < (oldest := max(oldest, self.oldest)):
            raise Compacted(oldest)
        if revision > self._tree.zxid:
            raise FutureRevision(self._tree.zxid)

    def _is_unchanged(self, live: bytes, revision: int) -> bool:
        return pzxid_of(live) <= revision and self._is_itself_unchanged(live, revision)

    def _is_itself_unchanged(self, live: bytes, revision: int) -> bool:
        return mzxid_of(live) <= revision and self.last_acl_revision <= revision

    def _reconstruct(self, path: bytes, revision: int, touches: Iterable[Touch]) -> PastNode | None:
        """Return a znode as it was at `revision`, or None. `touches` locates its later changes in the history."""
        live = self._tree.nodes.get(path)
        end = b""
        for touch in touches:
            if end and touch.how == OF_CHILDREN:
                continue
            block = self.log.block(touch.key)
            start = block.first_after(revision)
            own = block.find_change(path, start)
            if not end:
                child = block.find_child_change(path, start)
                if child is not None and (own is None or child < own):
                    end = block.parent_end(child)
            if own is not None:
                before = block.before(own)
                return PastNode(path, with_end(before, end), block.acl(own), block.lifetime(own)) if before else None
            if end and live is not None and self._is_itself_unchanged(live, revision):
                break
        return None if live is None else self.present(path, with_end(live, end))

    # ---- ranges

    def range_slice(
        self,
        prefix: bytes,
        revision: int,
        start_after: bytes,
        limit: int,
        sorted_children: Mapping[bytes, Sequence[bytes]],
    ) -> RangeSlice:
        """Return the next page of the subtree `prefix` at `revision`, sorted by path, doing a bounded amount of work.

        The page has 0 to `limit` znodes after `start_after` (empty: from the start). Raises Compacted, FutureRevision.

        `sorted_children` holds the sorted children of znodes with more than MAX_SORTED_CHILDREN. The lists may date
        from `revision` or any later time, because the history supplies the differences.
        """
        self.check(revision, self._tree.moves.oldest_revision(prefix, with_descendants=True))
        nodes: list[PastNode] = []
        work = 0
        reached = start_after
        live, children = self._tree.nodes, self._tree.children
        try:
            for path, touches in self._candidates(prefix, revision, start_after, sorted_children):
                if not touches:
                    nodes.append(self.present(path, live[path]))
                    work += 1 + len(path) // BYTES_PER_WORK
                else:
                    if past := self._resolve(path, revision, touches):
                        nodes.append(past)
                    copied_bytes = len(past.node) + size_bytes(past.acl or ()) if past else 0
                    work += TOUCHED_PATH_WORK + len(touches) + (len(path) + copied_bytes) // BYTES_PER_WORK
                reached = path
                if path in children:
                    work += min(len(children[path]), MAX_SORTED_CHILDREN) // SORTED_PER_WORK
                if len(nodes) >= limit or work >= SLICE_WORK:
                    return RangeSlice(nodes, reached)
        except _Unsorted as unsorted:
            return RangeSlice(nodes, reached, unsorted.parent)
        return RangeSlice(nodes, None)

    def _candidates(
        self, prefix: bytes, revision: int, start_after: bytes, sorted_children: Mapping[bytes, Sequence[bytes]]
    ) -> Iterator[tuple[bytes, list[Touch]]]:
        """Yield, in order, the subtree `prefix`'s paths after `start_after` that exist or changed after `revision`.

        Each comes with the places in the history that may have its changes.
        """
        low = start_after + b"\0" if start_after else b""
        exact = self.log.touches(max(low, prefix), prefix + b"\0", revision)
        below = prefix.rstrip(b"/")
        descendants = self.log.touches(max(low, below + b"/\0"), below + _AFTER_SLASH, revision)
        touches = [chain(*pair) for pair in zip(exact, descendants, strict=True)]
        touched = groupby(merge(*touches, key=attrgetter("path")), attrgetter("path"))
        ahead = next(touched, None)
        for path in self._live(prefix, low, sorted_children):
            is_touched = False
            while ahead and ahead[0] <= path:
                is_touched = ahead[0] == path
                yield ahead[0], list(ahead[1])
                ahead = next(touched, None)
            if not is_touched:
                yield path, []
        while ahead:
            yield ahead[0], list(ahead[1])
            ahead = next(touched, None)

    def _live(self, prefix: bytes, low: bytes, sorted_children: Mapping[bytes, Sequence[bytes]]) -> Iterator[bytes]:
        """Yield the subtree's current paths from `low` on, in byte order, which differs from depth-first order."""
        # A heap with an entry for each visited parent: (its next child, an iterator over its remaining children).
        waiting: list[tuple[bytes, Iterator[bytes]]] = [(prefix, iter(()))] if prefix in self._tree.nodes else []
        while waiting:
            path, siblings = waiting[0]
            following = next(siblings, None)
            if following is None:
                heappop(waiting)
            else:
                heapreplace(waiting, (following, siblings))
            if path >= low:
                yield path
            if path in self._tree.children:
                children = self._children(path, low, sorted_children)
                if (first := next(children, None)) is not None:
                    heappush(waiting, (first, children))

    def _children(self, path: bytes, low: bytes, sorted_children: Mapping[bytes, Sequence[bytes]]) -> Iterator[bytes]:
        """Return the sorted children of `path`, except those whose whole subtree sorts before `low`."""
        children = self._tree.children[path]
        if len(children) <= MAX_SORTED_CHILDREN:
            all_sorted: Sequence[bytes] = sorted(children)
        elif path in sorted_children:
            all_sorted = sorted_children[path]
        else:
            raise _Unsorted(path)
        start = bisect_left(all_sorted, low)
        before = [child for child in _prefixes_of(all_sorted, low) if child + _AFTER_SLASH > low]
        return chain(reversed(before), map(all_sorted.__getitem__, range(start, len(all_sorted))))

    def _resolve(self, path: bytes, revision: int, touches: list[Touch]) -> PastNode | None:
        live = self._tree.nodes.get(path)
        if live is not None and (not touches or self._is_unchanged(live, revision)):
            return self.present(path, live)
        first = touches[0]
        if first.how == ABSENT and first_revision(first.key) > revision:
            return None
        return self._reconstruct(path, revision, touches)

    # ---- changes

    def changes(self, after: int, up_to: int, limit: int) -> list[Change]:
        """Return the first batch of about `limit` changes in the revisions (`after`, `up_to`], oldest first.

        A batch holds whole revisions and is also limited in bytes. Continue after its last revision: only an empty
        batch means that there are no more changes. Raises Compacted, FutureRevision or LargeRevision.
        """
        self.check(after)
        self.check(up_to)
        changes: list[Change] = []
        batch_bytes = 0
        for block in self.log.blocks_after(after):
            for index in range(block.first_after(after), block.first_after(up_to)):
                revision = block.revisions[index]
                if (len(changes) >= limit or batch_bytes >= CHANGES_BYTES) and revision != changes[-1].revision:
                    return changes
                if len(changes) >= limit + EXTRA_CHANGES or batch_bytes >= 2 * CHANGES_BYTES:
                    if changes[0].revision == revision:
                        raise LargeRevision(revision)
                    return [change for change in changes if change.revision < revision]
                changes.append(_change(block, index))
                batch_bytes += changes[-1].size_bytes
            if block.revisions[-1] > up_to:
                break
        return changes

    def changes_of(self, revision: int, path: bytes, is_wanted: Callable[[bytes], bool]) -> Iterator[list[Change]]:
        """Yield the changes of one revision in small batches, last first. Old values have only their Stat, no data.

        `is_wanted` filters the paths at or below `path`. The tree may change between batches.
        Raises Compacted or Unreadable during iteration.
        """
        nodes = self._tree.nodes
        for block in self.log.newest_first(path, revision + 1):
            yield []
            if block is None:
                continue
            indexes = range(block.first_after(revision - 1), block.first_after(revision))[::-1]
            for start in range(0, len(indexes), STEP_CHANGES):
                self.check(revision - 1)  # so that a dropped block is freed
                wanted = (index for index in indexes[start : start + STEP_CHANGES] if is_wanted(block.paths[index]))
                yield [_change(block, index, stat_of) for index in wanted]
            if block.revisions[0] < revision:
                break
        if self._tree.nodes is not nodes:
            raise Unreadable("a snapshot has replaced the history")
        self.check(revision - 1)

    def may_have_protected(self, after: int, is_wanted: Callable[[bytes], bool]) -> bool:
        """Return whether any path that `is_wanted` accepts may have got a restrictive ACL since the revision `after`.

        To stay cheap, this reads only a few blocks of the history, and returns True when in doubt.
        """
        if after < max(self.last_acl_revision, self.oldest):
            return True
        for count, block in enumerate(self.log.blocks_after(after)):
            created = (index for index, _ in block.with_acl(CREATED) if block.revisions[index] > after)
            if count == RECENT_BLOCKS or any(is_wanted(block.paths[index]) for index in created):
                return True
        return False

    def deletions_below(self, parent: bytes, revision: int) -> Iterator[Deletion] | None:
        """Return the deletions of children of `parent` after the zxid `revision` that the history has, newest first.

        Returns None if that means reading over DELETION_SCAN_BYTES. A failed disk read raises Unreadable, even later.
        """
        keys = self.log.blocks_about([parent], revision, DELETION_SCAN_BYTES)
        if keys is None:
            return None
        return (
            Deletion(block.paths[index], block.before(index), block.time_ms(index))
            for block in map(self.log.block, reversed(keys))
            for index in reversed(range(block.first_after(revision), len(block.kinds)))
            if block.kinds[index] == DELETED and parent_of(block.paths[index]) == parent
        )

    def since(
        self, revision: int, paths: Collection[bytes] = (b"/",), identities: Identities = ()
    ) -> list[tuple[int, int, bytes, bool | None]] | None:
        """Return the watch events at or below `paths` after `revision`, oldest first. Others may be included too.

        Each is (revision, type, path, may_read). `may_read` is for `identities` at that time, or None if it is unknown.
        Returns None if the events are compacted, temporarily unreadable, or take over `CATCH_UP_BYTES` to scan.
        """
        if revision < self.oldest:
            return None
        acls = {path: self._tree.acls.get(path) for path in paths}
        events: list[tuple[int, int, bytes, bool | None]] = []
        try:
            keys = self.log.blocks_about(paths, revision, CATCH_UP_BYTES)
            if keys is None:
                return None
            # Newest first, because each change records its znode's previous ACL.
            for key in reversed(keys):
                self.log.pulse()
                checks = _ReadChecks(identities)
                for revision_of, event_type, path, acl in self.log.block(key).events(revision, acls):
                    verdict = self._tree.roles_let_read(path, identities) and (acl is None or checks.allows(acl))
                    events.append((revision_of, event_type, path, verdict))
        except Unreadable:
            return None
        events.reverse()
        return events


class _ReadChecks:
    """Caches READ checks for one client. The key is `id(acl)`: ACLs are slow to compare, and mostly shared."""

    def __init__(self, identities: Identities) -> None:
        self._identities = identities
        #: id(acl) -> (the ACL, held so that its id is not reused; the result).
        self._known: dict[int, tuple[Acls, bool | None]] = {}

    def allows(self, acl: Acls) -> bool | None:
        """Return whether `acl` grants the client READ; None if it only stands in for an ACL too long to store."""
        if id(acl) not in self._known:
            might_read = allowed(acl, Perm.READ, self._identities)
            self._known[id(acl)] = acl, None if acl == NOBODY and not might_read else might_read
        return self._known[id(acl)][1]


def _prefixes_of(paths: Sequence[bytes], path: bytes) -> Iterator[bytes]:
    """Yield the entries of the sorted list `paths` that are proper prefixes of `path`, longest first."""
    at = bisect_left(paths, path) - 1
    while at >= 0:
        before = paths[at]
        if path.startswith(before):
            yield before
            at -= 1
        else:
            at = bisect_right(paths, common_prefix((before, path)), 0, at) - 1


def common_prefix(paths: Collection[bytes]) -> bytes:
    """Return the longest common prefix of `paths`. Uses binary search, because paths can be very long."""
    one, other = min(paths), max(paths)
    return one[: bisect_left(range(len(one)), True, key=lambda last: not other.startswith(one[: last + 1]))]


def _change(block: Block, index: int, part: Callable[[bytes], bytes] = bytes) -> Change:
    """Return change number `index` of `block` as a `Change`. `part` trims the old znode value, as to its Stat."""
    kind, path = ChangeKind(block.kinds[index]), block.paths[index]
    previous, current = part(block.before(index)) or None, block.after(index) or None
    return Change(block.revisions[index], kind, path, previous, current, block.time_ms(index), block.acl(index))
