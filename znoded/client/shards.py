"""Divides a set of shards among workers. `znoded.library_core.shard_set` describes the keys and the assignment."""

from __future__ import annotations

import socket
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Generic

from znoded.client.candidate import Candidate
from znoded.client.errors import ApiError, Unavailable
from znoded.client.follower import Follower, Round
from znoded.client.io import Signal
from znoded.client.locks import Held
from znoded.client.registration import Registration
from znoded.client.runner import Options, Run, Runner, until_cancelled
from znoded.client.subtree import pages
from znoded.client.txn import Acl
from znoded.library_core.leading import SETTLE_S, check_task
from znoded.library_core.shard_set import MAX_WRITES, S, ShardSet, new_worker_id

if TYPE_CHECKING:
    from znoded.client.client import Client


class Shards(Runner, Generic[S]):
    """A worker that runs a task for each of its part of a set of shards. `Client.shards` makes one.

    Each shard is run as by a FencedLeader. Its task is also cancelled when the shard moves.
    """

    def __init__(
        self,
        client: Client,
        shards: ShardSet[S],
        task: Callable[[S, Held], Awaitable[object]],
        options: Options,
        register: Callable[..., Registration],
    ) -> None:
        check_task(task, "shard", "held")
        super().__init__(client, shards.path, options)
        self._set: ShardSet[S] = shards
        self._task: Callable[[S, Held], Awaitable[object]] = task
        self._register = register
        self._worker: _Worker[S] | None = None

    @property
    def leases(self) -> dict[S, Held]:
        """The lock of each shard whose task is running."""
        return self._worker.leases if self._worker else {}

    @property
    def error(self) -> Exception | None:
        """Why the latest step with the cluster has failed, or why the worker may not be listed; else None."""
        return super().error or (self._worker.registration.error if self._worker else None)

    def _prepare(self, run: Run) -> Callable[[], Awaitable[None]]:
        registration = self._register(self._set.workers_path, socket.gethostname(), id=new_worker_id())
        stored = _StoredSet(self._client, self._set, self._options.acl)
        self._worker = _Worker(self._client, run, self._set, stored, registration, self._task)
        return self._worker.work


class _Worker(Generic[S]):
    """Follows the set and the list of workers, and starts or stops a Candidate for each shard that moves."""

    def __init__(
        self,
        client: Client,
        run: Run,
        shards: ShardSet[S],
        stored: _StoredSet,
        registration: Registration,
        task: Callable[[S, Held], Awaitable[object]],
    ) -> None:
        self.registration: Registration = registration
        self._client: Client = client
        self._run: Run = run
        self._set: ShardSet[S] = shards
        self._stored: _StoredSet = stored
        self._task: Callable[[S, Held], Awaitable[object]] = task
        watch = partial(client.watch, timeout_s=0)
        self._set_follower = Follower(run.io, partial(watch, key=shards.path), self._join, run.failed)
        self._list_follower = Follower(run.io, partial(watch, prefix=shards.workers_path), self._assign, run.failed)
        self._owned: dict[S, Candidate] = {}
        #: The shard of each candidate whose loop runs, also after that shard has moved.
        self._running: dict[Candidate, S] = {}
        #: The end of each shard's latest loop.
        self._latest: dict[S, Signal] = {}

    @property
    def leases(self) -> dict[S, Held]:
        return {shard: each.lease for each, shard in self._running.items() if each.lease}

    async def work(self) -> None:
        self._set_follower.start()
        await until_cancelled(self._run.stopping.wait())
        self._run.stop()
        await self._run.io.sleep(0)  # a follower may have stopped the run, and cannot cancel itself
        self._set_follower.close()
        self._list_follower.close()
        self._take([])
        await self.registration.close()

    async def _join(self, _current: Round) -> None:
        revision = await self._stored.check()
        await self.registration.start()
        self._set_follower.succeeded(revision)
        if self._list_follower.is_closed and not self._run.is_stopping:
            self._list_follower.start()

    async def _assign(self, _current: Round) -> None:
        await self._run.io.sleep(SETTLE_S)
        listed: list[str] = []
        try:
            async for page in pages(self._client, self._set.workers_path, None, keys_only=True):
                listed += (child.name for child in page.children)
            revision = page.revision
        except ApiError as error:
            if error.code != "no_such_key":
                raise
            revision = error.details["revision"]
        self._list_follower.succeeded(revision)
        if not self._run.is_stopping:
            self._take(self._set.share_of(self.registration.instance.id, listed))
            self._run.succeeded()

    def _take(self, share: list[S]) -> None:
        """Give up the other shards, and queue for the new ones."""
        kept = set(share)
        for shard in [each for each in self._owned if each not in kept]:
            self._owned.pop(shard).stop()
        for shard in share:
            if shard not in self._owned:
                path, task = self._set.lock_path(shard), partial(self._task, shard)
                self._owned[shard] = candidate = Candidate(self._run, path, task, self._stored.check_unchanged)
                previous, self._latest[shard] = self._latest.get(shard), self._run.io.signal()
                self._running[candidate] = shard
                self._run.io.spawn(self._serve(candidate, previous, self._latest[shard]))

    async def _serve(self, candidate: Candidate, previous: Signal | None, ended: Signal) -> None:
        if previous is not None:  # the shard has come back, and its earlier task may have outlived its lock
            await previous.wait()
        await candidate.loop()
        del self._running[candidate]
        ended.set()


class _StoredSet:
    """Compares a worker's set of shards with the one at its path, and stores it if there is none."""

    def __init__(self, client: Client, shards: ShardSet[Any], acl: Acl | None) -> None:
        self._client = client
        self._set = shards
        self._acl = acl
        #: The revision and the time of the path's last change, when it last had this set.
        self._checked: tuple[int, int] | None = None

    async def check(self) -> int:
        """Read the set, and return its revision. Raises ShardsMismatch."""
        client, path = self._client, self._set.path
        for _ in range(MAX_WRITES):
            item = await client.get(path)
            if item and not self._set.needs_write(item.value):
                self._checked = item.mod_revision, item.mod_time_ms
                return item.mod_revision
            txn = client.txn().when_mod_revision(path, "=", item.mod_revision if item else 0)
            await txn.put(path, self._set.data, parents=True, acl=None if item else self._acl).commit()
        raise Unavailable(f"another client keeps changing {path}")

    async def check_unchanged(self) -> None:
        """Check the set for a new lock. A waiter may have been cut off while the path got another set."""
        page = await self._client.range(self._set.path, limit=1, keys_only=True)
        if self._checked not in [(each.mod_revision, each.mod_time_ms) for each in page.items]:
            await self.check()
