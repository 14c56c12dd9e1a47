"""The history: what the tree was at earlier revisions, and what has changed since.

A revision is the zxid of a change. Each change is recorded with the znode as it was before, so that the past is what
there is now with the changes since taken back: a path is at a revision what it was before its first change after that,
and what it is now if there was none.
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
from znoded.tree.history.segment import ABSENT, CHANGED, OF_CHILDREN, ReadStored, Touch, Unreadable, first_revision
from znoded.tree.memory import spare_bytes
from znoded.tree.paths import parent_of
from znoded.tree.znode import mzxid_of, pzxid_of, stat_of

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: How much is done for one slice of a range: everybody waits for it. A path that was touched since, so that its
#: block may have to be read, counts for many of those that were not, and each block that touches it for one more.
SLICE_WORK = 5_000
TOUCHED_PATH_WORK = 20
#: So many bytes of a path, or of a znode that is copied out of a block, take as long as one short path.
BYTES_PER_WORK = 256
#: Changes are given in portions of about so many bytes, however many were asked for.
CHANGES_BYTES = 8 * 1024 * 1024
#: To complete its last revision, a portion may have so many more changes, and twice its bytes.
EXTRA_CHANGES = 1_500
#: So many changes of a large revision are looked at in one step.
STEP_CHANGES = 500
#: How far back persistent watches catch up: everybody waits for it.
CATCH_UP_BYTES = 64 * 1024 * 1024
#: How far back deletions are looked for, which a client may ask for again and again.
LOOK_BACK_BYTES = 8 * 1024 * 1024
#: So many blocks are searched for new znodes with an ACL.
RECENT_BLOCKS = 4
_BEHIND_SLASH = b"0"
#: Above so many children, a range needs them sorted: sorting them takes longer than a slice may.
WIDE = 2_000
#: So many children that are sorted take as long as one path.
SORTED_PER_WORK = 10
#: Marks a candidate of a range that is there now.
LIVE = b"live"


class Compacted(Exception):
    """The revision that was asked for is older than `oldest`, the lowest that can be."""

    def __init__(self, oldest: int) -> None:
        super().__init__(f"the oldest revision that is kept is {oldest}")
        self.oldest = oldest


class FutureRevision(Exception):
    """The revision that was asked for is not reached here: `current` is."""

    def __init__(self, current: int) -> None:
        super().__init__(f"the last revision is {current}")
        self.current = current


class LargeRevision(Exception):
    """The next revision is too large for one portion of changes. `History.changes_of` reads it in steps."""

    def __init__(self, revision: int) -> None:
        super().__init__(f"revision {revision} is too large to be read at once")
        self.revision = revision


class Change(NamedTuple):
    """One change of one znode, as getData answered for it before and after (None: it was not there).

    `acl` (None: the open one) is the one that a watcher needs READ by: of a deleted znode the last, of one whose ACL
    changed that from before.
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
        """The size of its path and both znodes."""
        return len(self.path) + len(self.previous or b"") + len(self.current or b"")


class Deletion(NamedTuple):
    """A znode as it was last, and when it went."""

    path: bytes
    node: bytes
    time_ms: int


class PastNode(NamedTuple):
    """A znode as it was: as getData answered then, and its ACL (None: the open one) and its entry in `Tree.kinds`."""

    path: bytes
    node: bytes
    acl: Acls | None
    kind: int | None = None


class RangeSlice(NamedTuple):
    """A part of a range, and the path to go on after; None at its end.

    `unsorted` is a znode whose children are to be sorted before it goes on, see `History.range_slice`.
    """

    nodes: list[PastNode]
    resume_after: bytes | None
    unsorted: bytes | None = None


class _Unsorted(Exception):
    """The children of this znode are needed, sorted."""

    def __init__(self, parent: bytes) -> None:
        super().__init__(f"{len(parent)} bytes of a path whose children are many")
        self.parent = parent


