"""The file `DATA/peers`, which records each raft id's incarnation (data directory id) to detect wiped members.

It holds the incarnation that the cluster has bound to the id or, until a binding is known, the first one seen.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import suppress

from znoded.zab_raft.storage.files import Files, read_checked, with_checksum

FILE_NAME = "peers"
FORMAT = 1
_HEAD = f"znoded peers\nformat {FORMAT}\n"


class Incarnations:
    """A durable map of raft id -> incarnation (data directory id). An entry stays until its id leaves the cluster."""

    def __init__(self, directory: str, files: Files | None = None, *, unjoined: bool = False) -> None:
        """Load the peers' data directory ids from disk, unless `unjoined` (in no cluster). Raises DirectoryError."""
        self._path = os.path.join(directory, FILE_NAME)
        self._files = files or Files()
        self._known: dict[int, bytes] = {}
        if not unjoined and (text := read_checked(self._path, _HEAD.encode())):
            lines = text.decode().splitlines()
            self._known = {int(raft_id): bytes.fromhex(incarnation) for raft_id, incarnation in map(str.split, lines)}

    @property
    def known(self) -> Mapping[int, bytes]:
        return self._known

    def bind(self, bindings: Mapping[int, bytes], has_left: Callable[[int], bool] = lambda raft_id: False) -> None:
        """Merge the cluster's map of raft id -> data directory id into the file `peers`, dropping ids that have left.

        A write error is ignored: the Raft log holds `bindings` too, so the file matters only if the log is discarded.
        """
        if not bindings.items() <= self._known.items():
            kept = {raft_id: each for raft_id, each in self._known.items() if not has_left(raft_id)}
            self._known = {**kept, **bindings}
            with suppress(OSError):
                self._files.replace(self._path, _encode(self._known))

    def admit(self, raft_id: int, incarnation: bytes) -> bool:
        """Return whether `incarnation` owns the raft id, durably recording it if the id is new. Raises OSError."""
        known = self._known.get(raft_id)
        if known is None:
            grown = {**self._known, raft_id: incarnation}
            self._files.replace(self._path, _encode(grown))
            self._known = grown
            return True
        return known == incarnation

    def has(self, raft_id: int, incarnation: bytes) -> bool:
        """Return whether the raft id is recorded as belonging to the data directory whose id is `incarnation`."""
        return self._known.get(raft_id) == incarnation


def _encode(known: dict[int, bytes]) -> bytes:
    lines = [f"{raft_id} {incarnation.hex()}\n" for raft_id, incarnation in sorted(known.items())]
    return with_checksum((_HEAD + "".join(lines)).encode())
