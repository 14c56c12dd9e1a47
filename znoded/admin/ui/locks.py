"""The data of the web page's Locks tab: a list of all locks and elections, or one lock's queue."""

from __future__ import annotations

import base64
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Any

from znoded.admin.listener.route import Answer, Call
from znoded.admin.routes.client_addresses import ClientAddresses
from znoded.admin.routes.past_locks import present_children
from znoded.admin.ui.tree import path_of
from znoded.admin.ui.views import filter_paths, tree_view
from znoded.api.items import session_id_of, text_of
from znoded.api.locks.locks import Locks
from znoded.api.reads import SLICE, Reads, ZnodeReader, first_paths
from znoded.common.lock_queue import DELAYED, HOLDS, Contender, LockQueue
from znoded.common.lock_reading import Reading, Site, shortened, site_at, site_of, witness_of
from znoded.net.http.errors import RouteError
from znoded.tree.sessions import as_long
from znoded.tree.visibility import Visibility
from znoded.tree.znode import czxid_of, data_of, owner_of, parsed_stat, pzxid_of

#: Limits of a response: locks, and contenders per queue.
LOCKS_SHOWN = 100
CONTENDERS_SHOWN = 200
#: A search for locks is cached for this multiple of its duration, which bounds its share of the reactor's time.
REUSE_FACTOR = 20


class LockViews:
    """The handlers of the Locks tab. They scan the sessions' ephemerals, so the size of the tree does not matter."""

    def __init__(self, reads: Reads, locks: Locks, addresses: ClientAddresses) -> None:
        self.reads = reads
        self._locks = locks
        self._addresses = addresses
        self._cached_paths: list[bytes] = []
        self._cached_until_s = 0.0

    @tree_view
    async def locks(self, call: Call) -> Answer:
        """List up to `LOCKS_SHOWN` locks whose paths contain `filter`, each with a holder or its first contender."""
        paths = await filter_paths(self.reads, await self._lock_paths(), call.text("filter"))
        tree, reader = self.reads.tree, ZnodeReader(self.reads, call.viewer.identities)

        def is_readable(path: bytes) -> bool:
            return path in tree.nodes and czxid_of(tree.nodes[path]) <= reader.revision and reader.may_read(path)

        readable = await self.reads.sorted_in_slices(paths, lambda part: list(filter(is_readable, part)))
        visible = await reader.findable(readable)
        rows, shown = [], first_paths(visible, LOCKS_SHOWN)
        for path in shown:
            await self.reads.pause()
            with suppress(RouteError):
                lock = await self._describe_lock(path, reader, 1)
                if lock["length"] and is_readable(path) and Visibility(tree, reader.identities).may_find(path):
                    rows.append(lock)
        await self._add_addresses(rows)
        return {"locks": rows, "more": len(visible) - len(shown)}

    @tree_view
    async def lock(self, call: Call) -> Answer:
        """Return the holders and waiters of the lock at `path`."""
        reader = ZnodeReader(self.reads, call.viewer.identities)
        described = await self._describe_lock(reader.current(path_of(call)).path, reader, CONTENDERS_SHOWN)
        await self._add_addresses([described])
        return described

    async def _add_addresses(self, locks: list[Any]) -> None:
        """Add the client's address to each contender whose session the viewer may see."""
        shown = [each for lock in locks for each in lock["queue"] if each.get("session")]
        ids = [as_long(int(each["session"], 16)) for each in shown]
        found = await self._addresses.find(filter(None, map(self.reads.tree.sessions.get, ids)))
        for contender, session_id in zip(shown, ids, strict=True):
            contender["address"] = found.addresses.get(session_id)

    async def _describe_lock(self, path: bytes, reader: ZnodeReader, count: int) -> Answer:
        """Describe a lock or semaphore. Raises RouteError if it is gone, or the caller may not list its contenders."""
        tree = self.reads.tree
        site = site_at(path, partial(present_children, tree))
        queues: list[LockQueue] = [await self._locks.queues.of(site.queue)]
        reader.current(path)  # the ACL may have changed meanwhile
        if site.leases is not None:
            for folder in filter(tree.nodes.__contains__, site.folders):
                reader.current(folder)
            queues.append(self._leases(site, tuple(tree.children.get(site.leases, ()))))
        lock = Reading(site, queues, lambda each: owner_of(tree.nodes[each]))
        paths = first_paths((contender.path for contender, _ in lock.states()), CONTENDERS_SHOWN)
        states, holders = list(islice(lock.states(), len(paths))), list(lock.holders())
        is_timed = holders and not site.semaphore and reader.may_read(holders[0].path)
        # The overview has one contender, which must be a holder if there is any.
        shown = [(holders[0], HOLDS)] if holders and count == 1 else states[:count]
        return {
            "path": text_of(site.path),
            "recipe": lock.recipe(paths),
            "length": lock.count + sum(state == DELAYED for _, state in states),
            "holders": len(holders),
            "waiting": lock.count - len(holders),
            "held_since_ms": self._locks.held_since_ms(holders[0]) if is_timed else None,
            "changed": [str(pzxid_of(tree.nodes[each])) for each in site.folders if each in tree.nodes],
            "queue": [self._contender(site, *each, reader) for each in shown],
        }

    def _leases(self, site: Site, paths: Sequence[bytes]) -> LockQueue:
        nodes = self.reads.tree.nodes
        leases = (site.contender(path, czxid_of(nodes[path]), owner_of(nodes[path])) for path in paths)
        return LockQueue(sorted(filter(None, leases)))

    def _contender(self, site: Site, contender: Contender, state: str, reader: ZnodeReader) -> Answer:
        tree = self.reads.tree
        shown: Answer = {"path": text_of(contender.path), "state": state}
        if not reader.may_read(contender.path):
            return shown
        node = tree.nodes[contender.path]
        stat = parsed_stat(node)
        return shown | {
            "token": str(contender.token),
            "value": base64.b64encode(shortened(site.identifier(contender.path, data_of(node)))).decode(),
            "session": session_id_of(stat.ephemeral_owner),
            "since_ms": stat.ctime,
        }

    async def _lock_paths(self) -> list[bytes]:
        reactor = self.reads.clock
        async with self.reads.turns.take("lock search"):
            began_s = reactor.seconds()
            if began_s >= self._cached_until_s:
                found: set[bytes] = set()
                ephemerals = self._ephemerals()
                while part := list(islice(ephemerals, SLICE)):
                    found.update(filter(None, map(self._lock_of, filter(None, part))))
                    await self.reads.pause()
                self._cached_paths = await self.reads.sorted_in_slices(tuple(found), list)
                self._cached_until_s = began_s + min(REUSE_FACTOR * (reactor.seconds() - began_s), 30.0)
        return self._cached_paths

    def _lock_of(self, ephemeral: bytes) -> bytes | None:
        witness = witness_of(ephemeral)
        site = site_of(ephemeral, present_children(self.reads.tree, witness) if witness else None)
        return site.path if site else None

    def _ephemerals(self) -> Iterator[bytes]:
        """Yield every ephemeral's path. A session without any yields b"", so that the caller can pause regularly."""
        tree = self.reads.tree
        yield from tuple(tree.kept)
        for session in tuple(tree.sessions.values()):
            yield from tuple(session.ephemerals or (b"",))