class History:
    """The past of one tree. Its methods raise Unreadable while the checkpoint cannot be read."""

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
        """Add a change of the command that is being applied, see Record. The common writes call `log.add`."""
        tree = self._tree
        lifetime = tree.kinds.get(path) if before else None
        self.log.add((tree.zxid, tree.time_ms, kind, path, before, after, acl, end, tree.author, lifetime))

    def acl_changed(self, revision: int) -> None:
        """An ACL changed: the zxids in a Stat do not tell."""
        self.last_acl_revision = revision

    # ---- times

    def expire(self, now_ms: int, aged_revision: int) -> None:
        """End the retention, see `HistoryLog.expire`, and leave the next checkpoint something to store."""
        oldest = self.oldest
        with suppress(Unreadable):  # the next call goes on
            self.log.expire(now_ms, aged_revision)
        if self.oldest > oldest:
            self._tree.dirty_bytes += LONG.size

    def oldest_time_ms(self) -> int:
        """Since when the tree is known."""
        first_ms = self.next_change_ms(self.oldest)
        if first_ms is None:
            return self.log.dropped_time_ms or self._tree.time_ms
        return min(self.log.dropped_time_ms or first_ms, first_ms)

    def next_change_ms(self, revision: int) -> int | None:
        """When the tree first changed after a revision that is kept; None if it has not."""
        for block in self.log.blocks_after(revision):
            if (place := block.first_after(revision)) < len(block.kinds):
                return block.time_ms(place)
        return None

    def revision_at(self, time_ms: int) -> int:
        """The revision just before the first change that was made after `time_ms`, which is not too old."""
        for block in self.log.blocks_after(self.log.revision_before(time_ms)):
            for place, revision in enumerate(block.revisions):
                if block.time_ms(place) > time_ms:
                    return max(self.oldest, revision - 1)
        return self._tree.zxid

    # ---- one znode

    def node_at(self, path: bytes, revision: int) -> PastNode | None:
        """The znode at `revision`, None if it was not there. Raises Compacted, FutureRevision."""
        self.check(revision, self._tree.moves.oldest_revision(path))
        live = self._tree.nodes.get(path)
        if live is not None and self._is_unchanged(live, revision):
            return self.present(path, live)
        return self._taken_back(path, revision, self.log.touches_of(path, revision))

    def present(self, path: bytes, node: bytes) -> PastNode:
        """A znode with the ACL and the kind that its path has now."""
        return PastNode(path, node, self._tree.acls.get(path), self._tree.kinds.get(path))

    def check(self, revision: int, oldest: int = 0) -> None:
        """Raise Compacted or FutureRevision unless a revision can be read, and is not before `oldest`."""
        if revision < (oldest := max(oldest, self.oldest)):
            raise Compacted(oldest)
        if revision > self._tree.zxid:
            raise FutureRevision(self._tree.zxid)

    def _is_unchanged(self, live: bytes, revision: int) -> bool:
        return pzxid_of(live) <= revision and self._is_itself_unchanged(live, revision)

    def _is_itself_unchanged(self, live: bytes, revision: int) -> bool:
        return mzxid_of(live) <= revision and self.last_acl_revision <= revision

    def _taken_back(self, path: bytes, revision: int, touches: Iterable[Touch]) -> PastNode | None:
        """The znode without its changes after `revision`, given who tells of them."""
        live = self._tree.nodes.get(path)
        end = b""
        for touch in touches:
            if end and touch.how == OF_CHILDREN:
                continue
            block = self.log.block(touch.key)
            start = block.first_after(revision)
            own = block.own(path, start)
            if not end:
                child = block.of_children(path, start)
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
        """`prefix` and its descendants at `revision`, sorted by path, as far as that takes no long time.

        Those after `start_after` (empty: all), at most `limit`, maybe none. Raises Compacted, FutureRevision.

        `sorted_children` has the children of znodes with more than WIDE of them, sorted, as they were at `revision` or
        at any time since: what has changed is known from the history.
        """
        self.check(revision, self._tree.moves.oldest_revision(prefix, with_descendants=True))
        nodes: list[PastNode] = []
        work = 0
        reached = start_after
        candidates = self._candidates(prefix, revision, start_after, sorted_children)
        try:
            for path, of_path in groupby(candidates, attrgetter("path")):
                touches = [touch for touch in of_path if touch.key != LIVE]
                past = self._resolve(path, revision, touches)
                if past is not None:
                    nodes.append(past)
                reached = path
                work += TOUCHED_PATH_WORK + len(touches) if touches else 1
                copied_bytes = len(past.node) + size_bytes(past.acl or ()) if past and touches else 0
                work += (len(path) + copied_bytes) // BYTES_PER_WORK
                work += min(len(self._tree.children.get(path, ())), WIDE) // SORTED_PER_WORK
                if len(nodes) >= limit or work >= SLICE_WORK:
                    return RangeSlice(nodes, reached)
        except _Unsorted as unsorted:
            return RangeSlice(nodes, reached, unsorted.parent)
        return RangeSlice(nodes, None)

    def _candidates(
        self, prefix: bytes, revision: int, start_after: bytes, sorted_children: Mapping[bytes, Sequence[bytes]]
    ) -> Iterator[Touch]:
        """Each path of the range that is there now, and each that was touched after `revision`, sorted by path."""
        low = start_after + b"\0" if start_after else b""
        exact = self.log.touches(max(low, prefix), prefix + b"\0", revision)
        below = prefix.rstrip(b"/")
        descendants = self.log.touches(max(low, below + b"/\0"), below + _BEHIND_SLASH, revision)
        touches = [chain(*pair) for pair in zip(exact, descendants, strict=True)]
        return merge(self._live(prefix, low, sorted_children), *touches, key=attrgetter("path"))

    def _live(self, prefix: bytes, low: bytes, sorted_children: Mapping[bytes, Sequence[bytes]]) -> Iterator[Touch]:
        """What of the range is there now, sorted. A child comes after its parent, but not always next to it."""
        # Of each znode that was met, the children that are still to come, by the first of them.
        waiting: list[tuple[bytes, Iterator[bytes]]] = [(prefix, iter(()))] if prefix in self._tree.nodes else []
        while waiting:
            path, siblings = waiting[0]
            following = next(siblings, None)
            if following is None:
                heappop(waiting)
            else:
                heapreplace(waiting, (following, siblings))
            if path >= low:
                yield Touch(path, LIVE, CHANGED)
            children = self._children(path, low, sorted_children)
            first = next(children, None)
            if first is not None:
                heappush(waiting, (first, children))

    def _children(self, path: bytes, low: bytes, sorted_children: Mapping[bytes, Sequence[bytes]]) -> Iterator[bytes]:
        """The children of a znode that are from `low` on or have descendants there, sorted. Raises _Unsorted."""
        children = self._tree.children.get(path)
        if not children:
            return iter(())
        if len(children) <= WIDE:
            all_sorted: Sequence[bytes] = sorted(children)
        elif path in sorted_children:
            all_sorted = sorted_children[path]
        else:
            raise _Unsorted(path)
        start = bisect_left(all_sorted, low)
        before = [child for child in _beginnings(all_sorted, low) if child + _BEHIND_SLASH > low]
        return chain(reversed(before), map(all_sorted.__getitem__, range(start, len(all_sorted))))

    def _resolve(self, path: bytes, revision: int, touches: list[Touch]) -> PastNode | None:
        live = self._tree.nodes.get(path)
        if live is not None and (not touches or self._is_unchanged(live, revision)):
            return self.present(path, live)
        first = touches[0]
        if first.how == ABSENT and first_revision(first.key) > revision:
            return None
        return self._taken_back(path, revision, touches)

    # ---- changes

    def changes(self, after: int, up_to: int, limit: int) -> list[Change]:
        """The changes after the revision `after` up to `up_to`, all of them in order, about `limit` in one portion.

        A portion ends with a revision, and its size in bytes is limited too: the next one begins after its last
        change, and only an empty one says that there are no more. Raises Compacted, FutureRevision, LargeRevision.
        """
        self.check(after)
        self.check(up_to)
        changes: list[Change] = []
        portion_bytes = 0
        for block in self.log.blocks_after(after):
            for place in range(block.first_after(after), block.first_after(up_to)):
                revision = block.revisions[place]
                if (len(changes) >= limit or portion_bytes >= CHANGES_BYTES) and revision != changes[-1].revision:
                    return changes
                if len(changes) >= limit + EXTRA_CHANGES or portion_bytes >= 2 * CHANGES_BYTES:
                    if changes[0].revision == revision:
                        raise LargeRevision(revision)
                    return [change for change in changes if change.revision < revision]
                changes.append(_change(block, place))
                portion_bytes += changes[-1].size_bytes
            if block.revisions[-1] > up_to:
                break
        return changes

    def changes_of(self, revision: int, path: bytes, is_wanted: Callable[[bytes], bool]) -> Iterator[list[Change]]:
        """The changes of one revision in short steps, the last change first. Their `previous` is only the Stat.

        `is_wanted` chooses among the paths at or below `path`. The tree may change between two steps.
        Raises Compacted and Unreadable while it is iterated.
        """
        nodes = self._tree.nodes
        for block in self.log.newest_first(path, revision + 1):
            yield []
            if block is None:
                continue
            places = range(block.first_after(revision - 1), block.first_after(revision))[::-1]
            for start in range(0, len(places), STEP_CHANGES):
                self.check(revision - 1)  # so that a dropped block is freed
                wanted = (place for place in places[start : start + STEP_CHANGES] if is_wanted(block.paths[place]))
                yield [_change(block, place, stat_of) for place in wanted]
            if block.revisions[0] < revision:
                break
        if self._tree.nodes is not nodes:
            raise Unreadable("a snapshot has replaced the history")
        self.check(revision - 1)

    def may_have_protected(self, after: int, is_wanted: Callable[[bytes], bool]) -> bool:
        """Whether a wanted path may have got an ACL after a revision. It reads only a few blocks."""
        if after < max(self.last_acl_revision, self.oldest):
            return True
        for count, block in enumerate(self.log.blocks_after(after)):
            created = (place for place, _ in block.with_acl(CREATED) if block.revisions[place] > after)
            if count == RECENT_BLOCKS or any(is_wanted(block.paths[place]) for place in created):
                return True
        return False

    def deletions_below(self, parent: bytes, revision: int) -> Iterator[Deletion] | None:
        """The deletions of children of `parent` after `revision`, the last one first, as far back as they are kept.

        None if more than LOOK_BACK_BYTES would have to be looked through. Raises Unreadable, also while it is iterated.
        """
        keys = self.log.blocks_about([parent], revision, LOOK_BACK_BYTES)
        if keys is None:
            return None
        return (
            Deletion(block.paths[place], block.before(place), block.time_ms(place))
            for block in map(self.log.block, reversed(keys))
            for place in reversed(range(block.first_after(revision), len(block.kinds)))
            if block.kinds[place] == DELETED and parent_of(block.paths[place]) == parent
        )

    def since(
        self, revision: int, paths: Collection[bytes] = (b"/",), identities: Identities = ()
    ) -> list[tuple[int, int, bytes, bool | None]] | None:
        """Revision, event type and path of the changes after `revision`, and whether `identities` might read that then.

        (None: the ACL was too long to be kept.) All those of `paths`, of their children and of what lies below are
        among them. None if they are not all kept, cannot be read for now or are too many.
        """
        if revision < self.oldest:
            return None
        acls = {path: self._tree.acls.get(path) for path in paths}
        events: list[tuple[int, int, bytes, bool | None]] = []
        try:
            keys = self.log.blocks_about(paths, revision, CATCH_UP_BYTES)
            if keys is None:
                return None
            # Backwards, since a change tells which ACL its znode had before.
            for key in reversed(keys):
                self.log.pulse()
                might_read = _Verdicts(identities)
                for revision_of, event_type, path, acl in self.log.block(key).events(revision, acls):
                    verdict = self._tree.roles_let_read(path, identities) and (acl is None or might_read.by(acl))
                    events.append((revision_of, event_type, path, verdict))
        except Unreadable:
            return None
        events.reverse()
        return events


