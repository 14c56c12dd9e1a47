"""Searches the history for the holders of the locks in a subtree, newest first, without regard to ACLs.

The search takes the holds that end before a revision until it has a page of them. Then it reads on only until it has
found the creation of each. So its cost depends on how far back the page reaches, not on the size of the history.
"""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

from znoded.admin.routes.past_locks import (
    BLOCK_WORK,
    ZNODE_WORK,
    Child,
    PastLocks,
    child_count_before,
    present_children,
)
from znoded.api.reads import Reads
from znoded.common.lock_holds import Hold, Rewind
from znoded.common.lock_queue import without_leading_number
from znoded.common.lock_reading import KAZOO, Site, site_of, witness_of
from znoded.tree.history.authors import Cause, decode_author
from znoded.tree.history.block import CREATED, DELETED, Block
from znoded.tree.history.history import Compacted, common_prefix
from znoded.tree.history.log import NEWEST
from znoded.tree.history.segment import block_key
from znoded.tree.znode import czxid_of, owner_of, parsed_stat

#: A page ends with the revision at which it has this many locks, bytes of paths, or blocks read.
PAGE_LOCKS, PAGE_BYTES, PAGE_BLOCKS = 2_500, 2 * 1024 * 1024, 4_000
#: One revision can end, and the present can have, any number of holds. Beyond these limits they are left out.
MAX_HOLDS = MAX_LOCKS = 2 * PAGE_LOCKS
MAX_BYTES = 2 * PAGE_BYTES
#: The changes that are examined between two chances to pause, and the work to undo one.
SLICE_CHANGES, UNDO_WORK = 128, 15
#: How long a request of the HTTP API is taken to be delayed at most, and its server to need for withdrawing it.
MAX_LATE_MS = 60_000


class Change(NamedTuple):
    """The creation or deletion of a contender."""

    revision: int
    time_ms: int
    author: bytes


class Found(NamedTuple):
    """A hold, and the znode of its contender."""

    hold: Hold[Change]
    znode: Child


