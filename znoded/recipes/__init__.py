"""Recipes for Kazoo users: locks and elections with fencing tokens, cached configuration and service discovery.

They work with any ZooKeeper server, and import no server code. See docs/reference/python.md.

Start at lock.py. Each acquire queues as a contender (attempt.py) and returns a lease (lease.py). keeper.py confirms
the leases periodically, holding.py tracks whether each is still safe, and removal.py deletes the znodes at the end.
Their requests go through dispatcher.py. cached_config.py reads with subtree.py. It, discovery.py, registration.py
and an election's observers read again when follower.py says so. Every retry takes its pause from retry.py.
"""

from znoded.common.following import ConfigUnavailable
from znoded.common.forks import ForkError
from znoded.common.instances import Instance
from znoded.common.tenure import Standing
from znoded.profiles.profile import Profile
from znoded.recipes.cached_config import CachedConfig
from znoded.recipes.connection import kazoo_client
from znoded.recipes.discovery import Discovery
from znoded.recipes.election import FencedElection, Leader
from znoded.recipes.errors import AcquireCancelled, AcquireTimeout, LatchConflict, LeaseLost, SessionTimeoutUnknown
from znoded.recipes.guarded import GuardedTransaction
from znoded.recipes.lease import Lease
from znoded.recipes.lock import FencedLock, FencedReadLock, FencedWriteLock
from znoded.recipes.registration import Registration

__all__ = [
    "AcquireCancelled",
    "AcquireTimeout",
    "CachedConfig",
    "ConfigUnavailable",
    "Discovery",
    "FencedElection",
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
    "Standing",
    "kazoo_client",
]
