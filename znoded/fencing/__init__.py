"""Guards that protect a resource from stale lock holders: they store the highest fencing token and reject lower ones.

They need neither Kazoo nor a server, since the tokens come with the requests. See docs/develop/fencing.md.

`in_process.py` keeps the tokens in memory. For a database, begin at `sql.py`: it validates the token (`tokens.py`),
adapts the caller's connection (`connections.py`), and runs that database's statements (`dialects.py`).
"""

from znoded.fencing.errors import OutsideTransaction, StaleSnapshot, StaleToken
from znoded.fencing.in_process import InProcessGuard
from znoded.fencing.sql import AsyncFencingGuard, FencingGuard
from znoded.library_core.forks import ForkError

__all__ = [
    "AsyncFencingGuard",
    "FencingGuard",
    "ForkError",
    "InProcessGuard",
    "OutsideTransaction",
    "StaleSnapshot",
    "StaleToken",
]
