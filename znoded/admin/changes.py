"""GET /znode/history and /znode/revision: what changed and when, as ACLs allow the viewer."""

from __future__ import annotations

from http import HTTPStatus

from znoded.admin.sessions import session_text
from znoded.admin.znodes import version_fields
from znoded.http.errors import RouteError
from znoded.http.reads import Reads, history_errors
from znoded.http.route import Answer, Call
from znoded.net.reactor.interface import wall_ms
from znoded.tree.history.authors import decode_author
from znoded.tree.history.block import CREATED, Block, ChangeKind
from znoded.tree.history.log import NEWEST
from znoded.tree.history.rights import PastRights, Version
from znoded.tree.history.segment import OF_CHILDREN, first_revision

PAGE_CHANGES = 100
PAGE_CHANGES_MOST = 1_000
#: One multi can change a znode tens of thousands of times. Beyond so many on a page, only its first change is added.
MAX_LISTED = 5_000
#: A page of changes ends when its values are this long together.
PAGE_BYTES = 4 * 1024 * 1024
#: A time that is so little ahead of this server's clock means the present: the caller's clock may differ.
CLOCK_SKEW_MS = 5_000


class Changes:
    """Reads the history one block per turn of the reactor, newest first: only the newest block changes meanwhile."""

    def __init__(self, reads: Reads, is_proxy: bool = False) -> None:
        self._reads = reads
        self._is_proxy = is_proxy
        self._tree = reads.tree

    async def revision(self, call: Call) -> Answer:
        """The revision at a time or an age, null if that is not known; and how far back the history reaches.

        `until_ms` is when the tree first changed after the revision `until`: now if it has not, null if it is unknown.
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
        times = {"time_ms": time_ms, "now_ms": now_ms, "oldest_time_ms": oldest_time_ms, "until_ms": until_ms}
        limit = {"history_limit_bytes": self._tree.options.history_bytes, "is_proxy": self._is_proxy}
        return {"revision": revision, "oldest_revision": history.oldest, **limit, **times}

    def _until_ms(self, revision: int | None, now_ms: int) -> int | None:
        if revision is None or not self._tree.history.oldest <= revision <= self._tree.zxid:
            return None
        return self._tree.history.next_change_ms(revision) or now_ms

    async def history(self, call: Call) -> Answer:
        """A page of changes, newest first."""
        path = call.znode_path()
        limit = call.number("limit", 1, PAGE_CHANGES_MOST) or PAGE_CHANGES
        before = call.number("before", 1)
        await self._reads.barrier(is_serializable=call.is_serializable)
        async with self._reads.large_page():
            return await self._page(call, path, before, limit)

    async def _page(self, call: Call, path: bytes, before: int | None, limit: int) -> Answer:
        tree, identities = self._tree, call.viewer.identities
        self._reads.require_role(path, identities)
        history, revision = tree.history, tree.zxid
        oldest = max(history.oldest, tree.moves.oldest_revision(path))
        before = min(before or revision + 1, revision + 1)
        with history_errors():
            rights = await self._reads.past_rights(identities, [(path, oldest)])
            page = _Page(path, rights, before, limit, call.is_operator)
            touches = history.log.touches_of(path, oldest)
            for key in reversed(dict.fromkeys(touch.key for touch in touches if touch.how != OF_CHILDREN)):
                if key == NEWEST or first_revision(key) < before:
                    page.add(history.log.block(key), max(oldest, history.oldest))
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
    """One page of a znode's changes, newest first. It ends between two revisions."""

    def __init__(self, path: bytes, rights: PastRights, before: int, limit: int, is_operator: bool) -> None:
        self._path = path
        self._rights = rights
        self._is_operator = is_operator
        self._limit = limit
        self._size_bytes = 0
        self._before = before
        #: The revision of the change that was taken last. Older blocks may have more of it.
        self.last_revision = before
        self.changes: list[Answer] = []
        self.hidden = self.omitted = 0
        self.is_full = False

    def add(self, block: Block, oldest: int) -> None:
        """Take the changes of the next older block."""
        places = []
        place = block.own(self._path, block.first_after(oldest))
        while place is not None and block.revisions[place] < self._before:
            places.append(place)
            place = block.own(self._path, place + 1)
        for place in reversed(places):
            has_enough = len(self.changes) + self.hidden >= self._limit or self._size_bytes >= PAGE_BYTES
            if has_enough and block.revisions[place] != self.last_revision:
                self.is_full = True
                return
            self.last_revision = block.revisions[place]
            if not may_see(self._rights, block, place):
                self.hidden += 1
                continue
            if len(self.changes) == MAX_LISTED:
                self.changes.pop()
                self.omitted += 1
            self._size_bytes += len(block.before(place)) + len(block.after(place))
            self.changes.append(change_fields(block, place, self._is_operator))


def version_of(block: Block, place: int) -> Version:
    """The older of the versions that a change shows."""
    revision = block.revisions[place]
    return block.paths[place], revision if block.kinds[place] == CREATED else revision - 1


def may_see(rights: PastRights, block: Block, place: int) -> bool:
    """Whether a znode may be read as it was before a change, and after it."""
    return rights.allow(*version_of(block, place), block.acl(place))


def change_fields(block: Block, place: int, is_operator: bool) -> Answer:
    """A change in JSON."""
    previous, current = block.before(place), block.after(place)
    return {
        "revision": block.revisions[place],
        "kind": ChangeKind(block.kinds[place]).name.lower(),
        "time_ms": block.time_ms(place),
        "previous": version_fields(previous) if previous else None,
        "current": version_fields(current) if current else None,
        "author": author_fields(block.author(place), is_operator),
    }


def author_fields(stored: bytes, is_operator: bool) -> Answer | None:
    """None if the author is unknown. Only operators learn more than the cause: nothing else tells who wrote a znode."""
    author = decode_author(stored)
    if author is None:
        return None
    fields: Answer = {"cause": author.cause.name.lower()}
    if is_operator:
        session = session_text(author.session_id) if author.session_id else None
        fields |= {"session": session, "logins": author.logins, "address": author.address}
    return fields
