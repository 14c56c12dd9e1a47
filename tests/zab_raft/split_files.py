"""File operations for tests that come between a write and its sync."""

from __future__ import annotations

import threading
from collections.abc import Sequence

from znoded.zab_raft.storage.files import Files


class SplitFiles(Files):
    """Does in two steps what `Files` has the kernel do in one."""

    def write_synced(self, descriptor: int, offset: int, pieces: Sequence[bytes]) -> None:
        self.write(descriptor, offset, pieces)
        self.sync(descriptor)


class GatedFiles(SplitFiles):
    """Lets a test hold up every sync and count them."""

    def __init__(self) -> None:
        self.gate = threading.Event()
        self.gate.set()
        self.syncs = 0

    def sync(self, descriptor: int) -> None:
        assert self.gate.wait(30)
        self.syncs += 1
        super().sync(descriptor)
