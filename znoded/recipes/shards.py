"""Divides a set of shards among workers. `znoded.library_core.shard_set` describes the znodes and the assignment."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Any, Generic

from kazoo.exceptions import BadVersionError, ConnectionLoss, NodeExistsError, NoNodeError

from znoded.common.acl_rule import Use
from znoded.library_core.leading import SETTLE_S, identifier_or_default
from znoded.library_core.shard_set import MAX_WRITES, S, ShardSet, new_worker_id
from znoded.library_core.tenure import GRACE_S
from znoded.recipes.candidate import Candidate, check_thread_task
from znoded.recipes.clock import Event
from znoded.recipes.follower import Follower, naming_denial, require_chroot
from znoded.recipes.inheritance import Inheritance
from znoded.recipes.lease import Lease, OnStanding
from znoded.recipes.lock import FencedLock
from znoded.recipes.registration import Registration
from znoded.recipes.runner import Run, Runner


class Shards(Runner, Generic[S]):
    """A worker that runs `task(shard, lease, stop)` on a thread for each of its part of the `shards` at `path`.

    `shards` is a count, which gives the numbers from 0, or a list of names. All workers must name the same set.
    Each shard is run as by a FencedLeader, whose other arguments it takes. `stop` is also set when the shard moves.
    """

    def __init__(
        self,
        client: Any,
        path: str,
        shards: int | Iterable[S],
        task: Callable[[S, Lease, Any], object],
        identifier: str = "",
        *,
        grace_s: float = GRACE_S,
        on_standing: OnStanding | None = None,
        survive_outage: bool = False,
        timeout_s: float = 10.0,
    ) -> None:
        check_thread_task(task, "shard", "lease", "stop")
        self._set: ShardSet[S] = ShardSet(path, shards)
        super().__init__(client, self._set.path, identifier, timeout_s)
        self._task: Callable[[S, Lease, Any], object] = task
        self._new_lock = partial(FencedLock, grace_s=grace_s, on_standing=on_standing, survive_outage=survive_outage)
        self._worker: _Worker[S] | None = None

    @property
    def leases(self) -> dict[S, Lease]:
        """The lease of each shard whose task is running."""
        return self._worker.leases if self._worker else {}

    @property
    def error(self) -> Exception | None:
        """Why the latest step with the cluster has failed, or why the worker may not be listed; else None."""
        return super().error or (self._worker.registration.error if self._worker else None)

    def _prepare(self, run: Run) -> Callable[[], None]:
        new_lock = partial(self._new_lock, run.client, identifier=identifier_or_default(self._identifier))
        self._worker = _Worker(run, self._set, new_lock, self._task)
        return self._worker.work


class _Worker(Generic[S]):
    """Follows the list of workers on one thread, and starts or stops a Candidate for each shard that moves."""

    def __init__(
        self,
        run: Run,
        shards: ShardSet[S],
        new_lock: Callable[[str], FencedLock],
        task: Callable[[S, Lease, Any], object],
    ) -> None:
        self._run = run
        self._set: ShardSet[S] = shards
        self._new_lock = new_lock
        self._task: Callable[[S, Lease, Any], object] = task
        self._id = new_worker_id()
        self._follower = Follower(run.connection)
        self._stored = _StoredSet(self._follower, shards)
        self.registration = Registration(run.client, shards.workers_path, socket.gethostname(), id=self._id)
        self._owned: dict[S, Candidate] = {}
        #: Each candidate whose thread runs, also after its shard has moved, with the event of that thread's end.
        self._running: dict[Candidate, tuple[S, Event]] = {}
        #: That event for each shard's latest candidate.
        self._latest: dict[S, Event] = {}
        run.on_stop = self._stop

    @property
    def leases(self) -> dict[S, Lease]:
        return {shard: lease for each, (shard, _) in self._running.copy().items() if (lease := each.lease)}

    def work(self) -> None:
        run, follower, paths = self._run, self._follower, (self._set.path, self._set.workers_path)
        for current in follower.rounds(paths.__contains__, run.failed):
            try:
                if current.is_reconnected:
                    run.client.sync_async(self._set.path)
                self._stored.check()
                self.registration.start()
                run.stopping.wait(SETTLE_S)
                share = self._set.share_of(self._id, follower.children(self._set.workers_path))
                follower.succeeded()
                run.succeeded()
                self._take(share)
            except ConnectionLoss:  # the follower reports an outage if it lasts
                pass
            except Exception as error:
                follower.failed(error)
                run.failed(error)
        self._stop()
        self.registration.close()
        for _, ended in self._running.copy().values():
            ended.wait()

    def _stop(self) -> None:
        self._follower.stop()
        for candidate in self._running.copy():
            candidate.stop()

    def _take(self, share: list[S]) -> None:
        """Give up the other shards, and queue for the new ones, unless the workers change again meanwhile."""
        kept = set(share)
        for shard in [each for each in self._owned if each not in kept]:
            self._owned.pop(shard).stop()
        for shard in share:
            if shard not in self._owned:
                self._start(shard)
                if not self._follower.is_current:
                    return

    def _start(self, shard: S) -> None:
        lock, handler = self._new_lock(self._set.lock_path(shard)), self._run.client.handler
        candidate = Candidate(self._run, lock, partial(self._task, shard), self._stored.check_unchanged)
        previous, ended = self._latest.get(shard), handler.event_object()

        def serve() -> None:
            if previous is not None:  # the shard has come back, and its earlier task may have outlived its lock
                previous.wait()
            candidate.loop()
            del self._running[candidate]
            ended.set()

        self._running[candidate] = shard, ended
        try:
            handler.spawn(serve)
        except RuntimeError:  # cannot start a thread; the next round tries again
            del self._running[candidate]
            self._follower.succeeded(is_finished=False)
            raise
        self._owned[shard], self._latest[shard] = candidate, ended


class _StoredSet:
    """Compares a worker's set of shards with the one at its path, and stores it if there is none."""

    def __init__(self, follower: Follower, shards: ShardSet[Any]) -> None:
        self._follower = follower
        self._set = shards
        self._inheritance = Inheritance(follower.client, lambda send: follower.result(send()))
        #: The mzxid and mtime of the path when it last had this set.
        self._checked: tuple[int, int] | None = None

    def check(self) -> None:
        """Read and watch the set. Raises ShardsMismatch."""
        client, path, result = self._follower.client, self._set.path, self._follower.result
        for _ in range(MAX_WRITES):
            try:
                with naming_denial(path):
                    data, stat = result(client.get_async(path, self._follower.watch))
            except NoNodeError:
                data, stat = None, None
            if not self._set.needs_write(data):
                self._checked = stat.mzxid, stat.mtime
                return
            with self._inheritance.explaining(path), suppress(NodeExistsError, BadVersionError):
                result(client.set_async(path, self._set.data, stat.version)) if stat else self._create()
        raise BadVersionError(f"another client keeps changing {path}")

    def check_unchanged(self, lease: Lease) -> None:
        """Check the set for a new lease. A waiter may have been cut off while the path got another set."""
        stat = lease._request(lambda: [self._follower.client.exists_async(self._set.path)])
        if not stat or (stat.mzxid, stat.mtime) != self._checked:
            self.check()

    def _create(self) -> None:
        client, path, result = self._follower.client, self._set.path, self._follower.result
        acl = self._inheritance.for_missing(path, Use.PARENT_OF_EPHEMERALS)
        with suppress(NoNodeError):  # this comes first, since it needs no right to read
            result(client.create_async(path, self._set.data, acl))
            return
        try:
            result(client.ensure_path_async(path.rpartition("/")[0], acl))
            result(client.create_async(path, self._set.data, acl))
        except NoNodeError:
            require_chroot(client, result)
            raise
