"""Reads the tree for HTTP handlers. `Reads` has the read barrier, and `ZnodeReader` shows znodes to one caller."""

from __future__ import annotations

import sys
from bisect import bisect_left
from collections import OrderedDict
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from heapq import merge
from http import HTTPStatus
from itertools import accumulate, compress, islice
from operator import not_
from typing import Any, Protocol, TypeVar

from twisted.internet.defer import Deferred, TimeoutError
from twisted.internet.task import deferLater

from znoded.net.http.errors import RouteError, unavailable
from znoded.net.http.turns import Turns
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.scheduler import scheduled
from znoded.status.server_view import AvailabilityView
from znoded.tree.acl import Identities
from znoded.tree.history.history import Compacted, FutureRevision, PastNode, RangeSlice
from znoded.tree.history.rights import PastRights, Version
from znoded.tree.history.segment import Unreadable
from znoded.tree.tree import Tree
from znoded.tree.visibility import Steps, Visibility
from znoded.tree.znode import STAT_BYTES

T = TypeVar("T", bound=Any)

#: How long an admin route waits for the leader, and the delay between a read's retries while there is none.
LEADER_TIMEOUT_S = 5.0
RETRY_S = 0.05
#: Work per slice, between two yields to the reactor: paths sorted, merged or searched, and znodes listed.
SLICE = 2_000
SLICE_ZNODES = 200
#: A list of paths is truncated once their total size reaches this limit.
PATHS_BYTES = 4 * 1024 * 1024
#: The maximum number of large result pages built concurrently.
LARGE_PAGES = 4
#: The number of znodes whose sorted children are cached for the next page.
MAX_CACHED_PARENTS = 4
#: Separate scheduler queues, so that a new read does not wait for the slices of long reads.
READ_LANE, SLICE_LANE = "HTTP reads", "HTTP slices"
#: Sorts after every name: no UTF-8 text has this byte.
_LAST_NAME = b"/\xff"


class ReadIndex(Protocol):
    """Runs Raft read-index rounds, and calls back when this process is up to date with the leader."""

    def confirm(self, done: Callable[[bool], None], /) -> None:
        """Call `done(True)` once all earlier commits are applied locally, or `done(False)` if there is no leader."""


class Reads:
    """Reads the tree for one HTTP listener, without blocking the reactor for long. Its methods raise RouteError."""

    def __init__(self, tree: Tree, availability: AvailabilityView, gate: ReadIndex | None, clock: Reactor) -> None:
        self.tree = tree
        self.clock = clock
        self._availability = availability
        self._gate = gate
        self.turns = Turns(clock)
        #: An LRU cache that maps a parent to (revision at which it was listed, sorted children).
        self._sorted: OrderedDict[bytes, tuple[int, Sequence[bytes]]] = OrderedDict()

    # ---- waiting

    async def barrier(
        self, timeout_s: float = LEADER_TIMEOUT_S, is_serializable: bool = False, lane: str = READ_LANE
    ) -> None:
        """Wait until all earlier commits are applied locally, so that the caller's next read is linearizable.

        With `is_serializable`, do not wait. The caller resumes from the queue `lane` of the reactor's work scheduler.
        """
        deadline_s = self.clock.seconds() + timeout_s
        if not self._availability.serving:
            raise unavailable("the member is starting or stopping")
        if is_serializable:
            return
        if not self._availability.rejects_clients:
            while self.clock.seconds() < deadline_s:
                if self._gate is None or await self._is_confirmed(self._gate, deadline_s, lane):
                    return
                await self.pause(min(RETRY_S, max(deadline_s - self.clock.seconds(), 0)))
        raise unavailable("this member has no leader, or has not caught up")

    async def _is_confirmed(self, gate: ReadIndex, deadline_s: float, lane: str) -> bool:
        done: Deferred[bool] = Deferred()
        gate.confirm(lambda is_confirmed: None if done.called else done.callback(is_confirmed))
        done.addTimeout(max(deadline_s - self.clock.seconds(), 0), self.clock)
        try:
            return await scheduled(self.clock, done, lane) and self._availability.serving
        except TimeoutError:
            return False

    async def until(self, holds: Callable[[], bool]) -> bool:
        """Poll `holds()` for up to `LEADER_TIMEOUT_S`, and return whether it became true."""
        deadline_s = self.clock.seconds() + LEADER_TIMEOUT_S
        while not holds() and self.clock.seconds() < deadline_s:
            await self.pause(RETRY_S)
        return holds()

    async def pause(self, time_s: float = 0) -> None:
        """Yield to other work on the reactor, for at least `time_s`."""
        await scheduled(self.clock, deferLater(self.clock, time_s), SLICE_LANE)

    @asynccontextmanager
    async def large_page(self) -> AsyncIterator[None]:
        """Hold one of the few slots for building a multi-megabyte response. Await `barrier` first: it may be slow."""
        async with self.turns.take("pages", LARGE_PAGES):
            await self.pause()
            yield

    async def past_revision(self, revision: int, timeout_s: float = LEADER_TIMEOUT_S) -> None:
        """Wait until `revision` is applied locally. Raise RouteError if it is in the future or a restore skipped it."""
        await self.barrier(timeout_s, is_serializable=revision <= self.tree.zxid)
        with history_errors():
            if revision > self.tree.zxid:
                raise FutureRevision(self.tree.zxid)
            if (first_new := self.tree.jumps.skipped_to(revision)) is not None:
                raise Compacted(first_new)  # the state at that revision was lost in a restore

    async def finish(self, steps: Steps[T]) -> T:
        """Run all `steps` of a search in the history, with a pause after each, and return their result."""
        with history_errors():
            while True:
                try:
                    next(steps)
                except StopIteration as done:
                    result: T = done.value
                    return result
                await self.pause()

    # ---- sorting

    async def sorted_children(self, parent: bytes, revision: int) -> Sequence[bytes]:
        """Return the sorted, cached child paths of a znode with many children, as of `revision` or later."""

        def is_known() -> bool:
            return parent in self._sorted and self._sorted[parent][0] >= revision

        if not is_known():
            async with self.turns.take(("sort", parent)):  # readers of the same znode share one sort
                if not is_known():
                    since, paths = self.tree.zxid, tuple(self.tree.children.get(parent, ()))
                    self._sorted[parent] = since, await self.sorted_in_slices(paths, list)
        self._sorted.move_to_end(parent)
        if len(self._sorted) > MAX_CACHED_PARENTS:
            self._sorted.popitem(last=False)
        return self._sorted[parent][1]

    async def sorted_in_slices(self, paths: Sequence[bytes], entries: Callable[[Sequence[bytes]], list[T]]) -> list[T]:
        """Convert `paths` to items with `entries`, a batch at a time so that other work can run. Return them sorted."""
        runs: list[list[T]] = []
        for start in range(0, len(paths), SLICE):
            run = sorted(entries(paths[start : start + SLICE]))
            if runs and run and runs[-1][-1] <= run[0]:
                runs[-1] += run  # common, since children are mostly in sequence or creation order
            elif run:
                runs.append(run)
            await self.pause()
        if len(runs) == 1:
            return runs[0]
        merged: list[T] = []
        merging = merge(*runs)
        while part := list(islice(merging, SLICE)):
            merged += part
            await self.pause()
        return merged


