"""GET /znode, /znode/children and /znode/history: a znode now or at a past revision, as ACLs allow the viewer."""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from http import HTTPStatus
from typing import Any

from twisted.internet.task import deferLater

from znoded.access.operator import OperatorAccess
from znoded.admin.json_routes import (
    Answer,
    JsonRoutes,
    RouteError,
    catch_up,
    catch_up_unless_declined,
    number_parameter,
    path_parameter,
    require_serving,
    viewer_of,
)
from znoded.admin.sessions import session_text
from znoded.jute.primitives import Reader
from znoded.server.front_end import FrontEnd
from znoded.tree.acl import Acls, Identities
from znoded.tree.history.block import Block, ChangeKind
from znoded.tree.history.history import Compacted, FutureRevision, PastNode
from znoded.tree.history.search import NEWEST
from znoded.tree.history.segment import OF_CHILDREN, Unreadable, first_revision
from znoded.tree.tree import Tree
from znoded.tree.znode import parsed_stat

PAGE_CHILDREN = 1_000
PAGE_CHILDREN_MOST = 20_000
PAGE_CHANGES = 100
PAGE_CHANGES_MOST = 1_000
#: A page of changes ends when its values are this long together.
PAGE_BYTES = 4 * 1024 * 1024
#: How much history is read for one list of past children.
SEARCH_BYTES = 1 << 30


class Znodes(JsonRoutes):
    """Reads the history one block per turn of the reactor, newest first: only the newest block changes meanwhile."""

    def __init__(self, member: FrontEnd, reactor: Any, access: OperatorAccess) -> None:
        handlers = {("GET", ""): self._znode, ("GET", "children"): self._children, ("GET", "history"): self._history}
        super().__init__(handlers, access)
        self._member = member
        self._reactor = reactor

    async def _readable(self, request: Any) -> tuple[PastNode, int, Identities]:
        """The znode that a request names, its revision, and the viewer, who may read it."""
        member, path = self._member, path_parameter(request)
        viewer = viewer_of(request, self._access, member.config)
        revision = number_parameter(request, "revision")
        require_serving(member)
        if revision is None or revision > member.zxid:
            await catch_up(member, self._reactor)
        revision = member.zxid if revision is None else revision
        _require_role(member.tree, path, viewer.identities)
        with _history_errors():
            found = member.tree.history.node_at(path, revision)
        if found is None:
            raise RouteError(HTTPStatus.NOT_FOUND, "no_node", f"no such znode at revision {revision}")
        if not viewer.may_read_version(member.tree, path, found.acl):
            raise RouteError(HTTPStatus.FORBIDDEN, "no_auth", "the znode's ACL does not let this identity read it")
        return found, revision, viewer.identities

    async def _znode(self, request: Any) -> Answer:
        found, revision, identities = await self._readable(request)
        acl = _acl(found.acl, self._member.tree.may_see_hashes(found.path, found.acl, identities))
        return {"path": found.path.decode(), "revision": revision, **_version(found.node), "acl": acl}

    async def _children(self, request: Any) -> Answer:
        limit = number_parameter(request, "limit", 1, PAGE_CHILDREN_MOST) or PAGE_CHILDREN
        (path, _, _), revision, _ = await self._readable(request)
        with _history_errors():
            children = await self._children_at(path, revision)
        prefix = path.rstrip(b"/") + b"/"
        following = sorted(filter((prefix + request.args.get(b"after", [b""])[0]).__lt__, children))
        names = [child[len(prefix) :].decode(errors="replace") for child in following[:limit]]
        more = len(following) > limit
        return {"path": path.decode(), "revision": revision, "count": len(children), "children": names, "more": more}

    async def _children_at(self, path: bytes, revision: int) -> dict[bytes, None]:
        """The present children, with the creations and deletions since `revision` undone."""
        tree = self._member.tree
        history = tree.history
        children = dict.fromkeys(tree.children.get(path, ()))
        live = tree.nodes.get(path)
        if live is not None and parsed_stat(live).pzxid <= revision:
            return children
        keys = history.blocks_about([path], revision, SEARCH_BYTES)
        if keys is None:
            message = "too much has changed since that revision; use a later one"
            raise RouteError(HTTPStatus.UNPROCESSABLE_ENTITY, "too_far_back", message)
        for key in reversed(keys):
            block = history.block(key)
            places = []
            place = block.of_children(path, block.first_after(revision))
            while place is not None:
                places.append(place)
                place = block.of_children(path, place + 1)
            for place in reversed(places):
                if block.kinds[place] == ChangeKind.CREATED:
                    children.pop(block.paths[place], None)
                elif block.kinds[place] == ChangeKind.DELETED:
                    children[block.paths[place]] = None
            await deferLater(self._reactor, 0)
            if revision < history.oldest:
                raise Compacted(history.oldest)
        return children

    async def _history(self, request: Any) -> Answer:
        member, path = self._member, path_parameter(request)
        viewer = viewer_of(request, self._access, member.config)
        may_read = partial(viewer.may_read_version, member.tree, path)
        limit = number_parameter(request, "limit", 1, PAGE_CHANGES_MOST) or PAGE_CHANGES
        before = number_parameter(request, "before", 1)
        await catch_up_unless_declined(request, member, self._reactor)
        _require_role(member.tree, path, viewer.identities)
        history, revision = member.tree.history, member.zxid
        oldest = max(history.oldest, member.tree.moves.oldest_revision(path))
        page = _Changes(path, may_read, before or revision + 1, limit)
        with _history_errors():
            touches = history.touches_of(path, oldest)
            for key in reversed(dict.fromkeys(touch.key for touch in touches if touch.how != OF_CHILDREN)):
                if key == NEWEST or first_revision(key) < page.before:
                    page.add(history.block(key), max(oldest, history.oldest))
                    if page.is_full:
                        break
                    await deferLater(self._reactor, 0)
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

    def __init__(self, path: bytes, may_read: Callable[[Acls | None], bool], before: int, limit: int) -> None:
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
            if not self._may_read(block.acl(place)):
                self.hidden += 1
                continue
            previous, current = block.before(place), block.after(place)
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


def _require_role(tree: Tree, path: bytes, identities: Identities) -> None:
    if not tree.roles_let_read(path, identities):
        raise RouteError(HTTPStatus.FORBIDDEN, "no_auth", "this identity has no role in the tenant for this path")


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


@contextmanager
def _history_errors() -> Iterator[None]:
    try:
        yield
    except Compacted as error:
        message = f"that revision is compacted: {error}"
        raise RouteError(HTTPStatus.GONE, "compacted", message, oldest_revision=error.oldest) from None
    except FutureRevision as error:
        message = f"that revision is in the future: {error}"
        raise RouteError(HTTPStatus.BAD_REQUEST, "future_revision", message, revision=error.current) from None
    except Unreadable:
        raise RouteError(HTTPStatus.SERVICE_UNAVAILABLE, "unavailable", "the history is busy; retry") from None
