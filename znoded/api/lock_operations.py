"""The operations on locks and elections, which may wait for their turn."""

from __future__ import annotations

from itertools import islice

from znoded.api.allowance import ITEM_BYTES, Allowance
from znoded.api.attempts import OnWait, Wish, new_contender
from znoded.api.backend import Backend
from znoded.api.items import Fields, acl_of, bytes_of, text_of
from znoded.api.locks import Locks
from znoded.api.operations import LINEARIZABLE, after_barrier
from znoded.api.sessions import Sessions
from znoded.tree.acl import Identities
from znoded.tree.znode import pzxid_of

#: How many waiters are told by name, as long as what is told of them, in the form of the tree, is no more than this.
WAITERS_TOLD = 1000
TOLD_BYTES = 1024 * 1024


class LockOperations:
    """The operations on locks and elections, as `Operations` has the others."""

    def __init__(self, backend: Backend, locks: Locks) -> None:
        self._backend = backend
        self._sessions = Sessions(backend)
        self._locks = locks

    async def lock_acquire(self, asked: Fields, identities: Identities, on_wait: OnWait) -> Fields:
        """Wait for a lock."""
        return await self._acquire(asked, asked["lock"], "token", identities, on_wait)

    async def election_campaign(self, asked: Fields, identities: Identities, on_wait: OnWait) -> Fields:
        """Wait to be elected: an election is a lock whose token is the epoch."""
        return await self._acquire(asked, asked["election"], "epoch", identities, on_wait)

    async def _acquire(self, asked: Fields, lock: str, called: str, identities: Identities, on_wait: OnWait) -> Fields:
        asked_at = self._backend.revision if "contender" in asked else None
        session = await self._sessions.opened_by(asked["session"])
        contender = asked["contender"].encode() if "contender" in asked else new_contender()
        acl, value = acl_of(asked.get("acl")), bytes_of(asked)
        wish = Wish(lock.encode(), session, contender, identities, value, acl, asked_at, on_wait)
        held = await self._locks.acquire(wish, asked["timeout_ms"] / 1000)
        told = {called: held.token, "key": text_of(held.path), "contender": contender.decode()}
        return {**told, **after_barrier(self._backend)}

    async def lock_release(self, asked: Fields, identities: Identities) -> Fields:
        """Give a lock back, or withdraw a contender; it may be gone already."""
        session = await self._sessions.opened_by(asked["session"])
        lock = asked["lock"].encode()
        if "token" in asked:
            released = await self._locks.release(lock, session, asked["token"], identities)
        else:
            released = await self._locks.withdraw(Wish(lock, session, asked["contender"].encode(), identities))
        return {"released": released, **after_barrier(self._backend)}

    async def lock_info(self, asked: Fields, identities: Identities, allowance: Allowance) -> Fields:
        """Who has it, since when, and who waits."""
        if asked["consistency"] == LINEARIZABLE and allowance.is_first_run:
            await self._backend.fresh()
        lock = asked["lock"].encode()
        queue = await self._locks.queues.of(lock)
        self._locks.require_readable(lock, identities)
        told: list[Fields] = []
        told_bytes = 0
        for contender in islice(queue, WAITERS_TOLD + 1):
            size_bytes = len(contender.path) + len(self._backend.tree.nodes[contender.path])
            allowance.spend(ITEM_BYTES + size_bytes)
            told_bytes += size_bytes
            if told and told_bytes > TOLD_BYTES:
                break
            told.append(self._locks.told(contender.path, identities))
        first = queue.first
        holder = first if first is not None and self._locks.is_held(first) else None
        if holder is not None and pzxid_of(self._backend.tree.nodes[lock]) != holder.token:
            allowance.search_history()  # for `held_since_ms`
        waiters_from = 0 if first is None or first.is_second else 1  # a second znode is neither told nor counted
        return {
            "holder": None if holder is None else told[0],
            "held_since_ms": None if holder is None else self._locks.held_since_ms(holder),
            "waiters": told[waiters_from:][:WAITERS_TOLD],
            "waiting": len(queue) - waiters_from,
            "revision": self._backend.revision,
            "consistency": asked["consistency"],
        }

    async def fence_check(self, asked: Fields, identities: Identities) -> Fields:
        """Whether the holder's token is this one."""
        await self._backend.fresh()
        lock = asked["lock"].encode()
        first = await self._locks.queues.first(lock)
        self._locks.require_readable(lock, identities)
        held = first.token if first is not None and self._locks.is_held(first) else None
        return {"valid": held == asked["token"], "holder": held, **after_barrier(self._backend)}
