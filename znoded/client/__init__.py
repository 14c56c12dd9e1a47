"""A typed client of the HTTP API, for asyncio and for Twisted.

Create one with `asyncio_io.asyncio_client` or `twisted_io.twisted_client`. All other code is plain `async` over the
event loop interface in `io.py`. Begin at `client.py`, which builds requests and fails over between members.
`connections.py` puts each request on a shared connection (`multiplexed.py`) or on its own (`pool.py`), and `values.py`
decodes the response. `sessions.py`, `locks.py` and `txn.py` build on those requests. `cached_config.py`,
`discovery.py` and `registration.py` run in the background, on `follower.py`. `leading.py` and `shards.py` run the
application's tasks, each in the loop of `candidate.py`.
"""

from znoded.client.cached_config import CachedConfig
from znoded.client.client import Client
from znoded.client.discovery import Discovery
from znoded.client.errors import ApiError, HandshakeRefused, LockLost, Unavailable
from znoded.client.leading import FencedLeader
from znoded.client.locks import Held
from znoded.client.registration import Registration
from znoded.client.sessions import Session
from znoded.client.shards import Shards
from znoded.client.txn import Committed, Txn
from znoded.client.values import Child, Children, Event, Events, Item, Leader, Page, Progress
from znoded.library_core.following import ConfigUnavailable
from znoded.library_core.forks import ForkError
from znoded.library_core.instances import Instance
from znoded.library_core.shard_set import ShardsMismatch
from znoded.library_core.tenure import Standing
from znoded.profiles.profile import Profile

__all__ = [
    "ApiError",
    "CachedConfig",
    "Child",
    "Children",
    "Client",
    "Committed",
    "ConfigUnavailable",
    "Discovery",
    "Event",
    "Events",
    "FencedLeader",
    "ForkError",
    "HandshakeRefused",
    "Held",
    "Instance",
    "Item",
    "Leader",
    "LockLost",
    "Page",
    "Profile",
    "Progress",
    "Registration",
    "Session",
    "Shards",
    "ShardsMismatch",
    "Standing",
    "Txn",
    "Unavailable",
]
