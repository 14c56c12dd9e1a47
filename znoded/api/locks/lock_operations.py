"""The API's handlers for locks, elections and fencing tokens."""

from __future__ import annotations

from itertools import islice
from operator import attrgetter

from znoded.api.allowance import ITEM_BYTES, Allowance
from znoded.api.backend import LINEARIZABLE, Backend, after_barrier
from znoded.api.items import Fields, acl_of, bytes_of, contender_fields, text_of
from znoded.api.locks.attempts import LockRequest, Waiter, new_contender
from znoded.api.locks.locks import Locks
from znoded.api.sessions import Sessions, user_of
from znoded.common.lock_queue import Contender
from znoded.tree.acl import Identities
from znoded.tree.znode import pzxid_of

#: `lock_info` lists at most this many holders and this many waiters, within `MAX_LISTED_BYTES` of paths and znodes.
MAX_LISTED = 1000
MAX_LISTED_BYTES = 1024 * 1024


class LockOperations:
    """The handlers for locks and elections. Each method is named after its operationId in openapi.json."""

    def __init__(self, backend: Backend, locks: Locks) -> None:
        self._backend = backend
        self._sessions = Sessions(backend)
        self._locks = locks

    async def lock_acquire(self, fields: Fields, identities: Identities, waiter: Waiter) -> Fields:
        """Wait until the lock is acquired, and return its fencing token."""
        return await self._acquire(fields, fields["lock"], "token", identities, waiter)

    async def election_campaign(self, fields: Fields, identities: Identities, waiter: Waiter) -> Fields:
        """Wait to be elected by acquiring the election's lock, and return its fencing token as the `epoch`."""
        return await self._acquire(fields, fields["election"], "epoch", identities, waiter)

    async def _acquire(self, fields: Fields, lock: str, field: str, identities: Identities, waiter: Waiter) -> Fields:
        """Acquire `lock`, and return a response that has the token under the name `field`."""
        arrived_at = fields["arrived_at"] if "contender" in fields else None
        session = await self._sessions.authenticate(fields["session"], user_of(fields, identities))
        contender = fields["contender"].encode() if "contender" in fields else new_contender()
        acl, value, is_shared = acl_of(fields.get("acl")), bytes_of(fields), fields.get("shared", False)
        request = LockRequest(lock.encode(), session, contender, identities, value, acl, arrived_at, waiter, is_shared)
        held = await self._locks.acquire(request, fields["timeout_ms"] / 1000)
        response = {field: held.token, "key": text_of(held.path), "contender": contender.decode()}
        return {**response, **after_barrier(self._backend)}

    async def lock_release(self, fields: Fields, identities: Identities) -> Fields:
        """Release a lock, given its fencing token, or leave its queue, given the name used to join it. Idempotent."""
        session = await self._sessions.authenticate(fields["session"], user_of(fields, identities))
        lock = fields["lock"].encode()
        if "token" in fields:
            released = await self._locks.release(lock, session, fields["token"], identities)
        else:
            request = LockRequest(lock, session, fields["contender"].encode(), identities)
            released = await self._locks.withdraw(request, may_record="is_over_rate" not in fields)
        return {"released": released, **after_barrier(self._backend)}

    async def lock_info(self, fields: Fields, identities: Identities, allowance: Allowance) -> Fields:
        """Return a lock's holders, the time at which it was acquired, and its waiters."""
        if fields["consistency"] == LINEARIZABLE and allowance.is_first_run:
            await self._backend.read_barrier()
        lock = fields["lock"].encode()
        queue = await self._locks.queues.of(lock)
        self._locks.require_readable(lock, identities)
        holders = list(queue.holders())
        waiters = islice(filter(attrgetter("can_hold"), queue), len(holders), None)
        listed_holders = holders[:MAX_LISTED]
        listed = self._describe([*listed_holders, *islice(waiters, MAX_LISTED)], identities, allowance)
        if holders and pzxid_of(self._backend.tree.nodes[lock]) != holders[0].token:
            allowance.search_history()  # for `held_since_ms`
        return {
            "holder": listed[0] if holders else None,
            "held_since_ms": self._locks.held_since_ms(holders[0]) if holders else None,
            "readers": listed[: len(listed_holders)] if holders and holders[0].is_shared else [],
            "holding": len(holders),
            "waiters": listed[len(listed_holders) :],
            "waiting": queue.count - len(holders),
            "revision": self._backend.revision,
            "consistency": fields["consistency"],
        }

    def _describe(self, contenders: list[Contender], identities: Identities, allowance: Allowance) -> list[Fields]:
        """Convert contenders to JSON objects, stopping at the response's size limit."""
        tree, listed_bytes = self._backend.tree, 0
        listed: list[Fields] = []
        for contender in contenders:
            path, node = contender.path, tree.nodes[contender.path]
            allowance.spend(ITEM_BYTES + len(path) + len(node))
            listed_bytes += len(path) + len(node)
            if listed and listed_bytes > MAX_LISTED_BYTES:
                break
            listed.append(contender_fields(path, node, tree.may_read(path, tree.acls.get(path), identities)))
        return listed

    async def fence_check(self, fields: Fields, identities: Identities) -> Fields:
        """Check whether a fencing token belongs to a current holder of the lock."""
        await self._backend.read_barrier()
        lock = fields["lock"].encode()
        first = await self._locks.queues.holder(lock)
        holders = [first] if first else []
        if first and first.is_shared:
            holders = list((await self._locks.queues.of(lock)).holders())
        self._locks.require_readable(lock, identities)
        # An import can leave ephemerals without a session, which keep their names until a sweep.
        sessionless = self._backend.tree.kept
        return {
            "valid": any(each.token == fields["token"] and each.path not in sessionless for each in holders),
            "holder": holders[0].token if holders else None,
            "shared": bool(holders) and holders[0].is_shared,
            **after_barrier(self._backend),
        }
