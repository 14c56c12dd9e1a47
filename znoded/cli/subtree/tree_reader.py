"""Reading znodes and walking subtrees: live through Kazoo, or at a past revision through the admin listener."""

from __future__ import annotations

import base64
import posixpath
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial, wraps
from typing import Any, NamedTuple, Protocol, TypeVar
from urllib.parse import quote, urlencode

import click
from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.security import ACL, Id

from znoded.admin.responses.endpoint import Endpoint
from znoded.admin.responses.znodes import CHILDREN, SUBTREE, ZNODE, StatFields, ZnodeFields
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.kazoo_errors import ERRORS, RequestFailed, errors_for, failure
from znoded.cli.connection.move_notices import explain_move
from znoded.cli.connection.options import connection_options
from znoded.cli.connection.repeats import repeated, repeated_result, when_available
from znoded.cli.connection.zk_client import Command, Connection
from znoded.cli.output import session_text, warn
from znoded.cli.subtree.moment import FORMS, Moment, MomentType, revision_at
from znoded.cli.subtree.paths import SYSTEM, child_path, is_within, parent_path, tree_order
from znoded.cli.suggestions import similar_name
from znoded.common.kazoo_types import KazooLike
from znoded.jute.stat import Stat

T = TypeVar("T")

PAGE_CHILDREN = 10_000
#: The maximum number of mistyped path components that a "did you mean" hint corrects.
MAX_TYPOS = 10
#: The admin listener closes the connection at about this length of a request line.
MAX_QUERY_CHARACTERS = 16_000
ADMIN_REFUSALS = {"no_node": NoNodeError, "no_auth": NoAuthError}


class Znode(NamedTuple):
    """A znode as the CLI reads it. `stat` is None if reading is denied; `value` and `acl` are set only on request.

    `kind` is 0 for a container, the TTL in ms for a TTL znode, else None. The client port does not reveal it.
    """

    path: str
    stat: Stat | None
    value: bytes | None = None
    acl: Sequence[Any] = ()
    kind: int | None = None

    @property
    def name(self) -> str:
        return self.path.rpartition("/")[2]


class TreeReader(Protocol):
    """Read access to a live, past or backed-up tree. Its methods raise ClickException."""

    connection: Connection

    def read(self, paths: Iterable[str], *, full: bool = False) -> Iterator[Znode]:
        """Yield the znodes at `paths` in order, skipping missing ones. `full` also reads values and ACLs."""

    def children(self, path: str) -> list[str]:
        """Return the sorted names of a znode's children. Raises NoNodeError, NoAuthError or ClickException."""


class LiveTree:
    """Reads the current tree through a Kazoo client. A walk is not a snapshot: it sees concurrent changes."""

    def __init__(self, connection: Connection, client: KazooLike) -> None:
        self.connection = connection
        self.client = client

    def read(self, paths: Iterable[str], *, full: bool = False) -> Iterator[Znode]:
        client, result = self.client, self.connection.result

        def send(path: str) -> list[Any]:
            return [client.get_async(path), client.get_acls_async(path)] if full else [client.exists_async(path)]

        for path, requests, _ in repeated(self.connection, client, paths, send):
            with errors_for(path):
                try:
                    if full:
                        (value, stat), (acl, acl_stat) = map(result, requests)
                        self._note_acl(acl_stat)
                        yield Znode(path, Stat(*stat), value, acl)
                    elif (stat := result(requests[0])) is not None:
                        yield Znode(path, Stat(*stat))
                except NoAuthError:
                    yield Znode(path, None)
                except NoNodeError:
                    continue

    def _note_acl(self, stat: Any) -> None:
        """Tell a subclass of the Stat that came with an ACL. That is read after the value, so it may be newer."""

    def read_acls(self, paths: Iterable[str]) -> Iterator[Znode]:
        """Yield the znodes at `paths` with their ACLs but without values, skipping missing ones."""
        client = self.client
        for path, (request,), _ in repeated(self.connection, client, paths, lambda at: [client.get_acls_async(at)]):
            with errors_for(path):
                try:
                    acl, stat = self.connection.result(request)
                    yield Znode(path, Stat(*stat), acl=acl)
                except NoAuthError:
                    yield Znode(path, None)
                except NoNodeError:
                    continue

    def children(self, path: str) -> list[str]:
        return sorted(self.result(lambda: self.client.get_children_async(path)))

    def explain_move(self, failed: RequestFailed) -> RequestFailed:
        """Return a clearer error if a tenant move caused the failure, or else `failed`."""
        return explain_move(self.client, failed, self.connection.chroot, self.connection.timeout_s)

    def result(self, send: Callable[[], Any]) -> Any:
        """Send a request that may be repeated after a lost connection, and return its result."""
        return repeated_result(self.connection, self.client, send)

    def sync(self) -> int:
        """Return a revision that includes every write committed before the call, even on a lagging server."""
        self.result(lambda: self.client.sync_async("/"))
        return int(self.client.last_zxid)

    @contextmanager
    def without_chroot(self) -> Iterator[LiveTree]:
        """Yield the tree as the server sees it. This one must not be used meanwhile."""
        chroot, self.client.chroot = self.client.chroot, ""
        try:
            yield LiveTree(self.connection.without_chroot(), self.client)
        finally:
            self.client.chroot = chroot


