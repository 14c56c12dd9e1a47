"""GET /znode/history lists a znode's changes, subject to ACLs. GET /znode/revision maps a time to a revision."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from http import HTTPStatus

from znoded.admin.listener.route import Call
from znoded.admin.responses.znodes import AuthorFields, ChangeRow, HistoryPage, RevisionLookup
from znoded.admin.routes.sessions import session_text
from znoded.admin.routes.znodes import acl_fields, known_identities, version_fields
from znoded.api.reads import Reads, ZnodeReader, history_errors
from znoded.net.http.errors import RouteError
from znoded.net.reactor.interface import wall_ms
from znoded.tree.history.authors import Cause, decode_author
from znoded.tree.history.block import ACL_CHANGED, CREATED, NOBODY, Block, ChangeKind, kept_acl
from znoded.tree.history.endings import Ending, Reason
from znoded.tree.history.history import Compacted, PastNode
from znoded.tree.history.log import NEWEST
from znoded.tree.history.rights import PastRights, Version
from znoded.tree.history.segment import OF_CHILDREN, first_revision
from znoded.tree.tree import Tree
from znoded.tree.znode import aversion_of, czxid_of

PAGE_CHANGES = 100
MAX_PAGE_CHANGES = 1_000
#: The most changes on a page. One multi can change a znode tens of thousands of times; beyond this limit, only the
#: multi's earliest change is listed.
MAX_LISTED = 5_000
#: A page ends once its values and ACLs total this many bytes.
PAGE_BYTES = 4 * 1024 * 1024
#: The JSON overhead of one ACL entry.
ACL_ENTRY_BYTES = 40
#: A time at most this far ahead of this server's clock means "now", since the caller's clock may differ.
CLOCK_SKEW_MS = 5_000


class Changes:
    """The handlers of GET /znode/history and /znode/revision.

    They read one block of the history per reactor iteration. They begin with the newest block, because it is the only
    one that writes can change between iterations.
    """

    def __init__(self, reads: Reads, is_proxy: bool = False) -> None:
        self._reads = reads
        self._is_proxy = is_proxy
        self._tree = reads.tree

    async def revision(self, call: Call) -> RevisionLookup:
        """Return the revision that was current at `time_ms`, or `age_ms` ago, and how far back the history reaches.

        The revision is null if unknown. If the request has the parameter `until`, a revision, then `until_ms` in the
        response says until when that one was current: the present time if it still is, and null if unknown.
        """
        now_ms, history, revision = wall_ms(), self._tree.history, None
        time_ms, age_ms = call.number("time_ms"), call.number("age_ms") or 0
        time_ms = now_ms - age_ms if time_ms is None else time_ms
        await self._reads.barrier(is_serializable=call.is_serializable)
        with history_errors():
            oldest_time_ms = history.oldest_time_ms()
            until_ms = self._until_ms(call.number("until"), now_ms)
            if now_ms <= time_ms <= now_ms + CLOCK_SKEW_MS:
                revision = self._tree.zxid
            elif oldest_time_ms <= time_ms < now_ms:
                revision = history.revision_at(time_ms)
        for gap in self._tree.jumps.gaps:
            if revision is not None and 0 <= gap.last_kept < revision < gap.first_new:
                message = f"a restore or recovery lost that time; the last revision before it is {gap.last_kept}"
                raise RouteError(HTTPStatus.GONE, "compacted", message)
        return {
            "revision": revision,
            "oldest_revision": history.oldest,
            "history_limit_bytes": self._tree.options.history_bytes,
            "is_proxy": self._is_proxy,
            "time_ms": time_ms,
            "now_ms": now_ms,
            "oldest_time_ms": oldest_time_ms,
            "until_ms": until_ms,
        }

    def _until_ms(self, revision: int | None, now_ms: int) -> int | None:
        if revision is None or not self._tree.history.oldest <= revision <= self._tree.zxid:
            return None
        return self._tree.history.next_change_ms(revision) or now_ms

    async def history(self, call: Call) -> HistoryPage:
        """Return one page of a znode's changes after the revision `after`, newest first."""
        path = call.znode_path()
        limit = call.number("limit", 1, MAX_PAGE_CHANGES) or PAGE_CHANGES
        before = call.number("before", 1)
        await self._reads.barrier(is_serializable=call.is_serializable)
        async with self._reads.large_page():
            return await self._page(call, path, before, limit)

    async def _page(self, call: Call, path: bytes, before: int | None, limit: int) -> HistoryPage:
        tree, reader = self._tree, ZnodeReader(self._reads, call.viewer.identities)
        reader.require_role(path)
        history, revision = tree.history, tree.zxid
        oldest = max(history.oldest, tree.moves.oldest_revision(path))
        after = max(oldest, call.number("after") or 0)
        before = min(before or revision + 1, revision + 1)
        with history_errors():
            rights = await reader.past_rights([(path, oldest)])
            page = _Page(path, rights, before, limit, partial(change_fields, tree, call))
            touches = history.log.touches_of(path, after)
            for key in reversed(dict.fromkeys(touch.key for touch in touches if touch.how != OF_CHILDREN)):
                if key == NEWEST or first_revision(key) < before:
                    page.add(history.log.block(key), max(after, history.oldest))
                    if page.is_full:
                        break
                    await self._reads.pause()
        return {
            "path": path.decode(),
            "revision": revision,
            "oldest_revision": max(oldest, history.oldest),
            "changes": page.changes,
            "hidden": page.hidden,
            "omitted": page.omitted,
            "next_before": page.last_revision if page.is_full else None,
        }


