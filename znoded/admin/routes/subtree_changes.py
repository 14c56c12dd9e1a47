"""GET /znode/changes: the changes of a subtree, newest first, with a mass deletion folded into one entry.

A mass deletion is a run of deletions by one author, unbroken by a long pause or by a create of that author. Others may
write meanwhile. When a page fills up in the middle of a mass deletion, the handler reads on to count the rest of it.
The page's cursor then tells the next page to skip those deletions.
"""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from functools import partial
from operator import itemgetter

from znoded.admin.listener.route import Call
from znoded.admin.responses.znodes import AuthorFields, ChangeRow, SubtreeChangePage
from znoded.admin.routes.changes import (
    MAX_PAGE_CHANGES,
    PAGE_BYTES,
    PAGE_CHANGES,
    acl_bytes,
    author_fields,
    change_fields,
    may_see,
    version_of,
)
from znoded.admin.routes.znodes import known_identities, znode_fields
from znoded.api.reads import Reads, ZnodeReader, history_errors
from znoded.net.http.errors import bad_request
from znoded.tree.history.block import CREATED, DELETED, Block
from znoded.tree.history.history import PastNode
from znoded.tree.paths import parent_of
from znoded.tree.visibility import Visibility
from znoded.tree.znode import czxid_of, parsed_stat

#: Fewer deletions than this are listed one by one.
MIN_FOLDED = 5
#: A longer pause ends a mass deletion. This is long enough to span a failover.
MAX_PAUSE_MS = 10_000
#: The most mass deletions that a full page completes. The rest continue as new entries on the next page.
MAX_COMPLETED = 64
#: The changes that are examined in one reactor iteration.
SLICE_CHANGES = 500

#: A cursor: a revision, how many of its changes were listed, and the first revision of each listed mass deletion.
_CURSOR = re.compile(rb"\d{1,19}(?:,\d{1,19}){1,%d}" % (MAX_COMPLETED + 1))


class SubtreeChanges:
    """The handler of GET /znode/changes."""

    def __init__(self, reads: Reads) -> None:
        self._reads = reads

    async def page(self, call: Call) -> SubtreeChangePage:
        """Return one page of a subtree's changes. The parameter `cursor` is the previous page's `next`.

        `fold=false` lists a mass deletion znode by znode. `deleted_after=REV` lists only later persistent deletions,
        and `after=REV` only later changes.
        """
        reads, path = self._reads, call.znode_path()
        limit = call.number("limit", 1, MAX_PAGE_CHANGES) or PAGE_CHANGES
        if (cursor := call.text("cursor")) and not _CURSOR.fullmatch(cursor):
            raise bad_request("cursor must be the `next` of an earlier answer", field="cursor")
        await reads.barrier(is_serializable=call.is_serializable)
        async with reads.large_page():
            return await self._page(call, path, cursor, limit)

    async def _page(self, call: Call, path: bytes, cursor: bytes, limit: int) -> SubtreeChangePage:
        reads, tree = self._reads, self._reads.tree
        reader = ZnodeReader(reads, call.viewer.identities)
        reader.require_role(path)
        history, revision = tree.history, tree.zxid
        start, taken, *listed = map(int, cursor.split(b",")) if cursor else (revision, 0)
        deleted_after, has_hidden = call.number("deleted_after"), False
        after = max(deleted_after or 0, call.number("after") or 0)
        folds, fields = call.text("fold") != b"false", partial(self._fields, call)
        with history_errors():
            shown = {history.log.author_at(first): first for first in listed}
            page = _Page(
                min(start, revision),
                taken,
                shown,
                limit=limit,
                folds=folds,
                is_operator=call.is_operator,
                fields=fields,
            )
            for block in history.log.newest_first(path, min(start, revision) + 1):
                if block is not None:
                    if block.revisions[-1] <= after:
                        break
                    indexes = page.indexes(block, max(history.oldest, after))
                    async for index, is_shown in verdicts(reads, reader, path, block, indexes):
                        is_selected = deleted_after is None or _deletes_persistent(block, index)
                        has_hidden |= is_selected and not is_shown
                        if is_selected and is_shown:
                            page.add(block, index)
                if page.is_done:
                    break
                await reads.pause()
        return {
            "path": path.decode(),
            "revision": revision,
            "oldest_revision": max(history.oldest, tree.moves.oldest_revision(path)),
            "changes": page.entries(),
            "has_hidden": has_hidden,
            "next": page.cursor(),
        }

    def _fields(self, call: Call, block: Block, index: int) -> ChangeRow:
        """Return a change as JSON. For a `deleted_after` query, add the deleted znode's ACL and container/TTL."""
        fields, path = change_fields(self._reads.tree, call, block, index), block.paths[index]
        if call.text("deleted_after"):
            deleted = PastNode(path, block.before(index), block.acl(index), block.lifetime(index))
            fields["previous"] = znode_fields(self._reads.tree, deleted, call.viewer.identities, known_identities(call))
        return {**fields, "path": path.decode(), "count": 1}


