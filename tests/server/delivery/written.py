"""A tree with a long history and a checkpoint on disk."""

from __future__ import annotations

import random
from pathlib import Path

from tests.tree.world import TreeHarness
from znoded.tree.options import TreeOptions
from znoded.zab_raft.storage.checkpoint import Checkpoint

MIB = 1 << 20
OPTIONS = TreeOptions(history_bytes=MIB)
PATHS = [b"/%d" % number for number in range(30)] + [b"/0/%d" % number for number in range(10)]


class Written:
    """A tree that a lot was done to, with its checkpoint in a directory, and what it was now and then."""

    def __init__(self, path: Path) -> None:
        path.mkdir()
        self.tree = TreeHarness(OPTIONS)
        self.checkpoint = Checkpoint(str(path))
        self.tree.raw.history.log.read_stored = self.checkpoint.get
        self.copies: dict[int, dict[bytes, bytes]] = {}
        self.client = self.tree.session()
        self.random = random.Random(4)

    def work(self, count: int) -> None:
        for number in range(count):
            path = self.random.choice(PATHS)
            if self.random.random() < 0.1:
                self.client.delete(path)
            elif path in self.tree.raw.nodes:
                self.client.set(path, b"d" * self.random.randrange(300))
            else:
                self.client.create(path)
            if number % 100 == 0:
                self.copies[self.tree.raw.zxid] = dict(self.tree.raw.nodes)

    def store(self) -> None:
        tree = self.tree.raw
        self.checkpoint.write(tree.take_changes(), tree.zxid, 1)
