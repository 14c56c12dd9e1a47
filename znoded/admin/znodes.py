"""GET /znode, /znode/children and /znode/history: a znode now or at a past revision, as ACLs allow the viewer."""

from __future__ import annotations

import base64
from collections.abc import Callable
from functools import partial

from znoded.admin.sessions import session_text
from znoded.http.reads import Reads, history_errors, may_read_version
from znoded.http.route import Answer, Call
from znoded.jute.primitives import Reader
from znoded.tree.acl import Acls
from znoded.tree.history.block import Block, ChangeKind
from znoded.tree.history.history import PastNode
from znoded.tree.history.search import NEWEST
from znoded.tree.history.segment import OF_CHILDREN, first_revision
from znoded.tree.znode import parsed_stat

PAGE_CHILDREN = 1_000
PAGE_CHILDREN_MOST = 20_000
PAGE_CHANGES = 100
PAGE_CHANGES_MOST = 1_000
#: A page of changes ends when its values are this long together.
PAGE_BYTES = 4 * 1024 * 1024


class Znodes:
    """Reads the history one block per turn of the reactor, newest first: only the newest block changes meanwhile."""

    def __init__(self, reads: Reads) -> None:
        self._reads = reads
        self._tree = reads.tree

    async def _readable(self, call: Call) -> tuple[PastNode, int]:
        """The znode that a request names, and its revision."""
        path, revision = call.znode_path(), call.number("revision")
        await (self._reads.barrier() if revision is None else self._reads.past_revision(revision))
        revision = self._tree.zxid if revision is None else revision
        return self._reads.znode(path, call.viewer.identities, revision), revision

    async def znode(self, call: Call) -> Answer:
        """Value, Stat and ACL."""
        found, revision = await self._readable(call)
        acl = _acl(found.acl, self._tree.may_see_hashes(found.path, found.acl, call.viewer.identities))
        return {"path": found.path.decode(), "revision": revision, **_version(found.node), "acl": acl}

    async def children(self, call: Call) -> Answer:
        """A page of sorted names."""
        limit = call.number("limit", 1, PAGE_CHILDREN_MOST) or PAGE_CHILDREN
        (path, node, _), revision = await self._readable(call)
        prefix, count = path.rstrip(b"/") + b"/", parsed_stat(node).num_children
        page, more = await self._reads.children(path, revision, prefix + call.text("after"), limit)
        names = [child.path[len(prefix) :].decode(errors="replace") for child in page]
        return {"path": path.decode(), "revision": revision, "count": count, "children": names, "more": more}

    async def history(self, call: Call) -> Answer:
        """A page of changes, newest first."""
        tree, path, identities = self._tree, call.znode_path(), call.viewer.identities
        limit = call.number("limit", 1, PAGE_CHANGES_MOST) or PAGE_CHANGES
        before = call.number("before", 1)
        await self._reads.barrier(is_serializable=call.is_serializable)
        self._reads.require_role(path, identities)
        history, revision = tree.history, tree.zxid
        oldest = max(history.oldest, tree.moves.oldest_revision(path))
        page = _Changes(path, partial(may_read_version, tree, identities=identities), before or revision + 1, limit)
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


class _Changes:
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
                    "previous": _version(previous) if previous else None,
                    "current": _version(current) if current else None,
                }
            )


def _version(node: bytes) -> Answer:
    data, stat = Reader(node).buffer(), parsed_stat(node)._asdict()
    stat["ephemeral_owner"] = session_text(stat["ephemeral_owner"]) if stat["ephemeral_owner"] else None
    return {"value_base64": None if data is None else base64.b64encode(data).decode(), "stat": stat}


def _acl(acl: Acls | None, is_admin: bool) -> list[Answer]:
    """As getACL answers: only a viewer with ADMIN sees the hashes of digest identities."""
    if acl is None:
        return [{"scheme": "world", "id": "anyone", "perms": 31}]
    entries = []
    for perms, scheme, acl_id in acl:
        name = (acl_id or b"").decode(errors="replace")
        if scheme == b"digest" and not is_admin:
            name = name.partition(":")[0] + ":x"
        entries.append({"scheme": (scheme or b"").decode(errors="replace"), "id": name, "perms": perms})
    return entries
