"""`DATA/peers`: the incarnation of each raft id, so that a wiped member is found out.

It is the one that the cluster has bound the id to. Until this member knows of a binding, it is the first that it saw.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import suppress

from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.storage.files import Files, with_checksum, without_checksum

FILE_NAME = "peers"
FORMAT = 1
_HEAD = f"znoded peers\nformat {FORMAT}\n"


class Incarnations:
    """Raft id -> incarnation. An id keeps its own until it is removed from the cluster."""

    def __init__(self, directory: str, files: Files | None = None, *, is_blank: bool = False) -> None:
        """Read the file in this data directory, unless the member is blank. Raises DirectoryError if it is damaged."""
        self._path = os.path.join(directory, FILE_NAME)
        self._files = files or Files()
        self._known: dict[int, bytes] = {}
        if not is_blank:
            with suppress(FileNotFoundError), open(self._path, "rb") as file:
                self._known = _decode(file.read(), self._path)

    @property
    def known(self) -> Mapping[int, bytes]:
        return self._known

    def bind(self, bindings: Mapping[int, bytes], has_left: Callable[[int], bool] = lambda raft_id: False) -> None:
        """Go by the cluster's bindings. They are durable in the log; the file keeps them through a repair."""
        if not bindings.items() <= self._known.items():
            kept = {raft_id: each for raft_id, each in self._known.items() if not has_left(raft_id)}
            self._known = {**kept, **bindings}
            with suppress(OSError):
                self._files.replace(self._path, _encode(self._known))

    def admit(self, raft_id: int, incarnation: bytes) -> bool:
        """Whether this is the first incarnation that was seen of the id; if it is, that is durable. Raises OSError."""
        known = self._known.get(raft_id)
        if known is None:
            grown = {**self._known, raft_id: incarnation}
            self._files.replace(self._path, _encode(grown))
            self._known = grown
            return True
        return known == incarnation

    def has(self, raft_id: int, incarnation: bytes) -> bool:
        """Whether this incarnation of the id was seen before."""
        return self._known.get(raft_id) == incarnation


def _encode(known: dict[int, bytes]) -> bytes:
    lines = [f"{raft_id} {incarnation.hex()}\n" for raft_id, incarnation in sorted(known.items())]
    return with_checksum((_HEAD + "".join(lines)).encode())


def _decode(content: bytes, path: str) -> dict[int, bytes]:
    text = without_checksum(content, path)
    if not text.startswith(_HEAD.encode()):
        raise DirectoryError(f"{path} has a format that this version does not know; start the version that wrote it")
    lines = text[len(_HEAD) :].decode().splitlines()
    return {int(raft_id): bytes.fromhex(incarnation) for raft_id, incarnation in map(str.split, lines)}