class ZnodeReader:
    """Reads znodes with one caller's identities, at `revision` or else the present one. Methods raise RouteError.

    Every route that shows znodes uses this, so all follow the rules of `tree.visibility` and `tree.history.rights`.
    """

    def __init__(self, reads: Reads, identities: Identities, revision: int | None = None) -> None:
        self._reads = reads
        self._tree = reads.tree
        self.identities = identities
        self.revision = reads.tree.zxid if revision is None else revision

    # ---- the present tree

    def may_read(self, path: bytes) -> bool:
        """Return whether the present ACL and roles show the caller a znode's value, Stat and children's names."""
        return self._tree.may_read(path, self._tree.acls.get(path), self.identities)

    def require_role(self, path: bytes) -> None:
        """Raise no_auth unless the tenant roles allow reading `path`. Call this before any existence check."""
        if not self._tree.roles_let_read(path, self.identities):
            raise _no_auth("this identity has no role in the tenant for this path", path)

    def current(self, path: bytes) -> PastNode:
        """Return the znode at `path` as it is now. Raises no_node, or no_auth if the caller may not read it."""
        tree = self._tree
        self.require_role(path)
        if path not in tree.nodes:
            raise _no_node(path, tree.zxid)
        if not self.may_read(path):
            raise _no_auth("the znode's ACL does not let this identity read it", path)
        return tree.history.present(path, tree.nodes[path])

    # ---- the tree at the reader's revision

    async def znode(self, path: bytes) -> PastNode:
        """Return the znode at `path`. Raises no_node, or no_auth if the caller may not read it."""
        if self.revision == self._tree.zxid:
            return self.current(path)
        self.require_role(path)
        with history_errors():
            found = self._tree.history.node_at(path, self.revision)
        if found is None:
            raise _no_node(path, self.revision)
        if not all(await self.readable([found])):
            raise _no_auth("the znode's ACL does not let this identity read it, then or since", path)
        return found

    async def readable(self, nodes: Sequence[PastNode]) -> list[bool]:
        """Return for each of the `nodes` whether the caller may read it."""
        tree, revision = self._tree, self.revision
        if revision == tree.zxid:
            return [
                (each.acl is None and tree.tenants is None) or tree.may_read(each.path, each.acl, self.identities)
                for each in nodes
            ]
        rights = await self.past_rights([(each.path, revision) for each in nodes])
        with history_errors():
            tree.history.check(revision)
        return [rights.allow(each.path, revision, each.acl) for each in nodes]

    async def past_rights(self, versions: Iterable[Version]) -> PastRights:
        """Look up the caller's read permissions for past znode versions."""
        rights = PastRights(self._tree, self.identities)
        await self._reads.finish(rights.look_up(versions))
        return rights

    async def findable(self, paths: Iterable[bytes]) -> list[bytes]:
        """Return those of the existing `paths` that the caller could discover by listing children from the root."""
        visibility, remaining = Visibility(self._tree, self.identities), iter(paths)
        found: list[bytes] = []
        while part := list(islice(remaining, SLICE)):
            barriers = await self._reads.finish(visibility.barriers(part, [self.revision] * len(part)))
            found += compress(part, map(not_, barriers))
            await self._reads.pause()
        return found

    async def children(self, parent: bytes, after: bytes) -> AsyncIterator[list[PastNode]]:
        """Yield in batches the children of `parent` that sort after the path `after`. Call `znode(parent)` first."""
        start = len(parent.rstrip(b"/")) + 1
        wide: dict[bytes, Sequence[bytes]] = {}
        reached: bytes | None = max(after, parent)
        while reached is not None:
            nodes, reached, unsorted = self._slice(parent, reached, SLICE_ZNODES, wide)
            yield [child for child in nodes if child.path.find(b"/", start) < 0]
            if unsorted is not None:
                wide[unsorted] = await self._reads.sorted_children(parent, self.revision) if unsorted == parent else ()
            if reached is not None:
                if (slash := reached.find(b"/", start)) >= 0 and reached.startswith(parent):
                    reached = reached[:slash] + _LAST_NAME
                await self._reads.pause()

    async def subtree(
        self, top: bytes, after: bytes, count: int = sys.maxsize
    ) -> AsyncIterator[list[tuple[PastNode, bool]]]:
        """Yield in batches the visible znodes at and below `top` that sort after `after`, and whether each is readable.

        The walk skips what lies below a znode that the caller may not list. It reads ahead little once it has yielded
        `count` readable znodes.
        """
        reads, revision, visibility = self._reads, self.revision, Visibility(self._tree, self.identities, top)
        wide: dict[bytes, Sequence[bytes]] = {}
        reached: bytes | None = after
        while reached is not None:
            nodes, reached, unsorted = self._slice(top, reached, max(1, min(count, SLICE_ZNODES)), wide)
            barriers = await reads.finish(visibility.barriers([each.path for each in nodes], [revision] * len(nodes)))
            visible = list(compress(nodes, map(not_, barriers)))
            readable = await self.readable(visible)
            count -= sum(readable)
            yield list(zip(visible, readable, strict=True))
            if unsorted is not None:
                [is_hidden] = await reads.finish(visibility.barriers([unsorted.rstrip(b"/") + _LAST_NAME], [revision]))
                wide[unsorted] = () if is_hidden else await reads.sorted_children(unsorted, revision)
            if reached is not None:
                if barriers and barriers[-1]:
                    reached = max(reached, barriers[-1].rstrip(b"/") + _LAST_NAME)
                await reads.pause()

    def _slice(self, top: bytes, after: bytes, limit: int, wide: dict[bytes, Sequence[bytes]]) -> RangeSlice:
        with history_errors():
            return self._tree.history.range_slice(top, self.revision, after, limit, wide)


