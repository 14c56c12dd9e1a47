"""Fencing at the resource: whoever guards it remembers the highest token and rejects lower ones.

See docs/develop/fencing.md.

It needs neither Kazoo nor a server: the tokens come with the requests.
"""

from znoded.common.forks import ForkError
from znoded.fencing.errors import OutsideTransaction, StaleSnapshot, StaleToken
from znoded.fencing.in_process import InProcessGuard
from znoded.fencing.sql import AsyncFencingGuard, FencingGuard

__all__ = [
    "AsyncFencingGuard",
    "FencingGuard",
    "ForkError",
    "InProcessGuard",
    "OutsideTransaction",
    "StaleSnapshot",
    "StaleToken",
]
