"""Reads znodes through the client port, and explains why one is missing."""

from __future__ import annotations

import posixpath
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import lru_cache
from typing import Any, NamedTuple, Protocol, TypeAlias

import click
from kazoo.exceptions import EXCEPTIONS, BadVersionError, NoAuthError, NoNodeError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.serialization import read_acl

from znoded.cli.connection.bursts import Reply
from znoded.cli.connection.kazoo_errors import CONNECTION_LOST, ERRORS, RequestFailed, errors_for, failure
from znoded.cli.connection.repeats import ReadWindow, read_replies, repeated_result
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import session_text, warn
from znoded.cli.subtree.paths import child_path
from znoded.cli.suggestions import similar_name
from znoded.common.kazoo_types import KazooLike
from znoded.jute.ops import KIND_REQUEST, NO_KIND, Op
from znoded.jute.primitives import INT, NULL, Reader, encode_ustring
from znoded.jute.stat import STAT, Stat, make_stat

PAGE_CHILDREN = 10_000
#: The maximum number of mistyped path components that a "did you mean" hint corrects.
MAX_TYPOS = 10

EXISTS, GET_DATA, GET_ACL, GET_CHILDREN2 = map(int, (Op.EXISTS, Op.GET_DATA, Op.GET_ACL, Op.GET_CHILDREN2))
#: The placeholder Stat of a znode that does not exist yet.
EMPTY_STAT = Stat(*[0] * len(Stat._fields))
_NO_WATCH = b"\0"
_NO_ACL: Sequence[Any] = ()
_STAT_AT = -STAT.size


class Znode(NamedTuple):
    """A znode as the CLI reads it. `stat` is None if reading is denied; `value` and `acl` are set only on request.

    `kind` is 0 for a container, the TTL in ms for a TTL znode, else None. It is read with the ACL, and
    ZooKeeper and 0.10 do not reveal it.
    """

    path: str
    stat: Stat | None
    value: bytes | None = None
    acl: Sequence[Any] = ()
    kind: int | None = None

    @property
    def name(self) -> str:
        return self.path.rpartition("/")[2]


#: The sorted names of a znode's children, or the error with which the server refused them.
Listing: TypeAlias = list[str] | NoNodeError | NoAuthError


class TreeReader(Protocol):
    """Read access to a live, past or backed-up tree. Its methods raise ClickException, or Kazoo's connection errors."""

    connection: Connection

    @property
    def batch_size(self) -> int:
        """How many znodes a walk should ask for at once."""
        return 1

    def read(self, paths: Iterable[str], *, full: bool = False) -> Iterator[Znode]:
        """Yield the znodes at `paths` in order, skipping missing ones. `full` also reads values and ACLs."""

    def children(self, path: str) -> list[str]:
        """Return the sorted names of a znode's children. Raises NoNodeError, NoAuthError or ClickException."""

    def read_ahead(self, root: str) -> None:
        """Announce that the whole subtree at `root` will be read in depth-first order."""
        return

    def listings(self, paths: Sequence[str]) -> Iterator[Listing]:
        """Yield the children of each of `paths`."""
        for path in paths:
            try:
                yield self.children(path)
            except (NoNodeError, NoAuthError) as error:
                yield error