async def verdicts(
    reads: Reads, reader: ZnodeReader, top: bytes, block: Block, indexes: range
) -> AsyncIterator[tuple[int, bool]]:
    """Yield (index, whether the caller may find and read it) for the changes at `indexes` in the subtree `top`."""
    below = top.rstrip(b"/") + b"/"
    for start in range(0, len(indexes), SLICE_CHANGES):
        if start:
            await reads.pause()
        inside = [at for at in indexes[start : start + SLICE_CHANGES] if (block.paths[at] + b"/").startswith(below)]
        paths, revisions = [block.paths[at] for at in inside], [block.revisions[at] for at in inside]
        visibility = Visibility(reads.tree, reader.identities, top)
        barriers = await reads.finish(visibility.change_barriers(paths, revisions))
        rights = await reader.past_rights(version_of(block, index) for index in inside)
        for index, barrier in zip(inside, barriers, strict=True):
            yield index, not barrier and may_see(rights, block, index)


def _deletes_persistent(block: Block, index: int) -> bool:
    return block.kinds[index] == DELETED and not parsed_stat(block.before(index)).ephemeral_owner


@dataclass(slots=True)
class _Deletions:
    """A run of deletions by one author. A long run is shown as one entry, a short one as the entries in `listed`."""

    number: int
    author: AuthorFields | None
    path: bytes
    last_revision: int
    first_revision: int = 0
    first_time_ms: int = 0
    count: int = 0
    last_czxid: int = 0
    #: Whether `path` itself was deleted, and is not only the common ancestor of the deleted znodes.
    includes_path: bool = False
    listed: list[tuple[int, ChangeRow]] = field(default_factory=list)

    def add(self, block: Block, index: int) -> None:
        path = block.paths[index]
        while self.path not in (path, b"/") and not path.startswith(self.path + b"/"):
            self.path, self.includes_path = parent_of(self.path), False
        self.includes_path |= path == self.path
        self.first_revision, self.first_time_ms = block.revisions[index], block.time_ms(index)
        self.last_czxid = max(self.last_czxid, czxid_of(block.before(index)))
        self.count += 1

    def began_after(self, block: Block, index: int) -> bool:
        """Return whether an older change by the same client, at `index` of `block`, lies outside this mass deletion.

        It does if it is a create or is over `MAX_PAUSE_MS` older, unless it is in the earliest deletion's transaction.
        """
        is_apart = block.kinds[index] == CREATED or self.first_time_ms - block.time_ms(index) > MAX_PAUSE_MS
        return is_apart and block.revisions[index] != self.first_revision

    def entry(self) -> ChangeRow:
        """Return this mass deletion as one JSON entry, with the revision of its oldest deletion.

        `all_existed` says whether every deleted znode was created before that revision.
        """
        return {
            "revision": self.first_revision,
            "kind": "deleted",
            "time_ms": self.first_time_ms,
            "previous": None,
            "current": None,
            "author": self.author,
            "path": self.path.decode(),
            "includes_path": self.includes_path,
            "count": self.count,
            "last_revision": self.last_revision,
            "all_existed": self.last_czxid < self.first_revision,
        }