class PastTree:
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
        self._names: dict[str, list[str]] = {}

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
        self._page, self._names = {first.path: first}, {}
        if len(quote(self.connection.server_path(first.path))) > MAX_QUERY_CHARACTERS // 2:  # the query has two paths
            return None
        page = self._fetch(SUBTREE, root, after=self.connection.server_path(first.path))
        chroot = self.connection.chroot
        for fields in page["znodes"]:
            path = fields["path"].removeprefix(chroot)
            znode = self._page[path] = Znode(path, None) if "denied" in fields else znode_of(path, fields)
            self._names.setdefault(parent_path(path), []).append(znode.name)
        return bool(page["more"])

    def children(self, path: str) -> list[str]:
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


def znode_of(path: str, fields: ZnodeFields) -> Znode:
    """Build a Znode from the admin listener's JSON, with its ACL and its container or TTL kind if those are given."""
    stat = _stat_of(fields["stat"])
    value = None if fields["value_base64"] is None else base64.b64decode(fields["value_base64"])
    acl = [ACL(entry["perms"], Id(entry["scheme"], entry["id"])) for entry in fields.get("acl", ())]
    return Znode(path, stat, value, acl, 0 if fields.get("container") else fields.get("ttl_ms"))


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


def stat_fields(stat: Stat) -> dict[str, object]:
    """Convert a Stat to JSON fields. The session id is a string, since many parsers round 64-bit numbers."""
    return {**stat._asdict(), "ephemeral_owner": session_text(stat.ephemeral_owner)}


def read_one(tree: TreeReader, path: str, *, full: bool = False) -> tuple[Znode, Stat]:
    """Read a znode and return it with its Stat. Raises ClickException if it is missing or unreadable."""
    znode = next(tree.read([path], full=full), None)
    if znode is None or znode.stat is None:
        raise failure(path, NoNodeError() if znode is None else NoAuthError())
    return znode, znode.stat


def is_missing(tree: TreeReader, path: str) -> bool:
    """Return whether a znode does not exist. False if the read fails."""
    with suppress(click.ClickException, *ERRORS):
        return not list(tree.read([path]))
    return False


def missing_levels(tree: TreeReader, path: str) -> Iterator[str]:
    """Yield the levels of `path` that do not exist, parents first, by bisection. A missing chroot is "/"."""
    ends = sorted({1, len(path), *(index for index, each in enumerate(path) if index and each == "/")})
    first = bisect_left(ends, True, key=lambda end: not list(tree.read([path[:end]])))
    return (path[:end] for end in ends[first:])


def similar_path(tree: TreeReader, path: str) -> str | None:
    """Return the readable path that `path` is probably a typo for, or None. Read errors also give None."""
    with suppress(click.ClickException, *ERRORS):
        found = path
        for _ in range(MAX_TYPOS + 1):
            if (missing := next(missing_levels(tree, found), None)) is None:
                return read_one(tree, found)[0].path if found != path else None
            parent, name = posixpath.split(missing)
            is_narrow = read_one(tree, parent)[1].num_children <= PAGE_CHILDREN
            if not is_narrow or (similar := similar_name(name, tree.children(parent))) is None:
                return None
            found = child_path(parent, similar) + found.removeprefix(missing)
    return None


