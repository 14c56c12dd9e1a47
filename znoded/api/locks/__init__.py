"""Locks and elections, built on ephemeral sequential znodes as in the recipes of Kazoo and Curator.

`lock_operations` has the handlers. For an acquire, `locks` creates a contender znode and waits until no earlier
contender blocks it. `queues` keeps the contenders of each lock in order. `attempts` tracks which request owns a
contender, since a client may retry at another member.

Begin with `Locks.acquire` in locks.py.
"""
