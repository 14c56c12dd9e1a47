"""Recipes for Kazoo users: locks, elections and shards with fencing tokens, cached configuration and service discovery.

They work with any ZooKeeper server, and import no server code. See docs/reference/python.md.

Start at lock.py. Each acquire queues as a contender (attempt.py) and returns a lease (lease.py). keeper.py confirms
the leases periodically, holding.py tracks whether each is still safe, and removal.py deletes the znodes at the end.
Their requests go through dispatcher.py. cached_config.py reads with subtree.py. It, discovery.py, registration.py
and an election's observers read again when follower.py says so. Every retry takes its pause from retry.py.
leading.py and shards.py run the application's tasks, each in the loop of candidate.py.

Each name is imported only when it is used, so that a program with one lock starts quickly.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from znoded.library_core.following import ConfigUnavailable
    from znoded.library_core.forks import ForkError
    from znoded.library_core.instances import Instance
    from znoded.library_core.shard_set import ShardsMismatch
    from znoded.library_core.tenure import Standing
    from znoded.profiles.profile import Profile
    from znoded.recipes.cached_config import CachedConfig
    from znoded.recipes.connection import kazoo_client
    from znoded.recipes.discovery import Discovery
    from znoded.recipes.election import FencedElection, Leader
    from znoded.recipes.errors import AcquireCancelled, AcquireTimeout, LatchConflict, LeaseLost, SessionTimeoutUnknown
    from znoded.recipes.guarded import GuardedTransaction
    from znoded.recipes.leading import FencedLeader
    from znoded.recipes.lease import Lease
    from znoded.recipes.lock import FencedLock, FencedReadLock, FencedWriteLock
    from znoded.recipes.registration import Registration
    from znoded.recipes.shards import Shards

__all__ = [
    "AcquireCancelled",
    "AcquireTimeout",
    "CachedConfig",
    "ConfigUnavailable",
    "Discovery",
    "FencedElection",
    "FencedLeader",
    "FencedLock",
    "FencedReadLock",
    "FencedWriteLock",
    "ForkError",
    "GuardedTransaction",
    "Instance",
    "LatchConflict",
    "Leader",
    "Lease",
    "LeaseLost",
    "Profile",
    "Registration",
    "SessionTimeoutUnknown",
    "Shards",
    "ShardsMismatch",
    "Standing",
    "kazoo_client",
]
_NAMES = {
    "znoded.library_core.following": ("ConfigUnavailable",),
    "znoded.library_core.forks": ("ForkError",),
    "znoded.library_core.instances": ("Instance",),
    "znoded.library_core.shard_set": ("ShardsMismatch",),
    "znoded.library_core.tenure": ("Standing",),
    "znoded.profiles.profile": ("Profile",),
    "znoded.recipes.cached_config": ("CachedConfig",),
    "znoded.recipes.connection": ("kazoo_client",),
    "znoded.recipes.discovery": ("Discovery",),
    "znoded.recipes.election": ("FencedElection", "Leader"),
    "znoded.recipes.errors": (
        "AcquireCancelled",
        "AcquireTimeout",
        "LatchConflict",
        "LeaseLost",
        "SessionTimeoutUnknown",
    ),
    "znoded.recipes.guarded": ("GuardedTransaction",),
    "znoded.recipes.leading": ("FencedLeader",),
    "znoded.recipes.lease": ("Lease",),
    "znoded.recipes.lock": ("FencedLock", "FencedReadLock", "FencedWriteLock"),
    "znoded.recipes.registration": ("Registration",),
    "znoded.recipes.shards": ("Shards",),
}


def __getattr__(name: str) -> object:
    for module, names in _NAMES.items():
        if name in names:
            return getattr(import_module(module), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
