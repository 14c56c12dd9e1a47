"""Where the tests that try new seeds begin."""

from __future__ import annotations

import os
import time


def first_fresh_seed() -> int:
    """`FIRST_SEED`, which CI sets so that a repeated run tries the same seeds; otherwise a new one each time."""
    return int(os.environ.get("FIRST_SEED") or time.time_ns() // 1_000_000)
