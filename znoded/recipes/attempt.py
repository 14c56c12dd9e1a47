"""One attempt to acquire a lock: join the lock's queue, wait, and either return a lease or leave the queue."""

from __future__ import annotations

import logging
import math
import uuid
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from kazoo.exceptions import (
    ConnectionClosedError,
    ConnectionLoss,
    KazooException,
    NoAuthError,
    NodeExistsError,
    NoNodeError,
    NotReadOnlyCallError,
    RolledBackError,
    SessionExpiredError,
)

from znoded.common.acl_rule import Use
from znoded.common.acls import Acl
from znoded.common.lock_queue import Contender, name_prefixes
from znoded.library_core.following import verify_in_s
from znoded.library_core.lock_rules import ANSWER_S, TRY_S, limit_s
from znoded.library_core.tenure import Tenure
from znoded.recipes.clock import Clock, Event
from znoded.recipes.connection import Connection, cap_backoff, per_client
from znoded.recipes.dispatcher import POLL_S, Dispatcher, Reply, Send
from znoded.recipes.errors import AcquireCancelled, AcquireTimeout, ChrootDenied, LatchConflict, PathUnavailable
from znoded.recipes.inheritance import Inheritance
from znoded.recipes.keeper import CONFIRMATIONS
from znoded.recipes.lease import Lease, OnStanding
from znoded.recipes.listings import Listings
from znoded.recipes.names import Queue, own, persistent
from znoded.recipes.removal import remove_in_background
from znoded.recipes.retry import MAX_FAILURES, Retry
from znoded.recipes.session import UNANSWERED, SessionTimeout
from znoded.recipes.wakeups import Wakeups
from znoded.recipes.watching import Watching

#: The longest pause before a failed try is repeated, and before a predecessor that keeps changing is watched again.
MAX_RETRY_PAUSE_S, MAX_WATCH_PAUSE_S = 2.0, 0.25
#: A listing of the queue is recent for this long.
RECENT_S = 0.1
#: The most round trips that the query of the session timeout takes, on its two connections.
QUERY_ANSWERS = 5

log = logging.getLogger("znoded.recipes")


@dataclass(frozen=True, slots=True)
class LockSpec:
    """The path and options of a lock, as given to `FencedLock`. `is_shared` is true for a read lock."""

    path: str
    identifier: bytes
    is_shared: bool
    grace_s: float
    on_standing: OnStanding | None
    clock: Clock
    handover_s: float
    survive_outage: bool
    #: Whether the holder gives up its lease when a Curator LeaderLatch appears on the path.
    watches_latches: bool


class _ContenderLost(Exception):
    """This contender's znodes are no longer in the lock's queue, for example because their session expired."""

    def __init__(self) -> None:
        super().__init__("its znodes in the queue were deleted")


