"""The hook by which features see each request before the pipeline serves it: tenants' rates, and a cell's guard."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any, TypeAlias

from znoded.access.rates import Bucket
from znoded.server.connection import ClientConnection

#: What `admit` answers: the request goes on and the tree decides (falsy); it goes on and the roles allow it; it waits.
#: Only a guard in front of the throttle answers REFUSED, and it has replied to the request then.
UNCHECKED, GRANTED, HELD, REFUSED = range(4)
#: The verdict, and a lane: an op, a prefix and a bucket. For the rest of its pass over this connection's data, the
#: pipeline charges requests with that op and prefix to the bucket by itself, which is several times faster.
Verdict: TypeAlias = tuple[int, int | None, bytes, Bucket]
#: As `Throttle.admit`. The first argument is the tree's `Tenants`; a guard is called with None too.
Admit: TypeAlias = Callable[[Any, ClientConnection, int, bytes, int, int], Verdict]
UNLIMITED = Bucket(math.inf)
GRANTED_ONCE: Verdict = (GRANTED, None, b"", UNLIMITED)