class _Page:
    """Collects one page of a znode's changes, newest first. A revision is never split across pages."""

    def __init__(
        self, path: bytes, rights: PastRights, before: int, limit: int, fields: Callable[[Block, int], ChangeRow]
    ) -> None:
        self._path = path
        self._rights = rights
        self._fields = fields
        self._limit = limit
        self._size_bytes = 0
        self._before = before
        #: The revision of the change added last. Older blocks may hold more changes of that revision.
        self.last_revision = before
        self.changes: list[ChangeRow] = []
        self.hidden = self.omitted = 0
        self.is_full = False

    def add(self, block: Block, oldest: int) -> None:
        """Add the znode's changes in `block` after revision `oldest`, until the page is full. Pass newest first."""
        indexes = []
        index = block.find_change(self._path, block.first_after(oldest))
        while index is not None and block.revisions[index] < self._before:
            indexes.append(index)
            index = block.find_change(self._path, index + 1)
        for index in reversed(indexes):
            has_enough = len(self.changes) + self.hidden >= self._limit or self._size_bytes >= PAGE_BYTES
            if has_enough and block.revisions[index] != self.last_revision:
                self.is_full = True
                return
            self.last_revision = block.revisions[index]
            if not may_see(self._rights, block, index):
                self.hidden += 1
                continue
            if len(self.changes) == MAX_LISTED:
                self.changes.pop()
                self.omitted += 1
            self.changes.append(self._fields(block, index))
            self._size_bytes += len(block.before(index)) + len(block.after(index)) + acl_bytes(self.changes[-1])


def version_of(block: Block, index: int) -> Version:
    """Return (path, revision) of the znode version that the change at `index` replaced or, for a create, made."""
    revision = block.revisions[index]
    return block.paths[index], revision if block.kinds[index] == CREATED else revision - 1


def may_see(rights: PastRights, block: Block, index: int) -> bool:
    """Return whether `rights` allow reading the znode of a history block's change at `index`, before and after it."""
    return rights.allow(*version_of(block, index), block.acl(index))


def change_fields(tree: Tree, call: Call, block: Block, index: int) -> ChangeRow:
    """Return the change at `index` in a block of the tree's history as JSON. Only operators see who made it."""
    previous, current = block.before(index), block.after(index)
    row: ChangeRow = {
        "revision": block.revisions[index],
        "kind": ChangeKind(block.kinds[index]).name.lower(),
        "time_ms": block.time_ms(index),
        "previous": version_fields(previous) if previous else None,
        "current": version_fields(current) if current else None,
        "author": author_fields(block.author(index), call.is_operator),
    }
    if block.kinds[index] == ACL_CHANGED:
        identities = call.viewer.identities
        for fields, state in zip((row["previous"], row["current"]), _acl_states(tree, block, index), strict=False):
            # An ACL is part of the znode's state, so one that denied the caller READ stays hidden, as at /znode.
            if fields and kept_acl(state.acl) != NOBODY and tree.may_read(state.path, state.acl, identities):
                fields["acl"] = acl_fields(tree, state, identities, known_identities(call))
    return row


def _acl_states(tree: Tree, block: Block, index: int) -> Iterator[PastNode]:
    """Yield the znode before the change of its ACL at `index` and, if the history still has it, after the change.

    A change stores only the old ACL. The new one is the old ACL of the znode's next change, or the present one.
    """
    path, node = block.paths[index], block.after(index)
    yield PastNode(path, block.before(index), block.acl(index))
    live = tree.nodes.get(path)
    if live and (czxid_of(live), aversion_of(live)) == (czxid_of(node), aversion_of(node)):  # this reads no block
        yield tree.history.present(path, node)
    elif (following := block.find_change(path, index + 1)) is not None:
        yield PastNode(path, node, block.acl(following))
    else:
        with suppress(Compacted):
            if state := tree.history.node_at(path, block.revisions[index]):
                yield state


def acl_bytes(row: ChangeRow) -> int:
    """Return about how many bytes the ACLs of a change take as JSON."""
    states = filter(None, (row["previous"], row["current"]))
    return sum(len(entry["id"]) + ACL_ENTRY_BYTES for state in states for entry in state.get("acl", ()))


def author_fields(stored: bytes, is_operator: bool) -> AuthorFields | None:
    """Decode a change's author to JSON, or return None if the author is unknown.

    Only operators get the session, logins and address, since no other route reveals who wrote a znode.
    """
    author = decode_author(stored)
    if author is None:
        return None
    fields: AuthorFields = {"cause": author.cause.name.lower()}
    if author.cause in (Cause.CLOSE, Cause.EXPIRY):
        ending = author.ending or Ending(Reason.CLOSED if author.cause is Cause.CLOSE else Reason.UNKNOWN)
        fields |= {"reason": ending.reason.name.lower(), "reason_text": ending.reason.text}
        if is_operator and ending.ended_by:
            fields["ended_by"] = ending.ended_by
    if is_operator:
        session = session_text(author.session_id) if author.session_id else None
        fields |= {"session": session, "logins": author.logins, "address": author.address}
    return fields
