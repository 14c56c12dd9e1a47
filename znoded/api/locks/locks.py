"""Locks and elections. Contenders queue below the lock's path, and each waits only for its predecessor.

A contender is an ephemeral sequential znode, as in the recipes of Kazoo and Curator. Its czxid is its fencing token.
`znoded.common.lock_queue` describes its name, whose id is `CONTENDER-REQUEST`.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from itertools import islice

from twisted.internet.defer import CancelledError

from znoded.api import errors
from znoded.api.backend import Backend, Committed
from znoded.api.items import text_of
from znoded.api.locks.attempts import Attempt, Held, LockRequest
from znoded.api.locks.queues import MAX_UNCACHED, Queue, Queues, contender_of
from znoded.api.waiting import shielded
from znoded.common.feature_level import Level
from znoded.common.lock_queue import Contender, is_shared, numbered_infix
from znoded.jute.ops import CreateFlags
from znoded.tree.acl import READ, Identities, allowed
from znoded.tree.history.block import DELETED
from znoded.tree.history.history import CATCH_UP_BYTES
from znoded.tree.history.segment import Unreadable
from znoded.tree.paths import parent_of
from znoded.tree.sessions import Session
from znoded.tree.txn_records import Compare, Kind, Relation, Target, TxnOp, TxnRequest
from znoded.tree.znode import czxid_of, next_version, parsed_stat, pzxid_of, version_of

#: The delay before a failed withdrawal of a contender is retried.
WITHDRAW_RETRY_S = 1.0
#: How long a response waits for the withdrawal. A member without a quorum completes it once the quorum is back.
WITHDRAW_TIMEOUT_S = 2.0
#: The limit on one client's concurrent withdrawals, so that thousands of them do not delay other clients' writes.
MAX_WITHDRAWALS = 256
#: How many deleted contenders `held_since_ms` examines. The scan blocks the reactor for a few milliseconds.
MAX_DELETIONS_SCANNED = 1_000


class Locks:
    """Acquires, releases and inspects locks on behalf of one member's API clients."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self.queues = Queues(backend.state, backend.reads, backend.waiting)
        #: The number of requests that are waiting for a lock.
        self.waiting_count = 0
        self._withdrawn_count = 0

    # ---- acquiring

    async def acquire(self, request: LockRequest, timeout_s: float) -> Held:
        """Join a lock's queue and wait for the lock. On failure or cancellation, withdraw from the queue.

        If the member stops, a client that can retry keeps its place. Raises lock_timeout, session_expired, lock_lost
        (its znode was deleted), superseded (a retry took over), latch_conflict, or the error of a rejected write.
        Raises outcome_unknown if it failed and could not withdraw in time.
        """
        deadline_s = self._backend.reactor.seconds() + timeout_s
        attempt = Attempt(request)
        try:
            await self._backend.read_barrier()
            await self._take_over(attempt)
            if not any(self._own_paths(attempt)):
                await self._enqueue(attempt)
            held = await self._wait(attempt, deadline_s)
            nodes = self._backend.tree.nodes
            for path, token in [(path, czxid_of(nodes[path])) for path in self._own_paths(attempt)[1:]]:
                await self._delete(path, token, request.identities)
            return held
        except CancelledError:
            if attempt.keeps_place:
                raise _still_queued() from None
            if await self._leave(attempt) and not attempt.may_be_queued:
                raise errors.withdrawn() from None
            raise
        except Exception as error:
            if isinstance(error, errors.ApiError) and error.code == "stopping" and attempt.keeps_place:
                raise _still_queued() from None
            if not await self._leave(attempt):
                raise errors.outcome_unknown() from error  # the withdrawal continues, unless this member stops
            if isinstance(error, errors.ApiError) and self._is_still_queued(attempt, error):
                action = "This contender is still queued: withdraw it with lock/release, or close the session."
                error.body |= {"withdrawn": False, "action": action}
            raise

    def _is_still_queued(self, attempt: Attempt, error: errors.ApiError) -> bool:
        """Return whether a failed acquire left its znode behind, or a znode that a duplicate request owns."""
        if error.code in ("lock_timeout", "latch_conflict"):
            return bool(self._paths_by_name(attempt))
        return attempt.may_be_queued and bool(self._own_paths(attempt))

    async def _enqueue(self, attempt: Attempt) -> None:
        request = attempt.request
        if self._backend.tree.level >= Level.NUMBERED_CONTENDERS:
            path, infix = attempt.parent, numbered_infix(attempt.own_id, request.is_shared)
        else:  # a name can have its number only twice, which is enough for Kazoo and for Curator's mutex
            path = attempt.parent + attempt.own_id + b"-lock-"
            infix = b"__rlock__" if request.is_shared else b"__lock__"
        flags = CreateFlags.EPHEMERAL_SEQUENTIAL
        op = TxnOp(Kind.CREATE, path, request.value, request.acl, flags, -1, infix, parents=True)
        attempt.is_creating = True
        await self._write(attempt, TxnRequest(request.session.id, (), (op,), ()))
        attempt.is_creating = False
        self._require_current(attempt)

    def _require_current(self, attempt: Attempt) -> None:
        """Raise superseded if the history shows that, since the request arrived, a znode with its name was deleted.

        While this request was delayed, the client may have acquired and released the lock through a retry.
        """
        request = attempt.request
        if request.arrived_at is not None and self._was_deleted(attempt, request.arrived_at):
            raise errors.superseded(text_of(request.lock))

    def _was_deleted(self, attempt: Attempt, after: int) -> bool:
        """Return whether the history since revision `after` shows a deleted lock znode of this request or a retry."""
        history = self._backend.history
        with suppress(Unreadable):
            for block in map(
                history.log.block, history.log.blocks_about([attempt.request.lock], after, CATCH_UP_BYTES) or ()
            ):
                index = block.first_after(after) - 1
                while (index := block.kinds.find(DELETED, index + 1)) >= 0:
                    if attempt.is_named(block.paths[index]):
                        return True
        return False

    async def _write(self, attempt: Attempt, txn: TxnRequest) -> Committed:
        """Create or update a lock znode with `txn`. Mark `attempt` as possibly queued, unless the write is rejected."""
        before = attempt.may_be_queued, attempt.has_pending_write
        attempt.may_be_queued = attempt.has_pending_write = True
        try:
            committed = await self._backend.write(txn, attempt.request.identities)
        except errors.ApiError as error:
            if error.code != "outcome_unknown":
                attempt.may_be_queued, attempt.has_pending_write = before
            raise
        attempt.has_pending_write = False
        return committed

    async def _take_over(self, attempt: Attempt) -> None:
        """Take over the lock znodes of the client's other tries of this request. Raises superseded if one took ours."""
        for path in self._paths_by_name(attempt):
            node = self._backend.tree.nodes.get(path)
            if node is None or attempt.owns(path, node):
                continue
            if attempt.ever_owned(path):
                raise errors.superseded(text_of(attempt.request.lock))
            if is_shared(path) != attempt.request.is_shared:
                raise errors.bad_request("this contender is already queued with another value of shared", "shared")
            _refuse_latch(self.queues.now(attempt.request.lock))  # the write would use up a latch's watch
            # Shielded, or a cancelled request would not know which znodes it owns.
            await shielded(self._take(attempt, path, node))

    async def _take(self, attempt: Attempt, path: bytes, node: bytes) -> None:
        """Make `attempt` the owner of a lock znode that another try of the same request queued.

        The write increments the znode's version, which tells the previous owner that it has lost the znode. Nothing
        happens if the znode has changed since `node` was read.
        """
        request = attempt.request
        version = version_of(node)
        unchanged = (_compare_czxid(path, czxid_of(node)), Compare(path, Target.VERSION, Relation.EQUAL, None, version))
        op = TxnOp(Kind.SET, path, request.value, None, 0, -1, None, parents=False)
        attempt.met_another = attempt.is_taking = True
        try:
            done = await self._write(attempt, TxnRequest(request.session.id, unchanged, (op,), ()))
            if done.reply.holds:
                queue = await self.queues.of(request.lock)
                attempt.taken[path] = next_version(version)
                if (taken := contender_of(path, node)) and not queue.blocker_of(taken):
                    attempt.maybe_held.add(path)
        finally:
            attempt.is_taking = False

    async def _wait(self, attempt: Attempt, deadline_s: float) -> Held:
        request = attempt.request
        is_confirmed = False
        while True:
            await self._take_over(attempt)
            queue = await self.queues.of(request.lock)
            if (
                request.session.id not in self._backend.tree.sessions
                or request.session.id in self._backend.tree.moves.ending
            ):
                raise errors.session_expired()
            own = self._first_own(attempt)
            _refuse_latch(queue)
            ahead = queue.blocker_of(own)
            if ahead is None and is_confirmed:
                if attempt.met_another and own.path not in attempt.taken:
                    self._require_current(attempt)
                return Held(own.path, own.token)
            if ahead is None:
                # The local tree may be stale: confirm with the leader that the session is still alive.
                await self._backend.require_session(request.session.id)
                is_confirmed = True
                continue
            is_confirmed = False
            left_s = deadline_s - self._backend.reactor.seconds()
            if request.waiter is not None:
                request.waiter.park()
            self.waiting_count += 1
            try:
                is_any_gone = await self._backend.waiting.until_any_gone((ahead.path, own.path), left_s)
            finally:
                self.waiting_count -= 1
            if not is_any_gone:
                await self._take_over(attempt)  # raises superseded if another request now owns the znode
                raise errors.lock_timeout(text_of(request.lock))

    def _paths_by_name(self, attempt: Attempt) -> list[bytes]:
        """Return the lock znodes created by this acquire request or by other tries of it, oldest first."""
        nodes = self._backend.tree.nodes
        request = attempt.request
        found = self._ephemerals(request.lock, request.session.id, request.contender)
        named = [path for path in found if attempt.is_named(path)]
        return sorted(named, key=lambda path: (czxid_of(nodes[path]), path))

    def _ephemerals(self, lock: bytes, session_id: int, key: bytes | int) -> list[bytes]:
        """Return the paths of the session's ephemerals below the lock.

        In a long queue, znodes whose client-chosen name or fencing token is not `key` may be left out.
        """
        session = self._backend.tree.sessions.get(session_id)
        ephemerals: Collection[bytes] = () if session is None else session.ephemerals or ()
        children = self._backend.tree.children.get(lock, ())
        paths = min(ephemerals, children, key=len)
        if len(paths) > MAX_UNCACHED and (queue := self.queues.now(lock)) is not None:
            paths = queue.find(key)
        return [path for path in paths if path in ephemerals and path in children]

    def _own_paths(self, attempt: Attempt) -> list[bytes]:
        """Return the lock znodes that an acquire request owns. A write with an unknown outcome can leave several."""
        nodes = self._backend.tree.nodes
        return [path for path in self._paths_by_name(attempt) if attempt.owns(path, nodes[path])]

    def _withdrawable(self, attempt: Attempt) -> list[bytes]:
        return [path for path in self._own_paths(attempt) if path not in attempt.maybe_held]

    def _first_own(self, attempt: Attempt) -> Contender:
        """Return the oldest znode that an acquire request owns in the lock's queue, or raise lock_lost."""
        nodes = self._backend.tree.nodes
        contenders = (contender_of(path, nodes[path]) for path in self._own_paths(attempt)[:1])
        own = next(contenders, None)
        if own is None:
            raise errors.lock_lost(text_of(attempt.request.lock))
        return own

    async def _leave(self, attempt: Attempt) -> bool:
        """Start deleting a failed acquire request's znodes, and return whether that finished in `WITHDRAW_TIMEOUT_S`.

        The timeout is extended while the deletion is queued behind those of other requests that are making progress.
        """
        withdrawing = self._backend.waiting.spawn(self._withdraw(attempt))
        while True:
            was_withdrawing, count = attempt.is_withdrawing, self._withdrawn_count
            if await self._backend.waiting.until_done(withdrawing, WITHDRAW_TIMEOUT_S):
                return True
            if was_withdrawing or count == self._withdrawn_count:
                return False

    async def _withdraw(self, attempt: Attempt) -> None:
        """Delete a failed acquire request's znodes, retrying for as long as the session lives and the member serves."""
        request = attempt.request
        while (
            attempt.may_be_queued
            and request.session.id in self._backend.tree.sessions
            and self._backend.availability.serving
        ):
            try:
                async with self._backend.reads.turns.take(("withdrawals", request.identities), MAX_WITHDRAWALS):
                    attempt.is_withdrawing = True
                    await self._delete_withdrawable(attempt)
                if not self._withdrawable(attempt) and not attempt.is_taking:
                    attempt.may_be_queued = bool(attempt.maybe_held)
                    self._withdrawn_count += 1
                    return
            except errors.ApiError as error:
                if error.code == "no_auth":
                    return  # the response reports this; the client can withdraw once it has permission
            await self._backend.waiting.sleep(WITHDRAW_RETRY_S)

    async def _delete_withdrawable(self, attempt: Attempt) -> None:
        if attempt.has_pending_write:
            # Once this empty write returns, all earlier writes of the attempt have been applied.
            await self._backend.write(TxnRequest(0, (), (), ()), ())
        nodes = self._backend.tree.nodes  # read after the await: a snapshot replaces this dict
        for path, node in [(path, nodes[path]) for path in self._withdrawable(attempt)]:
            await self._delete(path, czxid_of(node), attempt.request.identities, version_of(node))

    # ---- releasing

    async def release(self, lock: bytes, session: Session, token: int, identities: Identities) -> bool:
        """Release a lock by deleting the session's znode with the fencing token `token`. Return whether it existed."""
        await self._backend.read_barrier()
        nodes = self._backend.tree.nodes
        paths = self._ephemerals(lock, session.id, token)
        found = [contender_of(path, nodes[path]) for path in paths]
        own = sorted(contender for contender in found if contender is not None and contender.token == token)
        return await self._delete(own[0].path, token, identities, session_id=session.id) if own else False

    async def withdraw(self, request: LockRequest, may_record: bool) -> bool:
        """Take a client out of a lock's queue, by the contender name it joined with. Return whether it was queued.

        If an acquire with that name is still in flight, it finds the deletion in the tree's history and gives up. If
        the client is not queued and `may_record` is set, a znode is created and deleted for the same effect.
        """
        attempt, was_queued = Attempt(request), False
        await self._backend.read_barrier()
        if may_record and not self._paths_by_name(attempt):
            await self._record_withdrawal(attempt)
        while named := self._paths_by_name(attempt):
            token = czxid_of(self._backend.tree.nodes[named[0]])
            was_queued |= await self._delete(named[0], token, request.identities, session_id=request.session.id)
        return was_queued

    async def _record_withdrawal(self, attempt: Attempt) -> None:
        """Create and delete a lock znode in one transaction, to cancel an acquire that may still be in flight.

        An acquire gives up if the tree's history shows that a znode with its name was deleted after it arrived.
        """
        paths = [attempt.parent + attempt.own_id + b"-"]
        while (parent := parent_of(paths[-1])) not in self._backend.tree.nodes:
            paths.append(parent)
        steps = [(Kind.CREATE, path) for path in reversed(paths)] + [(Kind.DELETE, path) for path in paths]
        ops = tuple(TxnOp(kind, path, b"", None, 0, -1, None, parents=False) for kind, path in steps)
        try:
            await self._backend.write(TxnRequest(0, (), ops, ()), attempt.request.identities)
        except errors.ApiError as error:
            if error.code in ("key_exists", "no_such_key"):  # a parent was created or deleted meanwhile
                await self._record_withdrawal(attempt)
            elif "op" not in error.body or error.code == "tenant_moving":
                raise  # quota and ACL errors are ignored: they would reject a delayed acquire too

    async def _delete(
        self, path: bytes, token: int, identities: Identities, version: int = -1, session_id: int = 0
    ) -> bool:
        """Delete a lock znode if its czxid is still `token` and it has `version`. Return whether it was deleted.

        Comparing the czxid needs READ permission, so a caller that may only delete does so without that comparison.
        A client's release has its `session_id`, by which the history tells it from a deletion by somebody else.
        """
        may_compare = allowed(self._backend.tree.acls.get(path), READ, identities)
        compares = (_compare_czxid(path, token),) if may_compare else ()
        delete = TxnOp(Kind.DELETE, path, None, None, 0, version, None, parents=False)
        try:
            return (await self._backend.write(TxnRequest(session_id, compares, (delete,), ()), identities)).reply.holds
        except errors.ApiError as error:
            if error.code in ("no_such_key", "bad_version"):
                return False
            raise

    # ---- inspecting

    def held_since_ms(self, holder: Contender) -> int | None:
        """Return when `holder` got the lock, in ms since the epoch, or None if the history does not show it.

        That is when the last contender that blocked it was deleted, or else when its own znode was created.
        """
        tree, history = self._backend.tree, self._backend.history
        lock, created_ms = parent_of(holder.path), parsed_stat(tree.nodes[holder.path]).ctime
        if pzxid_of(tree.nodes[lock]) == holder.token:
            return created_ms  # the queue has not changed since
        try:
            deletions = history.deletions_below(lock, holder.token)
            if deletions is None:
                return None
            for deletion in islice(deletions, MAX_DELETIONS_SCANNED):
                gone = contender_of(deletion.path, deletion.node)
                if gone is not None and gone.blocks(holder):
                    return deletion.time_ms
            is_complete = holder.token >= history.oldest and next(deletions, None) is None
        except Unreadable:
            return None
        return created_ms if is_complete else None

    def require_readable(self, lock: bytes, identities: Identities) -> None:
        """Raise no_auth unless `identities` may read the lock's own znode."""
        if not self._backend.tree.may_read(lock, self._backend.tree.acls.get(lock), identities):
            raise errors.no_auth(text_of(lock))


def _refuse_latch(queue: Queue | None) -> None:
    if queue is not None and queue.latch_count:
        raise errors.latch_conflict(text_of(queue.lock))


def _still_queued() -> errors.ApiError:
    """Return the error with which a stopping member ends a wait whose contender keeps its place."""
    error = errors.stopping()
    action = "This contender is still queued: repeat the acquire at another member, or withdraw it with lock/release."
    error.body |= {"withdrawn": False, "action": action}
    return error


def _compare_czxid(path: bytes, token: int) -> Compare:
    """Return a transaction condition that the znode at `path` was created at the revision `token`."""
    return Compare(path, Target.CREATE_REVISION, Relation.EQUAL, None, token)
