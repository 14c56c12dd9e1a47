"""The znodes by which workers divide a set of shards, and the function that gives each shard its owner. No I/O.

    PATH                the set: the line "shards", and then one name on each line
    PATH/workers/ID     a service instance for each worker, with a random id
    PATH/shards/NAME    a lock for each shard

The set is the data of the locks' ancestor, so it cannot be deleted while one of them is held. Java repeats all this.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Iterable
from hashlib import sha256
from typing import Generic, TypeVar, cast

from znoded.library_core.config_cache import normalized

MAX_SHARDS = 10_000
#: The stored set must fit into one request.
MAX_SET_BYTES = 512 * 1024
#: How often a worker tries to store the set before it pauses. Only a deletion can undo that write.
MAX_WRITES = 3

_HEADER = "shards"
#: What ZooKeeper allows as the name of a znode.
_NAME = re.compile(r"(?!\.\.?\Z)[ -.0-~\xa0-\ud7ff\uf900-\uffef]+")
_WORKER_ID = re.compile(r"[0-9a-f]{32}")
_LOW_HALF = (1 << 32) - 1
_HIGH_HALF = _LOW_HALF << 32

#: A shard as its task gets it: a number if the set is a count, and otherwise a name.
S = TypeVar("S", int, str)


class ShardsMismatch(ValueError):
    """The path has another set of shards, or data that is no such set."""


class ShardSet(Generic[S]):
    """The `shards` at `path`: a count, or their names in any order. Raises ValueError or TypeError."""

    def __init__(self, path: str, shards: int | Iterable[S]) -> None:
        self.path = normalized(path)
        if self.path == "/":
            raise ValueError("path is '/'; it must be a znode that only these shards use, such as /jobs/billing")
        self.workers_path = f"{self.path}/workers"
        self._shards: dict[str, S] = _by_name(shards)
        self.data = "".join(f"{line}\n" for line in (_HEADER, *self._shards)).encode()
        if len(self.data) > MAX_SET_BYTES:
            raise ValueError(f"the names of the shards take {len(self.data)} bytes; the limit is {MAX_SET_BYTES}")

    def lock_path(self, shard: S) -> str:
        return f"{self.path}/shards/{shard}"

    def needs_write(self, stored: bytes | None) -> bool:
        """Return whether `data` must be stored, given the path's data, if it has any. Raises ShardsMismatch."""
        if not stored or stored == self.data:
            return not stored
        header, *names = stored.decode(errors="replace").removesuffix("\n").split("\n")
        if header != _HEADER:
            raise ShardsMismatch(f"{self.path} has data that is not a set of shards; choose a path without data")
        difference = min(self._shards.keys() ^ names, key=_order, default=None)
        raise ShardsMismatch(
            f"{self.path} has another set of {len(names)} shards than this worker's {len(self._shards)}"
            + ("" if difference is None else f" (only one of them has {difference!r})")
            + f". To change the set, stop all workers, run `znoded rm --recursive {self.path}`, and start the new ones"
        )

    def share_of(self, worker: str, listed: Iterable[str]) -> list[S]:
        """Return the shards of `worker`, given the names below `workers_path`.

        It counts itself even if it is not listed, so that it interrupts nothing while it registers again.
        """
        workers = {worker, *filter(_WORKER_ID.fullmatch, listed)}
        return [self._shards[name] for name, owner in owners(self._shards, workers).items() if owner == worker]


def new_worker_id() -> str:
    """Return an id that no other worker has, not even one with the same identifier."""
    return secrets.token_hex(16)


def owners(shards: Iterable[str], workers: Iterable[str]) -> dict[str, str]:
    """Return the worker of each shard. Their counts differ by at most one, and a change of workers moves few shards.

    It ranks all pairs by a hash, and takes them in that order while the worker has room. The rank is the high half of
    the 64-bit product of the two names' hashes. Ties go by the order of the shards, and then of the workers.
    """
    names, ids = sorted(shards, key=_order), sorted(workers, key=_order)
    id_hashes = list(map(_hash, ids))
    products = (name_hash * id_hash for name_hash in map(_hash, names) for id_hash in id_hashes)
    pairs = sorted([(product & _HIGH_HALF) | index for index, product in enumerate(products)])
    least, spare = divmod(len(names), len(ids))
    counts, taken = [0] * len(ids), dict[int, int]()
    for pair in pairs:
        shard, worker = divmod(pair & _LOW_HALF, len(ids))
        if shard not in taken and counts[worker] < least + (spare > 0):
            taken[shard] = worker
            counts[worker] += 1
            spare -= counts[worker] > least
            if len(taken) == len(names):
                break
    return {name: ids[taken[shard]] for shard, name in enumerate(names)}


def _hash(name: str) -> int:
    return int.from_bytes(sha256(name.encode()).digest()[:8]) | 1


def _order(name: str) -> tuple[int, str]:
    """Sort shorter names first, so that numbers are in their own order."""
    return len(name), name


def _by_name(shards: int | Iterable[S]) -> dict[str, S]:
    if isinstance(shards, str | bytes | bool) or not isinstance(shards, int | Iterable):
        raise TypeError(f"shards is {shards!r}; it must be a count or a list of names")
    listed = range(shards) if isinstance(shards, int) else list(shards)
    count = shards if isinstance(shards, int) else len(listed)
    if not 0 < count <= MAX_SHARDS:
        raise ValueError(f"there are {count} shards; use 1 to {MAX_SHARDS}")
    by_name: dict[str, S] = {}
    for shard in cast(Iterable[S], listed):
        if not isinstance(shard, str | int) or not _NAME.fullmatch(str(shard)):
            raise ValueError(f"the shard {shard!r} must be a number or the name of a znode, without a slash")
        if str(shard) in by_name:
            raise ValueError(f"the shard {shard!r} is named twice")
        by_name[str(shard)] = shard
    return {name: by_name[name] for name in sorted(by_name, key=_order)}