def path_hint(tree: TreeReader, path: str) -> str:
    """Return a suffix for a "no such znode" message that points out a likely typo or a missing chroot, or ""."""
    if tree.connection.chroot and is_missing(tree, "/"):
        return f"; the chroot {tree.connection.chroot} does not exist"
    return f"; did you mean {similar}?" if (similar := similar_path(tree, path)) else ""


@contextmanager
def typo_hints(tree: TreeReader, path: str) -> Iterator[None]:
    """Turn Kazoo errors into CLI errors about `path`, adding a "did you mean" hint if the znode does not exist."""
    try:
        with errors_for(path):
            yield
    except RequestFailed as failed:
        if isinstance(failed.error, NoNodeError) and failed.path == path:
            raise RequestFailed(path, failed.error, f"no such znode{path_hint(tree, path)}") from failed.error
        raise


class Walk:
    """Iterates over a subtree, parents first and siblings by name. `denied` collects the unreadable paths."""

    def __init__(
        self, tree: TreeReader, root: str, *, full: bool = False, depth: int | None = None, system: bool = True
    ) -> None:
        """Prepare a walk. `full` also reads values and ACLs; `system=False` skips /zookeeper."""
        self._tree = tree
        self._root = root
        self._full = full
        self._depth = depth
        self._left_out = None if system or tree.connection.chroot else SYSTEM
        self.denied: list[str] = []

    def __iter__(self) -> Iterator[tuple[Znode, list[str]]]:
        """Yield each znode with its children's names. At the depth limit, the list of names is empty.

        As with `os.walk`, the walk skips the names that the caller removes from the list.
        """
        if isinstance(self._tree, PastTree) and self._depth is None:
            self._tree.read_ahead(self._root)
        root = next(self._tree.read([self._root], full=self._full), None)
        if root is None:
            raise failure(self._root, NoNodeError())
        yield from self.starting_at([root])

    def starting_at(self, tops: Iterable[Znode]) -> Iterator[tuple[Znode, list[str]]]:
        """Walk the subtrees of these znodes, which have been read already."""
        levels = [iter(tops)]
        while levels:
            znode = next(levels[-1], None)
            if znode is None:
                levels.pop()
                continue
            names: list[str] = []
            if znode.stat and znode.stat.num_children and (self._depth is None or len(levels) <= self._depth):
                with errors_for(znode.path):
                    try:
                        names = self._tree.children(znode.path)
                    except NoNodeError:
                        continue
                    except NoAuthError:  # ZooKeeper before 3.8.4 gives anybody the Stat
                        znode = Znode(znode.path, None)
            if znode.stat is None:
                self.denied.append(znode.path)
            yield znode, names
            paths = [child_path(znode.path, name) for name in names]
            levels.append(self._tree.read([path for path in paths if path != self._left_out], full=self._full))


def report_denied(tree: TreeReader, paths: Sequence[str]) -> int:
    """Warn that each of `paths` is denied, and return the exit status: 1 if there are any."""
    for denied in (failure(path, NoAuthError()) for path in paths):
        warn((tree.explain_move(denied) if isinstance(tree, LiveTree) else denied).message)
    return int(bool(paths))


def reader_options(command: Command) -> Command:
    """Add the connection options and `--at` to a click command, and pass it a `TreeReader` as `tree`."""

    @click.option("--at", type=MomentType(), help=f"Read the past: {FORMS}.")
    @connection_options
    @wraps(command)
    def with_tree(connection: Connection, at: Moment | None, **others: Any) -> int | None:
        if at is not None:
            history = connection.admin
            with revision_at(history, at) as revision:
                past = PastTree(connection, history, revision)
                with typo_hints(past, others["path"]):
                    return command(tree=past, **others)
        with connection.open() as client, typo_hints(live := LiveTree(connection, client), others["path"]):
            return command(tree=live, **others)

    return with_tree
