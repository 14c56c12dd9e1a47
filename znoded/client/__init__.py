"""A typed client of the HTTP API, for asyncio and for Twisted.

The client itself is plain `async` code over an `Io`, which is all that it asks of the program it runs in: connections,
sleep, a clock, tasks. `asyncio_io.asyncio_client` and `twisted_io.twisted_client` make one for either.
"""

from znoded.client.client import Client
from znoded.client.errors import ApiError, LockLost, Unavailable
from znoded.client.locks import Held
from znoded.client.sessions import Session
from znoded.client.txn import Committed, Txn
from znoded.client.values import Child, Children, Event, Events, Item, Leader, Page, Progress
from znoded.common.forks import ForkError
from znoded.common.tenure import Standing

__all__ = [
    "ApiError",
    "Child",
    "Children",
    "Client",
    "Committed",
    "Event",
    "Events",
    "ForkError",
    "Held",
    "Item",
    "Leader",
    "LockLost",
    "Page",
    "Progress",
    "Session",
    "Standing",
    "Txn",
    "Unavailable",
]