class LiveTree(TreeReader):
    """Reads the current tree through a Kazoo client. A walk is not a snapshot: it sees concurrent changes."""

    def __init__(self, connection: Connection, client: KazooLike) -> None:
        self.connection = connection
        self.client = client
        self._window = ReadWindow()
        #: Whether the server has shown that it tells the kinds of znodes.
        self.tells_kinds = False

    @property
    def batch_size(self) -> int:
        return self._window.size

    def read(self, paths: Iterable[str], *, full: bool = False) -> Iterator[Znode]:
        return self.read_with(paths, lambda _: (GET_DATA, GET_ACL) if full else (EXISTS,))

    def read_acls(self, paths: Iterable[str]) -> Iterator[Znode]:
        """Yield the znodes at `paths` with their ACLs but without values, skipping missing ones."""
        return self.read_with(paths, lambda _: (GET_ACL,))

    def read_with(self, paths: Iterable[str], ops_of: Callable[[str], Sequence[int]]) -> Iterator[Znode]:
        """Yield the znodes at `paths`, skipping missing ones. Each has what its ops reply, and the first Stat."""
        reads = [(path, ops_of(path)) for path in paths]
        replies, path = self._replies(reads), ""
        try:
            for path, ops in reads:
                value, acl, kind, stat, first_error = None, _NO_ACL, None, None, 0
                for op in ops:
                    error, record = next(replies)
                    if error or first_error:
                        first_error = first_error or error
                        continue
                    stat = stat or stat_in(record)
                    if op == GET_DATA and not record.startswith(NULL):
                        value = record[4:_STAT_AT]
                    elif op == GET_ACL:
                        acl, kind, self.tells_kinds = _decode_acl(record[:_STAT_AT])
                        self._note_reply(op, record)
                if not first_error:
                    yield Znode(path, stat, value, acl, kind)
                elif isinstance(_refusal(first_error), NoAuthError):
                    yield Znode(path, None)
        except (*CONNECTION_LOST, KazooTimeoutError):
            raise  # this concerns no one znode, so the command names its own path
        except ERRORS as failed:
            raise failure(path, failed) from failed

    def children(self, path: str) -> list[str]:
        error, record = next(self._replies([(path, (GET_CHILDREN2,))]))
        if isinstance(names := self._listing(error, record), Exception):
            raise names
        return names

    def listings(self, paths: Sequence[str]) -> Iterator[Listing]:
        replies = self._replies((path, (GET_CHILDREN2,)) for path in paths)
        for path in paths:
            with errors_for(path):
                listing = self._listing(*next(replies))
            yield listing

    def _listing(self, error: int, record: bytes) -> Listing:
        self._note_reply(GET_CHILDREN2, record)
        return _refusal(error) if error else sorted(map(bytes.decode, Reader(record).strings() or ()))

    def _note_reply(self, op: int, record: bytes) -> None:
        """Show a subclass an ACL or a listing, which is empty if refused. Its Stat may be newer than the znode's."""

    def _replies(self, reads: Iterable[tuple[str, Sequence[int]]]) -> Iterator[Reply]:
        server_path, after_acl_path = self.connection.server_path, KIND_REQUEST if self.connection.is_znoded else b""
        requests = (
            (op, encode_ustring(server_path(path).encode()) + (after_acl_path if op == GET_ACL else _NO_WATCH))
            for path, ops in reads
            for op in ops
        )
        return read_replies(self.connection, self.client, requests, self._window)

    def explain_move(self, failed: RequestFailed) -> RequestFailed:
        """Return a clearer error if a tenant move caused the failure, or else `failed`."""
        from znoded.cli.connection.move_notices import explain_move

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


def stat_in(record: bytes) -> Stat:
    """Return the Stat at the end of a reply."""
    return make_stat(STAT.unpack_from(record, _STAT_AT))


def _refusal(code: int) -> NoNodeError | NoAuthError:
    """Return the error of a read if it concerns only that znode. Raise any other."""
    if not isinstance(error := EXCEPTIONS[code](), NoNodeError | NoAuthError):
        raise error
    return error


@lru_cache(256)
def _decode_acl(encoded: bytes) -> tuple[Sequence[Any], int | None, bool]:
    """Decode a getACL reply without its Stat: the ACL as Kazoo does, the znode's kind, and whether the kind is told.

    The znodes of a subtree share a few ACLs, and so share the lists.
    """
    entries, at = [], INT.size
    for _ in range(INT.unpack_from(encoded)[0]):
        entry, at = read_acl(encoded, at)
        entries.append(entry)
    is_told = at < len(encoded)
    kind = Reader(encoded, at).long() if is_told else NO_KIND
    return entries, None if kind == NO_KIND else kind, is_told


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


def missing_hint(tree: TreeReader, path: str) -> str:
    """Return a suffix for a "no such znode" message: when the znode was deleted, or else the `path_hint`."""
    if not tree.connection.is_znoded:
        return path_hint(tree, path)
    from znoded.cli.subtree.past_tree import deletion_hint  # only this failure needs the HTTP client

    return deletion_hint(tree.connection, path) or path_hint(tree, path)


@contextmanager
def typo_hints(tree: TreeReader, path: str) -> Iterator[None]:
    """Turn Kazoo errors into CLI errors about `path`, adding the `missing_hint` if the znode does not exist."""
    try:
        with errors_for(path):
            yield
    except RequestFailed as failed:
        if isinstance(failed.error, NoNodeError) and failed.path == path:
            raise RequestFailed(path, failed.error, f"no such znode{missing_hint(tree, path)}") from failed.error
        raise


def wrong_version(tree: TreeReader, path: str, given: int, field: str = "version") -> RequestFailed:
    """Return the error for a failed `--version`, with the present value of that `field` if the Stat can be read."""
    reason = f"the znode's {field} is not {given}"
    with suppress(click.ClickException, *ERRORS):
        reason = f"the znode's {field} is {getattr(read_one(tree, path)[1], field)}, and --version says {given}"
    return RequestFailed(path, BadVersionError(), reason)


def report_denied(tree: TreeReader, paths: Sequence[str]) -> int:
    """Warn that each of `paths` is denied, and return the exit status: 1 if there are any."""
    for denied in (failure(path, NoAuthError()) for path in paths):
        warn((tree.explain_move(denied) if isinstance(tree, LiveTree) else denied).message)
    return int(bool(paths))
