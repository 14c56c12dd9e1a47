"""Sends past events from the tree's history to watches that are behind. Encoded batches are cached and shared."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Generator, Iterable
from itertools import groupby, islice
from operator import attrgetter
from typing import NamedTuple, cast

from znoded.api import errors
from znoded.api.errors import api_errors
from znoded.api.reads import Reads, ZnodeReader
from znoded.api.watches.lines import EVENTS, EncodedChange, events_line
from znoded.api.watches.streams import Group
from znoded.config.memory import buffer_bytes
from znoded.net.http.backpressure import Unread
from znoded.server.state import ServerState
from znoded.tree.acl import SUPER, Identities
from znoded.tree.history.history import Change, LargeRevision
from znoded.tree.history.rights import PastRights
from znoded.tree.visibility import Visibility
from znoded.tree.znode import last_zxid_of, mzxid_of, pzxid_of
from znoded.watches.catch_up import nearest_ancestors

#: A chunk ends after this many changes were examined, or earlier once it exceeds `CHUNK_BYTES`.
CHUNK_CHANGES = 500
CHUNK_BYTES = 1024 * 1024
#: How many history blocks are searched per chunk to skip unwatched changes, and how many changes are read after a skip.
SEARCHED_BLOCKS, SPARSE_CHANGES = 16, 16
MAX_CACHED_CHUNKS = 8
#: The size limit for one revision's events, and for the chunk cache. It is scaled down on members with little memory.
LINE_BYTES = 64 * 1024 * 1024


class Chunk(NamedTuple):
    """Encoded past events for a watch, complete up to the revision `reached`. `data` is empty if there were none."""

    data: bytes
    reached: int


#: A chunk, and whether it is the same for all identities.
BuiltChunk = tuple[Chunk, bool]


class Replay:
    """Builds and caches chunks of past events for the watch streams that are catching up."""

    def __init__(self, state: ServerState, reads: Reads, unread: Unread) -> None:
        self._tree = state.tree
        self._reads = reads
        self._line_limit_bytes = buffer_bytes(state.config, LINE_BYTES)
        #: Whether a chunk is being built in several steps. There is memory for only one such build at a time.
        self._is_busy = False
        self._unread = unread
        self._chunks: OrderedDict[object, Chunk] = OrderedDict()
        #: For each chunk cached by `next_chunk`, the last revision at which its events were known to be readable.
        self._checked: dict[object, int] = {}
        self._is_used = False

    async def start_of(self, path: bytes, is_prefix: bool, after: int) -> int:
        """Return the revision from which to replay a watch that wants the changes since the revision `after`.

        That is normally `after`. If the history starts later, return the revision at which it starts, provided that the
        watched keys did not change in between. Raises the API error `compacted` if they may have.
        """
        history, moved = self._tree.history, self._tree.moves.oldest_revision(path, is_prefix)
        oldest = max(history.oldest, moved)
        with api_errors():
            if after < oldest and (after < moved or await self._may_have_changed(path, is_prefix, after, oldest)):
                raise errors.compacted(oldest)
        return max(after, oldest)

    async def _may_have_changed(self, path: bytes, is_prefix: bool, after: int, revision: int) -> bool:
        """Return whether the key or subtree may have changed between `after` and `revision`, judging by its Stats."""
        history = self._tree.history
        found = history.node_at(path, revision)
        if found is None:
            above = next(filter(None, (history.node_at(each, revision) for each in nearest_ancestors(path))), None)
            return above is None or pzxid_of(above.node) > after
        if not is_prefix:
            return mzxid_of(found.node) > after
        async for batch in ZnodeReader(self._reads, (SUPER,), revision).subtree(path, b""):
            if any(last_zxid_of(each.node) > after for each, _ in batch):
                return True
        return False

    def next_chunk(self, group: Group, identities: Identities, after: int, up_to: int) -> Generator[None, None, Chunk]:
        """Return the next batch of a watch's past events in revisions (`after`, `up_to`] that `identities` may read.

        This is a generator, which yields during slow work so that the caller can pause. Raises ApiError.
        """
        self._is_used = True
        tenants, checked = self._tree.tenants, self._tree.zxid
        shared_key = (group.watched, after, tenants and tenants.changed_zxid)
        private_key = (*shared_key, identities)
        with api_errors():
            found = self._still_readable(group, shared_key) or self._still_readable(group, private_key)
            if found is not None:
                return found
            built = yield from self._one_at_a_time(self._build(group, identities, after, up_to))
        if built is None:
            return Chunk(b"", after)  # retry: another stream may have cached this chunk meanwhile
        chunk, may_all_read = built
        key = shared_key if may_all_read else private_key
        self._add_to_cache(key, chunk)
        self._checked[key] = checked
        return chunk

    def _still_readable(self, group: Group, key: object) -> Chunk | None:
        """Return the cached batch of past events for `key`, or None. Evict it if a newer ACL may hide any of them."""
        checked = self._checked.get(key, self._tree.zxid)
        if checked < self._tree.zxid:
            if self._tree.history.may_have_protected(checked, group.watches):
                self._forget(key)
            else:
                self._checked[key] = self._tree.zxid
        return self._chunks.get(key)

    def _one_at_a_time(self, builder: Generator[None, None, BuiltChunk]) -> Generator[None, None, BuiltChunk | None]:
        """Run the generator `builder` and return the chunk of events that it builds.

        To bound memory, only one builder that yields may be in progress. If another one is, abandon `builder`, wait for
        the other to finish, and return None so that the caller retries.
        """
        try:
            next(builder)
        except StopIteration as done:
            return cast(BuiltChunk, done.value)
        if self._is_busy:
            builder.close()
            while self._is_busy:
                yield
            return None
        self._is_busy = True
        try:
            yield
            return (yield from builder)
        finally:
            self._is_busy = False

    def shared(self, key: object, make: Callable[[], Chunk]) -> Chunk:
        """Return the encoded message cached under `key`, or cache `make()`, so that many streams share one copy."""
        self._is_used = True
        return self._chunks.get(key) or self._add_to_cache(key, make())

    def _add_to_cache(self, key: object, chunk: Chunk) -> Chunk:
        chunks, free_bytes = self._chunks, max(self._line_limit_bytes - len(chunk.data), 0)
        while len(chunks) >= MAX_CACHED_CHUNKS or sum(len(each.data) for each in chunks.values()) > free_bytes:
            self._forget(next(iter(chunks)))
        if chunks.setdefault(key, chunk) is chunk:
            self._unread.hold(chunk.data)
        return chunk

    def forget_unused(self) -> None:
        """Clear the cache of encoded past events if no stream has used it since the previous call."""
        while self._chunks and not self._is_used:
            self._forget(next(iter(self._chunks)))
        self._is_used = False

    def _forget(self, key: object) -> None:
        self._checked.pop(key, None)
        self._unread.release(self._chunks.pop(key).data)

    def _skip_unwatched(self, group: Group, after: int, up_to: int) -> int:
        """Return how far a lagging watch can skip ahead from revision `after`, as none of its paths changed meanwhile.

        This compares only paths. After a failover thousands of streams catch up, and decoding every change for each of
        them would be too slow.
        """
        history, skipped = self._tree.history, after
        for block in islice(history.log.blocks_after(after), SEARCHED_BLOCKS) if after >= history.oldest else ():
            start = block.first_after(after)
            paths = block.paths[start : block.first_after(up_to)]
            if group.path in b"".join(paths):
                for index, path in enumerate(paths, start):
                    if group.watches(path):
                        return block.revisions[index] - 1
            if paths:
                skipped = block.revisions[start + len(paths) - 1] - 1  # that revision may continue in the next block
        return skipped

    def _build(self, group: Group, identities: Identities, after: int, up_to: int) -> Generator[None, None, BuiltChunk]:
        begin = self._skip_unwatched(group, after, up_to)
        try:
            changes = self._tree.history.changes(begin, up_to, CHUNK_CHANGES if begin == after else SPARSE_CHANGES)
        except LargeRevision as large:
            revision = large.revision
        else:
            return (yield from self._build_from(changes, group, identities, up_to))
        if after < revision - 1:
            return Chunk(b"", revision - 1), True  # stop before the large revision, so streams share its chunk
        return (yield from self._build_in_steps(group, identities, revision))

    def _build_from(
        self, changes: list[Change], group: Group, identities: Identities, up_to: int
    ) -> Generator[None, None, BuiltChunk]:
        """Encode the `changes` that `group` watches and `identities` may read, stopping once past `CHUNK_BYTES`."""
        visible, may_all_read = yield from self._readable(
            [each for each in changes if group.watches(each.path)], group.path, identities
        )
        lines: list[bytes] = []
        lines_bytes = 0
        for revision, of_revision in groupby(visible, attrgetter("revision")):
            lines.append(events_line(group.form, revision, self._encode_events(group, of_revision)))
            lines_bytes += len(lines[-1])
            if lines_bytes > CHUNK_BYTES:
                return Chunk(b"".join(lines), revision), may_all_read
        return Chunk(b"".join(lines), changes[-1].revision if changes else up_to), may_all_read

    def _build_in_steps(self, group: Group, identities: Identities, revision: int) -> Generator[None, None, BuiltChunk]:
        """Encode a watch's events for one revision with too many changes to read at once, yielding after each batch."""
        parts: list[bytes] = []
        line_bytes, may_all_read = 0, True
        for changes in self._tree.history.changes_of(revision, group.path, group.watches):
            visible, is_open = yield from self._readable(changes[::-1], group.path, identities)
            may_all_read &= is_open
            if visible:
                parts.append(b",".join(self._encode_events(group, visible, line_bytes)))
                line_bytes += len(parts[-1])
            yield
        return Chunk(events_line(group.form, revision, parts[::-1]) if parts else b"", revision), may_all_read

    def _readable(
        self, changes: list[Change], top: bytes, identities: Identities
    ) -> Generator[None, None, tuple[list[Change], bool]]:
        """Return the `changes` that a watcher with `identities` is told of, and whether they all are world-readable."""
        events = [each for each in changes if each.kind in EVENTS]
        if all(each.acl is None for each in events) and len((yield from self._allowed(events, top, ()))) == len(events):
            return events, True
        return (yield from self._allowed(events, top, identities)), False

    def _allowed(self, events: list[Change], top: bytes, identities: Identities) -> Generator[None, None, list[Change]]:
        """Return the events that are visible from `top`, and whose znode's ACLs, then and since, let `identities` read.

        The znode's later ACLs do not hide its deletion: that reveals no value, and the key would stay in client caches.
        """
        tree, rights = self._tree, PastRights(self._tree, identities)
        visibility = Visibility(tree, identities, top)
        barriers = yield from visibility.change_barriers(
            [each.path for each in events], [each.revision for each in events]
        )
        visible = [each for each, barrier in zip(events, barriers, strict=True) if not barrier]
        yield from rights.look_up((each.path, each.revision) for each in visible if each.current)
        if events:
            tree.history.check(events[0].revision)
        return [
            each
            for each in visible
            if (
                rights.allow(each.path, each.revision, each.acl)
                if each.current
                else tree.may_read(each.path, each.acl, identities)
            )
        ]

    def _encode_events(self, group: Group, changes: Iterable[Change], line_bytes: int = 0) -> list[bytes]:
        """Encode changes as JSON events. If with `line_bytes` they overflow a message, fail as if compacted."""
        events = []
        for change in changes:
            if line_bytes > self._line_limit_bytes:
                message = f"the events of revision {change.revision} take more than {self._line_limit_bytes} bytes"
                raise errors.compacted(change.revision, message)
            events.append(EncodedChange(self._tree, change).json(group.form.with_text))
            line_bytes += len(events[-1])
        return events
