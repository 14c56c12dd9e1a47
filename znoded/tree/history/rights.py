"""Who may read the past, which is never more open than the present.

A version of a znode needs READ by the present roles, by the ACL that it had, by the present ACL of its path, and by
each ACL that its path has been deleted with since. So neither an edit, a deletion nor a new znode uncovers it.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable
from functools import lru_cache
from typing import TYPE_CHECKING

from znoded.tree.acl import READ, SUPER, Acls, Identities, allowed, size_bytes
from znoded.tree.history.block import DELETED, NOBODY, Block
from znoded.tree.history.history import shared_start
from znoded.tree.history.log import LAST_REVISION, NEWEST, DeletionSummary
from znoded.tree.history.segment import Unreadable
from znoded.tree.paths import parent_of
from znoded.tree.znode import czxid_of

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: One step of a search reads so many blocks, or directories of segments.
STEP_READS = 8
#: The summary of a block has at most so many entries of ACLs, so many bytes of them, and so much of each path.
SUMMARY_ENTRIES, SUMMARY_ACL_BYTES, SUMMARY_PATH_BYTES = 16, 1024, 128

#: A path, and a revision at which its znode is read.
Version = tuple[bytes, int]


class PastRights:
    """What some identities may read of the versions that were given to `look_up`."""

    def __init__(self, tree: Tree, identities: Identities) -> None:
        self._tree = tree
        self._identities = identities
        #: By path, the revision before which nothing may be read.
        self._closed_before: dict[bytes, int] = {}

    def allow(self, path: bytes, revision: int, acl: Acls | None) -> bool:
        """Whether a version may be read, given the ACL that it had."""
        return revision >= self._closed_before.get(path, revision) and self._tree.may_read(path, acl, self._identities)

    def look_up(self, versions: Iterable[Version]) -> Generator[None, None, None]:
        """Find what has protected these versions since, in short steps. Only a deleted znode needs a search.

        The tree may change between two steps. A deleted version that has left the history is closed. Raises Unreadable.
        """
        tree, deleted, after = self._tree, set(), LAST_REVISION
        for path, revision in () if SUPER in self._identities else versions:
            if not self._lets_read(tree.acls.get(path)):
                self._close(path, LAST_REVISION)
            elif tree.moves.by_name and revision < tree.moves.oldest_revision(path):
                self._close(path, tree.moves.oldest_revision(path))  # a move deletes without a record
            elif path not in tree.nodes or czxid_of(tree.nodes[path]) > revision:
                deleted.add(path)
                after = min(after, revision)
        if deleted:
            yield from self._search(deleted, after)

    def _search(self, paths: set[bytes], after: int) -> Generator[None, None, None]:
        """Close each path before its last deletion with an ACL that denies READ."""
        log, nodes = self._tree.history.log, self._tree.nodes
        prefix = shared_start(paths)

        def may_matter(key: bytes) -> bool:
            summary = log.deletion_summaries.get(key)
            return summary is None or any(
                (start.startswith(prefix) or prefix.startswith(start)) and not self._lets_read(acl)
                for acl, start in summary
            )

        top = prefix if len(paths) == 1 else parent_of(prefix)
        for count, key in enumerate(log.keys_newest_first(top, after, may_matter), 1):
            if key is not None:
                self._read_block(key, paths)
            if not paths:
                return
            if count % STEP_READS == 0:
                yield
                if self._tree.nodes is not nodes:
                    raise Unreadable("a snapshot has replaced the history")
        for path in paths:
            self._close(path, log.oldest)

    def _read_block(self, key: bytes, paths: set[bytes]) -> None:
        """Take the paths that a block closes out of `paths`."""
        log = self._tree.history.log
        block = log.block(key)
        if key != NEWEST and key not in log.deletion_summaries:
            log.deletion_summaries[key] = _summary(block)
        for place, acl in () if paths.isdisjoint(block.paths) else block.with_acl(DELETED):
            if (path := block.paths[place]) in paths and not self._lets_read(acl):
                paths.remove(path)
                self._close(path, block.revisions[place])

    def _close(self, path: bytes, revision: int) -> None:
        self._closed_before[path] = max(revision, self._closed_before.get(path, revision))

    def _lets_read(self, acl: Acls | None) -> bool:
        return allowed(acl, READ, self._identities)


def _summary(block: Block) -> DeletionSummary:
    """Summarize a block's deletions. NOBODY stands for ACLs that are too many or too long, so that it is read."""
    acls: dict[int, Acls] = {}  # by id, since a long one is slow to hash
    paths: dict[int, list[bytes]] = {}
    for place, acl in block.with_acl(DELETED):
        acls[id(acl)] = acl
        paths.setdefault(id(acl), []).append(block.paths[place])
    starts = [shared_start(each)[:SUMMARY_PATH_BYTES] for each in paths.values()]
    if sum(map(len, acls.values())) > SUMMARY_ENTRIES or sum(map(size_bytes, acls.values())) > SUMMARY_ACL_BYTES:
        return ((NOBODY, shared_start(starts)),)
    return tuple(zip(map(_shared, acls.values()), starts, strict=True))


@lru_cache(maxsize=256)
def _shared(acl: Acls) -> Acls:
    """One object for the equal ACLs of many blocks."""
    return acl