class _Verdicts:
    """What `identities` might read. An ACL can be long, and most are the very same object: none is compared."""

    def __init__(self, identities: Identities) -> None:
        self._identities = identities
        #: By the identity of the ACL, which is kept with it: else another one could come to have it.
        self._known: dict[int, tuple[Acls, bool | None]] = {}

    def by(self, acl: Acls) -> bool | None:
        """Whether they might; None if nobody knows."""
        if id(acl) not in self._known:
            might_read = allowed(acl, Perm.READ, self._identities)
            self._known[id(acl)] = acl, None if acl == NOBODY and not might_read else might_read
        return self._known[id(acl)][1]


def _beginnings(paths: Sequence[bytes], path: bytes) -> Iterator[bytes]:
    """Those of the sorted paths that `path` begins with, but for itself, the longest first."""
    at = bisect_left(paths, path) - 1
    while at >= 0:
        before = paths[at]
        if path.startswith(before):
            yield before
            at -= 1
        else:
            at = bisect_right(paths, shared_start((before, path)), 0, at) - 1


def shared_start(paths: Collection[bytes]) -> bytes:
    """The longest common prefix, by binary search: paths can be very long."""
    one, other = min(paths), max(paths)
    return one[: bisect_left(range(len(one)), True, key=lambda last: not other.startswith(one[: last + 1]))]


def _change(block: Block, place: int, part: Callable[[bytes], bytes] = bytes) -> Change:
    """The change at a place, with this `part` of the znode as it was before."""
    kind, path = ChangeKind(block.kinds[place]), block.paths[place]
    previous, current = part(block.before(place)) or None, block.after(place) or None
    return Change(block.revisions[place], kind, path, previous, current, block.time_ms(place), block.acl(place))