class HolderSearch:
    """Finds one page of holds. Its methods raise Compacted and Unreadable."""

    def __init__(self, reads: Reads, top: bytes, *, is_exact: bool, after: int, limit: int) -> None:
        """Look for about `limit` holds that ended after the revision `after`, at `top` and, unless exact, below it."""
        self._tree = reads.tree
        self._past = PastLocks(reads)
        self._top, self._below, self._is_exact = top, top.rstrip(b"/") + b"/", is_exact
        self._after = after
        self._limit = limit
        self._found: list[Found] = []
        self._size_bytes = self._block_count = 0
        #: The locks by their folders, and the folders whose ephemerals only look like a semaphore's leases.
        self._locks: dict[bytes, Rewind[Change]] = {}
        self._no_semaphores: set[bytes] = set()
        #: The revision that is being undone, the locks that it changed, and the znodes that it deleted.
        self._revision = 0
        self._changed: dict[Rewind[Change], None] = {}
        self._deleted: dict[bytes, Child] = {}
        #: The holds that may be of late requests, by `_request_of`, each with the time until which to look for proof.
        self._suspects: dict[bytes, tuple[Hold[Change], int]] = {}
        self._takes_more = True
        self.has_omitted = False
        #: The revision at which the search began.
        self.revision = 0
        #: Where the next page begins, or None if this is the last.
        self.next_before: int | None = None

    async def run(self, before: int | None) -> list[Found]:
        """Return the holds that ended before the revision `before`. Without one, begin with the present holders."""
        self.revision = await self._add_present() if before is None else self._tree.zxid
        end = self.revision if before is None else min(before - 1, self.revision)
        self._revision = end + 1
        with suppress(Compacted):  # the search has met the start of the history, which moves
            await self._undo_from(end)
        if self._revision > self._tree.history.oldest:  # or else a part of it has expired meanwhile
            await self._settle()
        for lock in self._locks.values():
            lock.finish()
        return [each for each in self._found if not each.hold.is_void]

    # ---- the present

    async def _add_present(self) -> int:
        """Add the present holders, and return the revision at which they were read."""
        sites = await self._present_sites()
        revision = self._tree.zxid
        for site in sites:
            lock, children = await self._load(site, revision)
            for hold in lock.holders():
                self._add(lock, hold, children[hold.contender.path])
                await self._past.spend(ZNODE_WORK)
        return revision

    async def _present_sites(self) -> list[Site]:
        tree, sites, folders = self._tree, dict[Site, None](), [self._top]
        while folders:
            folder = folders.pop()
            for path in tuple(tree.children.get(folder, ())):
                await self._past.spend(ZNODE_WORK)
                if path in tree.children:
                    folders += [path] if folder == self._top or not self._is_exact else []
                elif path in tree.nodes and owner_of(tree.nodes[path]):
                    witness = witness_of(path)
                    site = site_of(path, present_children(tree, witness) if witness else None)
                    if site and self._is_wanted(site, folder):
                        sites[site] = None
                if len(sites) > MAX_LOCKS:
                    self.has_omitted = True
                    return list(sites)
        return list(sites)

    def _is_wanted(self, site: Site, folder: bytes) -> bool:
        """Return whether to load `site` for a znode in `folder`. The waiters of Kazoo's semaphore do not matter."""
        is_inside = site.path == self._top or (not self._is_exact and site.path.startswith(self._below))
        return is_inside and (site.semaphore != KAZOO or folder == site.leases)

    async def _load(
        self, site: Site, revision: int, empty: bytes | None = None
    ) -> tuple[Rewind[Change], dict[bytes, Child]]:
        """Begin to follow a lock from `revision`. Return it, and its znodes at that revision."""
        past = await self._past.lock(site, revision, empty)
        lock = Rewind[Change](site, past.queues, past.owners)
        for folder in site.folders:
            if mistaken := self._locks.get(folder):  # the inner lock of a semaphore that had no folder of leases yet
                for hold in (each.hold for each in self._found if each.hold.site == mistaken.site):
                    hold.is_void = True
            self._locks[folder] = lock
        return lock, past.children

    # ---- the past

    async def _undo_from(self, end: int) -> None:
        """Undo the revisions from `end` on backwards, until the page is complete or the history has no more."""
        log, top, last = self._tree.history.log, self._top, block_key(end + 1, 0)
        keys = log.keys_newest_first(top, log.oldest, last.__gt__)
        while (key := next(keys, False)) is not False:
            if isinstance(key, bytes):
                block, self._block_count = log.block(key), self._block_count + 1
                await self._undo_block(block, range(block.first_after(log.oldest), block.first_after(end))[::-1])
                needed = self._needed_subtree()
                if needed is None:
                    return
                if len(needed) > len(top) and key != NEWEST:  # an old holder must not cost a busy neighbour's history
                    top = needed
                    keys = (each for each in log.keys_newest_first(top, log.oldest, key.__gt__) if each != NEWEST)
            await self._past.spend(BLOCK_WORK + len(self._locks) // 10)

    def _needed_subtree(self) -> bytes | None:
        """Return the subtree whose older changes can still add to the page, or None if the page is complete."""
        if self._takes_more or self._suspects:
            return self._top
        paths = [lock.site.path.rstrip(b"/") + b"/" for lock in self._locks.values() if lock.open]
        return common_prefix(paths).rpartition(b"/")[0] if paths else None

    async def _undo_block(self, block: Block, indexes: range) -> None:
        locks, parents, revisions = self._locks, block.parents, block.revisions
        for start in range(0, len(indexes), SLICE_CHANGES):
            for index in indexes[start : start + SLICE_CHANGES]:
                if revisions[index] != self._revision:
                    if self._changed:
                        await self._settle()
                    if self._takes_more:
                        self._end_page_before(revisions[index])
                    self._revision = revisions[index]
                folder = parents[index]
                if self._suspects and folder:
                    self._clear_suspects(block, index)
                lock = locks.get(folder)
                if lock is None and self._takes_more and folder and block.paths[index].startswith(self._below):
                    lock = await self._discover(block, index)
                if lock is not None and (self._takes_more or lock.open) and self._undo(lock, block, index):
                    await self._past.spend(UNDO_WORK)
            await self._past.spend(2 * SLICE_CHANGES)

    def _end_page_before(self, revision: int) -> None:
        """Take no holds from `revision` on, if that is too old or the page is full."""
        if revision <= self._after:
            self._takes_more = False
        elif (
            len(self._found) >= self._limit
            or len(self._locks) >= PAGE_LOCKS
            or self._size_bytes >= PAGE_BYTES
            or self._block_count > PAGE_BLOCKS
        ):
            self._takes_more, self.next_before = False, self._revision

    async def _discover(self, block: Block, index: int) -> Rewind[Change] | None:
        """Begin to follow the lock of the znode that the change at `index` creates or deletes, if it has one."""
        path, folder, is_created = block.paths[index], block.parents[index], block.kinds[index] == CREATED
        if not owner_of(block.after(index) if is_created else block.before(index)):
            return None
        witness = witness_of(path)
        if witness and folder in self._no_semaphores:
            return None
        await self._past.spend(UNDO_WORK)
        site = await self._past.site_of(path, self._revision if is_created else self._revision - 1)
        if site is None and witness and len(self._no_semaphores) < MAX_LOCKS:
            self._no_semaphores.add(folder)
        if site is None or not self._is_wanted(site, folder):
            return None
        if len(self._locks) >= MAX_LOCKS:
            self.has_omitted = True
            return None
        is_emptied = not is_created and child_count_before(block, index) == 1
        return (await self._load(site, self._revision, folder if is_emptied else None))[0]

    def _undo(self, lock: Rewind[Change], block: Block, index: int) -> bool:
        """Undo the change at `index` in `lock`, and return whether it mattered."""
        path, is_created = block.paths[index], block.kinds[index] == CREATED
        if is_created and not lock.has(path):
            return False
        node = block.after(index) if is_created else block.before(index)
        token = czxid_of(node)
        if not is_created and lock.only_waited(token):
            return False
        contender = lock.site.contender(path, token, owner_of(node))
        if contender is None:
            return False
        change = Change(self._revision, block.time_ms(index), block.author(index))
        if is_created:
            lock.undo_creation(contender, change)
        else:
            lock.undo_deletion(contender, owner_of(node), change)
            self._deleted[path] = Child.of(node, block.acl(index))
        self._changed[lock] = None
        return True

    async def _settle(self) -> None:
        """Add the holds that the revision has ended, now that all of it is undone."""
        for lock in self._changed:
            for hold in lock.settle():
                if self._takes_more:
                    self._add(lock, hold, self._deleted[hold.contender.path])
                await self._past.spend(UNDO_WORK)
        self._changed.clear()
        self._deleted.clear()

    def _add(self, lock: Rewind[Change], hold: Hold[Change], znode: Child) -> None:
        if len(self._found) >= MAX_HOLDS or self._size_bytes >= MAX_BYTES:
            self.has_omitted = True
            return
        lock.follow(hold)
        self._found.append(Found(hold, znode))
        self._size_bytes += len(hold.contender.path)
        queued_ms = parsed_stat(znode.node).ctime
        if (
            hold.end
            and hold.end.time_ms - queued_ms <= MAX_LATE_MS
            and _may_be_withdrawal(hold.contender.path, hold.end)
        ):
            self._suspects[_request_of(hold.contender.path)] = hold, queued_ms - MAX_LATE_MS

    def _clear_suspects(self, block: Block, index: int) -> None:
        """Void the hold of a request of the HTTP API that came late: its server never told the client, and withdrew it.

        The server does that if another znode of the same acquire has been deleted, as this change may show.
        """
        time_ms = block.time_ms(index)
        while self._suspects and time_ms < self._suspects[first := next(iter(self._suspects))][1]:
            del self._suspects[first]
        if block.kinds[index] == DELETED and (request := _request_of(block.paths[index])) in self._suspects:
            hold, _ = self._suspects[request]
            if czxid_of(block.before(index)) < hold.contender.token:
                hold.is_void = True
                del self._suspects[request]


def _may_be_withdrawal(path: bytes, deletion: Change) -> bool:
    """Return whether a server named the contender, and the HTTP API deleted it for no session. A release has one."""
    name = path.rpartition(b"/")[2]
    author = decode_author(deletion.author) if without_leading_number(name) != name else None
    return author is not None and author.cause is Cause.API and not author.session_id


def _request_of(path: bytes) -> bytes:
    """Return what the paths of all tries of one acquire over the HTTP API have in common."""
    folder, _, name = path.rpartition(b"/")
    return folder + b"/" + without_leading_number(name).partition(b"-")[0]
