"""Reads znodes at one revision, through the admin listener."""

from __future__ import annotations

import base64
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Any, TypeVar
from urllib.parse import quote, urlencode

import click
from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.security import ACL, Id

from znoded.admin.responses.endpoint import Endpoint
from znoded.admin.responses.znodes import (
    CHILDREN,
    HISTORY,
    SUBTREE,
    ZNODE,
    AclEntry,
    PackedZnodes,
    StatFields,
    ZnodeFields,
)
from znoded.cli.connection.admin_access import when_available
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.admin_errors import unsupported_listener
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import shell_word, time_text
from znoded.cli.subtree.paths import is_within, tree_order
from znoded.cli.subtree.tree_reader import PAGE_CHILDREN, TreeReader, Znode
from znoded.jute.primitives import INT
from znoded.jute.stat import STAT, Stat, make_stat

T = TypeVar("T")

#: The admin listener closes the connection at about this length of a request line.
MAX_QUERY_CHARACTERS = 16_000
#: How long an error message waits for the history. A firewall may drop all traffic to the admin listeners.
HINT_TIMEOUT_S = 1.0
ADMIN_REFUSALS = {"no_node": NoNodeError, "no_auth": NoAuthError}


class PastTree(TreeReader):
    """Reads the tree at a past revision through the admin listener. With revision None, it reads the latest state."""

    def __init__(
        self, connection: Connection, admin: AdminClient, revision: int | None, *, own_hash: bool = False
    ) -> None:
        """Read the tree at `revision` (None: newest). `own_hash` unmasks this client's own password hash in ACLs."""
        self.connection = connection
        self._admin = admin
        self._options = {} if revision is None else {"revision": revision}
        self._options |= {"own_hash": 1} if own_hash else {}
        #: The root of the prefetched subtree, and its cached page: znodes by path, and child names by parent.
        self._prefetch_root: str | None = None
        self._page: dict[str, Znode] = {}
        self._names: dict[str, list[str]] | None = None

    def read_ahead(self, root: str) -> None:
        """Enable prefetching: reading a znode within `root` also fetches the next znodes in depth-first order."""
        self._prefetch_root = root

    def read(self, paths: Iterable[str], *, full: bool = False) -> Iterator[Znode]:
        for path in paths:
            if path in self._page:
                yield self._page[path]
                continue
            try:
                znode = znode_of(path, self._fetch(ZNODE, path))
            except NoAuthError:
                yield Znode(path, None)
            except NoNodeError:
                continue
            else:
                if self._prefetch_root is not None and is_within(path, self._prefetch_root):
                    self._fetch_page(self._prefetch_root, znode)
                yield znode

    def descendants(self, top: Znode, advance: Callable[[int], None]) -> list[Znode] | None:
        """Read all below `top` from pages alone, which lists no children. None if the server cannot give a page."""
        found, has_more = [top], bool(top.stat and top.stat.num_children)
        while has_more:
            if (more := self._fetch_page(top.path, found[-1])) is None:
                return None
            found[-1:], has_more = self._page.values(), more
            advance(len(self._page) - 1)
        return sorted(found[1:], key=lambda znode: tree_order(znode.path))

    def _fetch_page(self, root: str, first: Znode) -> bool | None:
        """Cache the znodes after `first`. Return whether more follow, or None if there is no such page."""
        self._page, self._names = {first.path: first}, None
        after = self.connection.server_path(first.path)
        if len(quote(after)) > MAX_QUERY_CHARACTERS // 2:  # the query has two paths
            return None
        page = self._fetch(SUBTREE, root, after=after, packed=1)
        if "packed" not in page:
            raise unsupported_listener(self.connection.admin.url)
        self._page |= _unpack(page["packed"], self.connection.chroot)
        return bool(page["more"])

    def children(self, path: str) -> list[str]:
        if self._names is None:
            self._names = defaultdict(list)
            for each in islice(self._page, 1, None):
                parent, _, name = each.rpartition("/")
                self._names[parent or "/"].append(name)
        stat, paged = self._page[path].stat if path in self._page else None, self._names.get(path, [])
        if stat is not None and stat.num_children == len(paged):
            return list(paged)
        names: list[str] = []
        while True:
            page = self._fetch(CHILDREN, path, limit=PAGE_CHILDREN, after=names[-1] if names else "")
            names += page["children"]
            if not page["more"]:
                return names

    def _fetch(self, endpoint: Endpoint[T], path: str, **parameters: object) -> T:
        query = urlencode({"path": self.connection.server_path(path), **self._options, **parameters})
        try:
            request = partial(self._admin.json, endpoint.with_query(query), timeout_s=self.connection.timeout_s)
            return when_available(self.connection, request)
        except AdminError as error:
            if not error.status and len(query) > MAX_QUERY_CHARACTERS:
                size = f"{len(path)} characters and {path.count('/')} levels"
                raise AdminError(f"a path of {size} is beyond the limit of the admin listener") from error
            if error.code in ADMIN_REFUSALS:
                raise ADMIN_REFUSALS[error.code] from error
            raise


def _unpack(packed: PackedZnodes, chroot: str) -> dict[str, Znode]:
    znodes, acls, kinds = {}, list(map(_acl_of, packed["acls"])), packed["kinds"]
    nodes, at = base64.b64decode(packed["nodes_base64"]), 0
    for full_path, index in zip(packed["paths"], packed["acl_indexes"], strict=True):
        path = full_path.removeprefix(chroot)
        if index is None:
            znodes[path] = Znode(path, None)
            continue
        (size,) = INT.unpack_from(nodes, at)
        stat_at = at + INT.size + max(size, 0)
        value = None if size < 0 else nodes[at + INT.size : stat_at]
        znodes[path] = Znode(
            path, make_stat(STAT.unpack_from(nodes, stat_at)), value, acls[index], kinds.get(full_path)
        )
        at = stat_at + STAT.size
    return znodes


def znode_of(path: str, fields: ZnodeFields) -> Znode:
    """Build a Znode from the admin listener's JSON, with its ACL and its container or TTL kind if those are given."""
    stat = _stat_of(fields["stat"])
    value = None if fields["value_base64"] is None else base64.b64decode(fields["value_base64"])
    return Znode(
        path, stat, value, _acl_of(fields.get("acl", ())), 0 if fields.get("container") else fields.get("ttl_ms")
    )


def _acl_of(entries: Iterable[AclEntry]) -> list[Any]:
    return [ACL(entry["perms"], Id(entry["scheme"], entry["id"])) for entry in entries]


def _stat_of(fields: StatFields) -> Stat:
    return Stat(
        czxid=fields["czxid"],
        mzxid=fields["mzxid"],
        ctime=fields["ctime"],
        mtime=fields["mtime"],
        version=fields["version"],
        cversion=fields["cversion"],
        aversion=fields["aversion"],
        ephemeral_owner=int(fields["ephemeral_owner"] or "0", 16),
        data_length=fields["data_length"],
        num_children=fields["num_children"],
        pzxid=fields["pzxid"],
    )


def deletion_hint(connection: Connection, path: str) -> str:
    """Return a suffix that says when a missing znode was deleted, or "" if the history does not show that."""
    with suppress(click.ClickException):
        route = HISTORY.with_query(urlencode({"path": connection.server_path(path), "limit": 1}))
        for change in connection.admin.json(route, timeout_s=HINT_TIMEOUT_S)["changes"][:1]:
            if change["kind"] == "deleted":
                when = f"{time_text(change['time_ms'])}, revision {change['revision']}"
                return f"; it was deleted at {when}: see `znoded history {shell_word(path)}`"
    return ""
