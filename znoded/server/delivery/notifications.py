"""Fans out a command's watch events, at a cost that grows with events plus watchers, not with their product.

Events are processed in blocks of limited size. Each watcher gets a bit mask of the block's events that concern it, and
watchers with equal masks share the same encoded notifications.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass
from itertools import compress
from typing import NamedTuple

from znoded.server.connection import ClientConnection
from znoded.server.replies import notification_frame
from znoded.tree.acl import Acls
from znoded.tree.pulse import paced
from znoded.tree.tree import Tree
from znoded.watches.table import Lasting, Watches

#: A block of events ends when it reaches either limit.
BLOCK_EVENTS = 1024
BLOCK_BYTES = 64 * 1024
_POINTER_BYTES = 8
_DIGITS_TO_FLAGS = bytes.maketrans(b"01", b"\0\1")


class Bundle(NamedTuple):
    """Notification `frames` that all go to the same watchers. `pieces` is what to send: the frames, maybe joined."""

    pieces: list[bytes]
    frames: list[bytes]
    watchers: list[ClientConnection]


@dataclass(slots=True)
class _Audience:
    """Watchers, and a bit mask of the events that they get. All those events have the same permissions as `path`."""

    watchers: Sequence[ClientConnection]
    path: bytes
    acl: Acls | None
    events: int = 0


def readers(tree: Tree, watchers: Sequence[ClientConnection], path: bytes, acl: Acls | None) -> list[ClientConnection]:
    """Return the watchers that may read the znode. An ACL can be long, so it is checked once per set of identities."""
    distinct = {watcher.identities for watcher in watchers}
    may_read = {identities for identities in distinct if tree.may_read(path, acl, identities)}
    return [watcher for watcher in watchers if watcher.identities in may_read]


def bundles(tree: Tree, watches: Watches[ClientConnection], zxid: int) -> Iterator[Bundle]:
    """Fire the watches for `tree.events`. Yield the notifications grouped by recipients, in order for each watcher."""
    lasting: Lasting[ClientConnection] = {}
    audiences: dict[Hashable, _Audience] = {}
    frames: list[bytes] = []
    size_bytes = 0
    for event_type, path, acl in paced(tree.events, tree.pulse):
        groups = watches.fire_groups(event_type, path, lasting)
        if not groups:
            continue
        scope = None if tree.tenants is None else tree.tenants.scope(path)
        for group in groups:
            key = id(group), acl, scope  # the audience references the group, so its id is not reused
            if key not in audiences:
                audiences[key] = _Audience(group, path, acl)
            audiences[key].events |= 1 << len(frames)
        frames.append(notification_frame(zxid, event_type, path))
        size_bytes += len(frames[-1])
        if len(frames) == BLOCK_EVENTS or size_bytes >= BLOCK_BYTES:
            yield from _bundles_of_block(tree, frames, audiences)
            audiences, frames, size_bytes = {}, [], 0
    yield from _bundles_of_block(tree, frames, audiences)


def _bundles_of_block(tree: Tree, frames: list[bytes], audiences: dict[Hashable, _Audience]) -> Iterator[Bundle]:
    events_of: dict[ClientConnection, int] = {}
    for audience in audiences.values():
        tree.pulse()
        targets = audience.watchers
        if audience.acl is not None or tree.tenants is not None:
            targets = readers(tree, targets, audience.path, audience.acl)
        for watcher in targets:
            events_of[watcher] = events_of.get(watcher, 0) | audience.events
    watchers_of: dict[int, list[ClientConnection]] = {}
    for watcher, events in events_of.items():
        watchers_of.setdefault(events, []).append(watcher)
    for events, watchers in watchers_of.items():
        tree.pulse()
        chosen = list(compress(frames, f"{events:b}".encode().translate(_DIGITS_TO_FLAGS)[::-1]))
        # A joined copy for a few watchers would take more memory than their references to the frames.
        is_smaller = sum(map(len, chosen)) <= _POINTER_BYTES * len(chosen) * len(watchers)
        yield Bundle([b"".join(chosen)] if is_smaller else chosen, chosen, watchers)
