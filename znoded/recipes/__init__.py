"""Recipes for Kazoo users: locks and elections with fencing tokens, and cached configuration.

See docs/reference/python.md.

They work with any ZooKeeper server, and import nothing of znoded's.
"""

try:
    import kazoo  # noqa: F401
except ModuleNotFoundError as error:
    raise ModuleNotFoundError("znoded.recipes needs kazoo: pip install 'znoded[recipes]'", name="kazoo") from error

from znoded.common.forks import ForkError
from znoded.common.tenure import Standing
from znoded.recipes.cached_config import CachedConfig
from znoded.recipes.election import FencedElection, Leader
from znoded.recipes.errors import AcquireCancelled, AcquireTimeout, ConfigUnavailable, LeaseLost, SessionTimeoutUnknown
from znoded.recipes.guarded import GuardedTransaction
from znoded.recipes.lease import Lease
from znoded.recipes.lock import FencedLock, FencedReadLock, FencedWriteLock

__all__ = [
    "AcquireCancelled",
    "AcquireTimeout",
    "CachedConfig",
    "ConfigUnavailable",
    "FencedElection",
    "FencedLock",
    "FencedReadLock",
    "FencedWriteLock",
    "ForkError",
    "GuardedTransaction",
    "Leader",
    "Lease",
    "LeaseLost",
    "SessionTimeoutUnknown",
    "Standing",
]