def first_paths(paths: Iterable[bytes], limit: int) -> list[bytes]:
    """Return the first `limit` paths, stopping early once their total size reaches `PATHS_BYTES`."""
    first = list(islice(paths, limit))
    return first[: bisect_left(list(accumulate(map(len, first))), PATHS_BYTES) + 1]


def has_same_value(node: bytes, other: bytes) -> bool:
    """Whether two znodes have equal values. Neither is copied."""
    return node is other or (len(node) == len(other) and other.startswith(memoryview(node)[4:-STAT_BYTES], 4))


@contextmanager
def history_errors() -> Iterator[None]:
    """Convert errors from reading the history into a RouteError, with the original error as its `__cause__`."""
    try:
        yield
    except Compacted as error:
        message = f"that revision is compacted: {error}"
        raise RouteError(HTTPStatus.GONE, "compacted", message, oldest_revision=error.oldest) from error
    except FutureRevision as error:
        message = f"that revision is in the future: {error}"
        raise RouteError(HTTPStatus.BAD_REQUEST, "future_revision", message, revision=error.current) from error
    except Unreadable as error:
        raise unavailable("the history is busy; retry") from error


def _no_node(path: bytes, revision: int) -> RouteError:
    message = f"no such znode at revision {revision}"
    return RouteError(HTTPStatus.NOT_FOUND, "no_node", message, key=path.decode(errors="replace"))


def _no_auth(message: str, path: bytes) -> RouteError:
    return RouteError(HTTPStatus.FORBIDDEN, "no_auth", message, key=path.decode(errors="replace"))