class _Page:
    """Collects one page of a subtree's changes, newest first, starting at revision `start`.

    It skips what earlier pages listed: `taken` changes of revision `start`, and the mass deletions in `shown`, which
    maps the client that made one to its oldest revision. With `folds`, each mass deletion becomes one entry.
    """

    def __init__(
        self,
        start: int,
        taken: int,
        shown: dict[bytes | None, int],
        *,
        limit: int,
        folds: bool,
        is_operator: bool,
        fields: Callable[[Block, int], ChangeRow],
    ) -> None:
        self._start = self._revision = start
        self._to_skip = self._taken = taken
        self._shown = shown
        self._limit = limit
        self._folds = folds
        self._fields = fields
        self._is_operator = is_operator
        self._entries: list[tuple[int, ChangeRow]] = []
        self._all_deletions: list[_Deletions] = []
        #: By author, the run of deletions that an older deletion may still extend.
        self._open: dict[bytes, _Deletions] = {}
        self._completed: list[_Deletions] = []
        self._count = self._size_bytes = 0
        self._is_full = False

    @property
    def is_done(self) -> bool:
        return self._is_full and not self._open

    def indexes(self, block: Block, oldest: int) -> range:
        """Return the indexes of the changes in `block` after revision `oldest` that the page may need, newest first."""
        end = block.first_after(self._start)
        if self._is_full and end:
            latest_ms = block.time_ms(end - 1) + MAX_PAUSE_MS
            self._open = {author: each for author, each in self._open.items() if each.first_time_ms <= latest_ms}
            if not self._open or (DELETED not in block.kinds and CREATED not in block.kinds):
                return range(0)
        return range(end - 1, block.first_after(oldest) - 1, -1)

    def add(self, block: Block, index: int) -> None:
        revision, kind, author = block.revisions[index], block.kinds[index], block.author(index)
        if self._to_skip and revision == self._start:
            self._to_skip -= 1
            return
        was_shown = kind == DELETED and revision >= self._shown.get(author, revision + 1)
        if not (self._is_full or was_shown) and (self._count >= self._limit or self._size_bytes >= PAGE_BYTES):
            self._mark_full()
        if not self._is_full:
            self._revision, self._taken = revision, self._taken + 1 if revision == self._revision else 1
        if was_shown:
            return
        deletions = self._open.get(author)
        if deletions is not None and deletions.began_after(block, index):
            del self._open[author]
            deletions = None
        if not self._is_full:
            deletions = self._list(block, index, deletions)
        if kind == DELETED and deletions is not None:
            deletions.add(block, index)

    def _list(self, block: Block, index: int, deletions: _Deletions | None) -> _Deletions | None:
        entries = self._entries
        if block.kinds[index] == DELETED and self._folds:
            if deletions is None:
                author = author_fields(block.author(index), self._is_operator)
                deletions = _Deletions(self._count, author, block.paths[index], block.revisions[index])
                self._open[block.author(index)] = deletions
                self._all_deletions.append(deletions)
            if deletions.count >= MIN_FOLDED:
                return deletions
            entries = deletions.listed
        row = self._fields(block, index)
        entries.append((self._count, row))
        self._count += 1
        self._size_bytes += (
            len(block.paths[index]) + len(block.before(index)) + len(block.after(index)) + acl_bytes(row)
        )
        return deletions

    def _mark_full(self) -> None:
        """Stop adding entries. Up to `MAX_COMPLETED` mass deletions on this page are still counted to their start."""
        self._is_full = True
        self._shown = {author: first for author, first in self._shown.items() if first <= self._revision}
        largest = sorted(
            self._open.items(), key=lambda each: (each[1].first_revision != self._revision, -each[1].count)
        )
        self._open = dict(largest[: MAX_COMPLETED - len(self._shown)])
        self._completed = list(self._open.values())

    def entries(self) -> list[ChangeRow]:
        entries = list(self._entries)
        for each in self._all_deletions:
            entries += [(each.number, each.entry())] if each.count >= MIN_FOLDED else each.listed
        return [entry for _, entry in sorted(entries, key=itemgetter(0))]

    def cursor(self) -> str | None:
        """Return the cursor of the next page, or None if this page is the last."""
        firsts = [each.first_revision for each in self._completed if each.count >= MIN_FOLDED]
        return (
            ",".join(map(str, [self._revision, self._taken, *self._shown.values(), *firsts])) if self._is_full else None
        )
