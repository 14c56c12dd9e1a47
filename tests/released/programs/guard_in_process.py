# Release: 0.5.0
"""A guard in one process lets one thread at a time use an object, and refuses to work in a forked child."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from znoded.fencing import ForkError, InProcessGuard, StaleToken

guard, counter = InProcessGuard(), Path("counter")
counter.write_text("0")


def increment(token):
    with guard.holding("counter", token):
        counter.write_text(str(int(counter.read_text()) + 1))


with ThreadPoolExecutor(4) as pool:
    list(pool.map(increment, [7] * 40))
with suppress(StaleToken):
    increment(6)
    raise AssertionError("expected StaleToken")
assert (counter.read_text(), guard.highest("counter")) == ("40", 7)
if os.fork() == 0:
    with suppress(ForkError):
        increment(8)
        raise AssertionError("expected ForkError")
else:
    assert os.wait()[1] == 0