class Attempt:
    """One attempt to acquire a lock. Call `run` once; any thread may call `cancel`."""

    def __init__(self, connection: Connection, spec: LockSpec, timeout_s: float | None, waits: bool) -> None:
        self._spec = spec
        self._recipe_connection = connection
        self._client = connection.client
        self._dispatcher = per_client(self._client, Dispatcher)
        per_client(self._client, cap_backoff)
        self._timeout_s = timeout_s
        self._ends_s = None if timeout_s is None else spec.clock.now_s() + limit_s(timeout_s)
        self._waits = waits and timeout_s != 0
        self._wake: Event = self._client.handler.event_object()
        self._wakeups = per_client(self._client, Wakeups)
        self._is_cancelled = False
        self._own_id = ""
        self._inheritance = Inheritance(self._client, lambda send: self._request(lambda: [send()]))
        self._acl: Acl = ()
        #: The request that creates this contender's znodes, and the znodes once their names are known.
        self._create: Reply | None = None
        self._znodes: list[Contender] = []
        self._needs_handover = False
        #: Why this contender has not joined the queue, while it waits for its chroot.
        self._unavailable: PathUnavailable | None = None
        #: The children of the lock's path that are known to be persistent, and so no contenders.
        self._persistent: set[str] = set()
        self._is_over = self._has_failed = False
        #: Whether the server had not answered when the attempt failed, so that nothing more should wait for it.
        self.is_unanswered = False

    def cancel(self) -> None:
        """Make `run` raise AcquireCancelled, unless the lock is already acquired."""
        if not self._recipe_connection.origin.is_inherited:
            self._is_cancelled = True
            self._wake.set()

    def run(self) -> Lease | None:
        """Acquire the lock; None if it is taken and this attempt must not wait. Raises like `FencedLock.acquire`."""
        lease: Lease | None = None
        try:
            self._recipe_connection.wait(lambda: self._wait(0.0))
            # Start the dispatcher's thread now and keep it alive. If `submit` failed to start the thread, its request
            # would stay queued and be sent later.
            with (
                self._dispatcher.after_each_loss(self._look_for_refusal),
                self._wakeups.registered(self._wake),
                self._inheritance.explaining(self._spec.path),
            ):
                self._look_for_refusal()
                lease = self._contend()
            return lease
        except KazooException as error:
            if refusal := self._recipe_connection.refusal:
                raise refusal from error
            raise
        finally:
            self._is_over = True
            if lease is None and (is_gone := self._leave()):
                self._spec.clock.wait(is_gone, ANSWER_S if self._client.connected else 0.0)
                self.is_unanswered = not is_gone.is_set()

    def _look_for_refusal(self, _timer: object = None) -> None:
        """While the client is disconnected, poll for a refused login or handshake, of which Kazoo tells no listener."""
        if self._recipe_connection.refusal:
            self._wakeups.wake(self._wake)
        elif not (self._client.connected or self._is_over):
            self._dispatcher.after(POLL_S).then(self._look_for_refusal)

    def _contend(self) -> Lease | None:
        retry = Retry(max_s=MAX_RETRY_PAUSE_S)
        while True:
            try:
                return self._acquire_in_session()
            except ConnectionClosedError:  # a subclass of SessionExpiredError, but no new session will follow
                raise
            except (*UNANSWERED, SessionExpiredError, NoNodeError, _ContenderLost) as error:
                pause_s, self._has_failed = retry.pause_s(), True
                if isinstance(error, PathUnavailable):  # a deployment may be about to create the chroot
                    self._unavailable = error
                    if self._ends_s is None and retry.failures >= MAX_FAILURES:
                        raise
                if retry.failures == MAX_FAILURES:
                    log.warning("%s: still trying to acquire the lock: %s", self._spec.path, self._cause_of(error))
                if not isinstance(error, UNANSWERED):  # else the retry finds our znodes by the id in their names
                    self._leave()
            self._await(self._dispatcher.after(pause_s))

    def _cause_of(self, error: Exception) -> str:
        """Describe a failure that repeats. It may still pass, so the acquire goes on."""
        if isinstance(error, NoNodeError):
            return str(error) or "its znode or a parent is deleted each time"
        if isinstance(error, ConnectionLoss) and not self._znodes:
            size_bytes = len(f"{self._client.chroot}{self._spec.path}".encode()) + len(self._spec.identifier)
            return f"{error!r}; the path and the identifier, of {size_bytes} bytes, may be too large for the server"
        return repr(error)

    def _acquire_in_session(self) -> Lease | None:
        spec = self._spec
        session = self._join_queue()
        self._unavailable, self._persistent = None, set()
        if not self._client.connected:  # the timeout query would fail at once, but a listing waits for a connection
            self._await(per_client(self._client, Listings).fetch(spec.path))
        self._allow_for(QUERY_ANSWERS)
        self._await(per_client(self._client, SessionTimeout).fetch())  # to fail before a long wait, not after it
        retry, watched = Retry(max_s=MAX_WATCH_PAUSE_S), None
        while True:
            listed_s = spec.clock.now_s()
            queue = self._await(per_client(self._client, Listings).fetch(spec.path))
            if not all(each.name in queue.names for each in self._znodes):
                raise _ContenderLost
            ahead = self._predecessor(queue)
            del queue  # thousands of waiters must not keep a listing each
            if ahead is None and not self._needs_handover:
                return self._lease(session, listed_s)
            if ahead is None:
                self._await_handover()
            elif self._waits:
                if ahead == watched:  # the queue has not moved
                    self._await(self._dispatcher.after(retry.pause_s()))
                else:
                    retry.reset()
                watched = ahead
                needed_handover, self._needs_handover = self._needs_handover, spec.handover_s > 0
                self._await_end_of(ahead, session)
                if ahead in self._persistent:
                    self._needs_handover = needed_handover
            elif not self._find_persistent([ahead]):
                return None

    def _predecessor(self, queue: Queue) -> str | None:
        """Return the name of the znode that this contender must wait for, if any. Raises LatchConflict.

        Names do not show which children are persistent. The wait for the predecessor does, at no cost. After it has
        found one, all other children are checked at once, since a path may have thousands of nested locks.
        """
        mine = self._znodes[0]
        if self._persistent:
            self._find_persistent(each.name for each in queue if each.blocks(mine))
        if queue.latch_count:
            self._find_persistent(each.name for each in queue if each.is_latch)
        if self._persistent:
            queue = Queue(queue.names.difference(self._persistent), queue)
        if queue.latch_count:
            raise LatchConflict(self._spec.path)
        return queue.predecessor(mine)

    def _find_persistent(self, names: Iterable[str]) -> bool:
        """Note which of the children `names` are persistent, and return whether any is."""

        def results(send: Send) -> list[Any]:
            self._await(reply := self._dispatcher.submit(send))
            return reply.values

        unknown = [name for name in names if name not in self._persistent]
        found = persistent(self._client, self._spec.path, unknown, results)
        self._persistent |= found
        return bool(found)

    def _lease(self, session: int | None, listed_s: float) -> Lease:
        """Confirm that this contender's znodes still exist, and return a lease timed from the request that showed it.

        A recent listing, requested at `listed_s`, stands for all znodes but the first. That saves a handover requests.
        """
        spec, nodes = self._spec, self._nodes()
        granted = per_client(self._client, SessionTimeout).fetch()
        timeout_s = self._await(granted)
        sent_s = 0.0

        def send() -> list[Any]:
            nonlocal sent_s
            now_s = spec.clock.now_s()
            sent_s, checked = (listed_s, nodes[:1]) if now_s - listed_s < RECENT_S else (now_s, nodes)
            return [self._client.sync_async(nodes[0]), *map(self._client.exists_async, reversed(checked))]

        reply = self._dispatcher.submit(send)
        stat = self._await(reply)
        if None in reply.values[1:] or stat.ephemeralOwner != session or reply.session != session:
            raise _ContenderLost
        if granted.epoch != self._dispatcher.epoch:
            raise ConnectionLoss
        return Lease(
            self._recipe_connection,
            spec.path,
            nodes,
            self._own_id,
            stat.czxid,
            stat.ephemeralOwner,
            Tenure(sent_s, timeout_s, spec.grace_s, spec.survive_outage),
            timeout_s / CONFIRMATIONS,
            spec.on_standing,
            spec.clock,
            self._acl,
            spec.watches_latches,
        )

    def _join_queue(self) -> int | None:
        """Create this contender's znodes, or find them if the create's reply was lost. Return their session id."""
        client, path = self._client, self._spec.path
        if self._create is not None and not self._znodes:
            with suppress(NoNodeError):
                children = self._request(lambda: [client.sync_async(path), client.get_children_async(path)])
                self._znodes = own(children, self._own_id)
            if len(self._znodes) != len(name_prefixes(self._own_id, self._spec.is_shared)):
                self._znodes = []
                self._leave()
        if self._create is not None:
            return self._create.session
        with suppress(NoNodeError):
            return self._create_znodes(self._inheritance.below(path, Use.CONTENDER))
        acl = self._inheritance.for_missing(path, Use.PARENT_OF_EPHEMERALS)
        try:
            is_new = self._create_path(acl)
        except NoAuthError:
            if self._request(lambda: [client.exists_async("/")]):
                raise
            raise ChrootDenied(f"the chroot {client.chroot} does not exist, and may not be created") from None
        return self._create_znodes(acl if is_new else self._inheritance.below(path, Use.CONTENDER))

    def _create_znodes(self, acl: Acl) -> int | None:
        self._acl, self._own_id = acl, uuid.uuid4().hex
        self._create = self._dispatcher.submit(self._send_create)
        try:
            results = self._await(self._create)
        except NotReadOnlyCallError as error:  # nothing to clean up, which this server would refuse again and again
            results = [error]
        for each in results:
            if isinstance(each, Exception) and not isinstance(each, RolledBackError):
                self._create = None
                raise each
        self._znodes = own((node.rpartition("/")[2] for node in results), self._own_id)
        return self._create.session

    def _create_path(self, acl: Acl) -> bool:
        """Create the lock's znode, its ancestors and the chroot's last level. Return whether this call made the first.

        Kazoo's `makepath` would retry without a pause.
        """
        client, path = self._client, self._spec.path
        with suppress(NodeExistsError):
            with suppress(NoNodeError):  # this comes first, since it needs no right to read
                self._request(lambda: [client.create_async(path, acl=acl)])
                return True
            with suppress(NoNodeError):
                self._allow_for(2 * path.count("/"))  # a read and a create for each level
                self._request(lambda: [client.ensure_path_async(path.rpartition("/")[0], acl)])
                self._request(lambda: [client.create_async(path, acl=acl)])
                return True
            try:  # an ancestor was deleted meanwhile, or the chroot has no parent
                self._request(lambda: [client.ensure_path_async("/", acl)])
            except NoNodeError:
                raise PathUnavailable(client.chroot) from None
        return False

    def _leave(self) -> Event | None:
        """Start deleting this attempt's znodes. Return a completion event, or None if this process created none."""
        create, nodes = self._create, self._nodes()
        self._create, self._znodes = None, []
        if create is None or self._recipe_connection.origin.is_inherited:
            return None
        return remove_in_background(self._client, self._spec.path, self._own_id, nodes)

    def _nodes(self) -> list[str]:
        return [f"{self._spec.path}/{each.name}" for each in self._znodes]

    def _send_create(self) -> list[Any]:
        transaction = self._client.transaction()
        for prefix in name_prefixes(self._own_id, self._spec.is_shared):
            path = f"{self._spec.path}/{prefix}"
            transaction.create(path, self._spec.identifier, self._acl, ephemeral=True, sequence=True)
        return [transaction.commit_async()]

    # ---- waiting

    def _await_end_of(self, name: str, session: int | None) -> None:
        """Wait until the queued znode `name` changes or is deleted, or `session` ends. The wait survives reconnects.

        It also ends if the znode turns out to be persistent. An ACL can swallow the event, so the watch is renewed.
        """
        watcher, node = per_client(self._client, Watching), f"{self._spec.path}/{name}"
        changed, latest = Reply(), Reply()

        def watch() -> None:
            nonlocal latest
            self._dispatcher.withdraw(latest)
            latest = self._dispatcher.submit(lambda: [self._client.get_async(node, watch=watcher.on_event)])
            latest.then(on_reply)

        def on_reply(reply: Reply) -> None:
            if reply.error or reply.session != session:
                changed.finish([None], reply.error or _ContenderLost())
            elif not reply.result()[1].ephemeralOwner:
                changed.finish([name])

        with watcher.listening(lambda _event: changed.finish([None]), name), self._dispatcher.after_each_loss(watch):
            try:
                watch()
                if self._await(changed, watch):
                    self._persistent.add(name)
            except NoNodeError:
                pass
            except NoAuthError:  # a nested lock may have an ACL of its own
                if not self._find_persistent([name]):
                    raise
            finally:
                self._dispatcher.withdraw(latest)

    def _await_handover(self) -> None:
        """Wait `handover_s`, so that the lock's last holder has time to stop if an operator deleted its znodes."""
        clock = self._spec.clock
        ends_s = clock.now_s() + self._spec.handover_s
        while (left_s := ends_s - clock.now_s()) > 0:
            self._wait(left_s)
        self._needs_handover = False

    def _request(self, send: Send) -> Any:
        return self._await(self._dispatcher.submit(send))

    def _await(self, reply: Reply, verify: Callable[[], None] | None = None) -> Any:
        """Wait for a reply's result, across reconnects. If the wait is aborted, drop the request if still unsent.

        `verify` is called about once a minute meanwhile.
        """
        now_s = self._spec.clock.now_s
        try:
            reply.then(lambda _reply: self._wakeups.wake(self._wake))
            while not reply.is_done:
                due_s = now_s() + verify_in_s() if verify else math.inf
                while not reply.is_done and (left_s := due_s - now_s()) > 0:
                    self._wait(left_s if verify else None)
                if verify and not reply.is_done:
                    verify()
        except BaseException:
            self.is_unanswered = True
            if self._dispatcher.withdraw(reply) and reply is self._create:
                self._create = None
            raise
        self._allow_for(1)
        self._recipe_connection.origin.check("this acquire")  # greenlets survive a fork
        return reply.result()

    def _allow_for(self, answers: int) -> None:
        """With a timeout of 0, give the first try time for so many more answers, since a cluster may be slow."""
        if self._timeout_s == 0 and not self._has_failed:
            self._ends_s = self._spec.clock.now_s() + answers * TRY_S

    def _wait(self, max_s: float | None = None) -> None:
        """Sleep until the next wake-up, for at most `max_s`. Raises AcquireTimeout, AcquireCancelled or a refusal."""
        clock = self._spec.clock
        remaining_s = None if self._ends_s is None else self._ends_s - clock.now_s()
        if self._is_cancelled:
            raise AcquireCancelled(f"waiting for {self._spec.path} was cancelled")
        if refusal := self._recipe_connection.refusal:
            raise refusal
        if remaining_s is not None and remaining_s <= 0:
            message = f"timed out after {self._timeout_s} s waiting for {self._spec.path}"
            if self._unavailable:
                raise AcquireTimeout(f"{message}: {self._unavailable}") from self._unavailable
            raise AcquireTimeout(message)
        clock.wait(self._wake, min((each for each in (remaining_s, max_s) if each is not None), default=None))
        self._wakeups.woke(self._wake)
