"""Reads the tree for HTTP handlers: the read barrier, current and past znodes, and child lists in batches."""

from __future__ import annotations

from bisect import bisect_left
from collections import OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from heapq import merge
from http import HTTPStatus
from itertools import accumulate, islice
from typing import Any, Protocol, TypeVar

from twisted.internet.defer import Deferred, TimeoutError
from twisted.internet.task import deferLater

from znoded.access.viewer import Viewer
from znoded.http.errors import RouteError, unavailable
from znoded.http.turns import Turns
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.scheduler import scheduled
from znoded.status.server_view import AvailabilityView
from znoded.tree.acl import Identities
from znoded.tree.history.history import Compacted, FutureRevision, PastNode
from znoded.tree.history.rights import PastRights, Version
from znoded.tree.history.segment import Unreadable
from znoded.tree.tree import Tree
from znoded.tree.znode import STAT_BYTES

T = TypeVar("T", bound=Any)

#: How long an admin route waits for the leader, and the delay between a read's retries while there is none.
LEADER_TIMEOUT_S = 5.0
RETRY_S = 0.05
#: Work per slice, between two yields to the reactor: paths sorted, merged or searched, and znodes listed.
SLICE = 2_000
SLICE_ZNODES = 100
#: The number of path components whose ACLs are checked per slice.
SLICE_LEVELS = 5_000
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

    # ---- one znode

    def require_role(self, path: bytes, identities: Identities) -> None:
        """Raise no_auth unless the tenant roles allow reading `path`. Call this before any existence check."""
        if not self.tree.roles_let_read(path, identities):
            raise _no_auth("this identity has no role in the tenant for this path", path)

    def znode(self, path: bytes, identities: Identities) -> PastNode:
        """Return the current znode at `path`. Raises no_node, or no_auth if the identities may not read it."""
        tree = self.tree
        self.require_role(path, identities)
        if path not in tree.nodes:
            raise _no_node(path, tree.zxid)
        found = tree.history.present(path, tree.nodes[path])
        if not tree.may_read(path, found.acl, identities):
            raise _no_auth("the znode's ACL does not let this identity read it", path)
        return found

    async def znode_at(self, path: bytes, identities: Identities, revision: int) -> PastNode:
        """Return the znode as of `revision`. Raises no_node, or no_auth if the identities may not read it."""
        if revision == self.tree.zxid:
            return self.znode(path, identities)
        self.require_role(path, identities)
        with history_errors():
            found = self.tree.history.node_at(path, revision)
        if found is None:
            raise _no_node(path, revision)
        if not await self.readable([found], identities, revision):
            raise _no_auth("the znode's ACL does not let this identity read it, then or since", path)
        return found

    # ---- permissions

    async def readable(self, nodes: Sequence[PastNode], identities: Identities, revision: int) -> set[bytes]:
        """Return the paths of the `nodes`, taken at `revision`, that the identities may read."""
        with history_errors():
            rights = await self.past_rights(identities, [(each.path, revision) for each in nodes])
            self.tree.history.check(revision)
        return {each.path for each in nodes if rights.allow(each.path, revision, each.acl)}

    async def past_rights(self, identities: Identities, versions: Iterable[Version]) -> PastRights:
        """Look up the identities' read permissions for past znode versions. Raises like `PastRights.look_up`."""
        rights = PastRights(self.tree, identities)
        for _ in rights.look_up(versions):
            await self.pause()
        return rights

    async def findable(self, viewer: Viewer, paths: Iterable[bytes]) -> list[bytes]:
        """Return the `paths` that the viewer could discover by listing children from the root down."""
        found, levels = [], 0
        for path in paths:
            if viewer.may_find(self.tree, path):
                found.append(path)
            if (levels := levels + path.count(b"/")) >= SLICE_LEVELS:
                levels = 0
                await self.pause()
        return found

    # ---- children

    async def children(
        self, parent: bytes, revision: int, after: bytes, consume: Callable[[list[PastNode]], Awaitable[bool]]
    ) -> bool:
        """Pass the children of `parent` at `revision` to `consume` in batches, starting after the path `after`.

        Return True if `consume` stopped the listing by returning False. This is a range read that skips each child's
        descendants. The caller must have checked READ on the parent.
        """
        start = len(parent.rstrip(b"/")) + 1
        wide: dict[bytes, Sequence[bytes]] = {}
        reached: bytes | None = max(after, parent)
        while reached is not None:
            with history_errors():
                nodes, reached, unsorted = self.tree.history.range_slice(parent, revision, reached, SLICE_ZNODES, wide)
            if not await consume([child for child in nodes if child.path.find(b"/", start) < 0]):
                return True
            if unsorted is not None:
                wide[unsorted] = await self.sorted_children(parent, revision) if unsorted == parent else ()
            if reached is not None:
                if (slash := reached.find(b"/", start)) >= 0 and reached.startswith(parent):
                    reached = reached[:slash] + _LAST_NAME
                await self.pause()
        return False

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
