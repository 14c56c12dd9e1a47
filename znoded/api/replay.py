"""The past for streams that catch up: portions of the history, encoded once for all that go on from the same place."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Generator, Iterable
from itertools import groupby, islice
from operator import attrgetter
from typing import NamedTuple

from znoded.api import errors
from znoded.api.backend import Backend
from znoded.api.errors import named_errors
from znoded.api.groups import Group
from znoded.api.lines import EncodedChange, events_line
from znoded.config.memory import buffer_bytes
from znoded.net.http.backpressure import Unread
from znoded.tree.acl import Identities
from znoded.tree.history.history import Change, LargeRevision

#: Changes looked at for one portion, and the bytes after which it is complete earlier.
CHANGES = 500
PORTION_BYTES = 1024 * 1024
#: For one portion, so many blocks of the history are searched for a watched change. So many changes are read there.
SEARCHED_BLOCKS, SPARSE_CHANGES = 16, 16
#: Portions that are kept for the next stream.
PORTIONS = 8
#: The events of one large revision, at most, and the kept portions together. It shrinks with the memory.
LINE_BYTES = 64 * 1024 * 1024


class Portion(NamedTuple):
    """Lines, none if nothing of it was watched, and the revision up to which all is told with them."""

    data: bytes
    reached: int


class Past:
    """What has happened, as those watch it who were not there."""

    def __init__(self, backend: Backend, unread: Unread) -> None:
        self._tree = backend.tree
        self._line_limit_bytes = buffer_bytes(backend.state.config, LINE_BYTES)
        #: Whether the line of a large revision is being made. There is memory for one at a time.
        self._is_busy = False
        self._unread = unread
        self._portions: OrderedDict[object, Portion] = OrderedDict()
        self._is_used = False

    def portion(self, group: Group, identities: Identities, after: int, up_to: int) -> Generator[None, None, Portion]:
        """What one of the group with these identities is told of the first changes after a revision.

        It yields between the steps of a large revision. Raises as `named_errors`.
        """
        self._is_used = True
        tenants = self._tree.tenants
        for_all = (group.watched, after, tenants and tenants.changed_zxid, self._tree.history.last_acl_revision)
        for_these = (*for_all, identities)
        found = self._portions.get(for_all) or self._portions.get(for_these)
        if found is not None:
            return found
        try:
            portion, may_all_read = self._made(group, identities, after, up_to)
        except LargeRevision as large:
            revision = large.revision
        else:
            return self._keep(for_all if may_all_read else for_these, portion)
        if self._is_busy or after < revision - 1:
            while self._is_busy:
                yield
            return Portion(b"", revision - 1)  # from here, another stream may have made the same portion
        self._is_busy = True
        try:
            with named_errors():
                portion, may_all_read = yield from self._made_in_steps(group, identities, revision)
        finally:
            self._is_busy = False
        return self._keep(for_all if may_all_read else for_these, portion)

    def shared(self, key: object, make: Callable[[], Portion]) -> Portion:
        """The portion that is kept under this key, or else a new one."""
        self._is_used = True
        return self._portions.get(key) or self._keep(key, make())

    def _keep(self, key: object, portion: Portion) -> Portion:
        portions, room_bytes = self._portions, max(self._line_limit_bytes - len(portion.data), 0)
        while len(portions) >= PORTIONS or sum(len(each.data) for each in portions.values()) > room_bytes:
            self._forget_oldest()
        if portions.setdefault(key, portion) is portion:
            self._unread.hold(portion.data)
        return portion

    def forget_unused(self) -> None:
        """Keep nothing that nobody has asked for since the last call."""
        while self._portions and not self._is_used:
            self._forget_oldest()
        self._is_used = False

    def _forget_oldest(self) -> None:
        _, portion = self._portions.popitem(last=False)
        self._unread.release(portion.data)

    def _skip_unwatched(self, group: Group, after: int, up_to: int) -> int:
        """A revision up to which nothing that is watched has changed.

        After a failover thousands of streams catch up, each on a key of its own, and cannot all decode every change.
        """
        history, skipped = self._tree.history, after
        for block in islice(history.log.blocks_after(after), SEARCHED_BLOCKS) if after >= history.oldest else ():
            start = block.first_after(after)
            paths = block.paths[start : block.first_after(up_to)]
            if group.path in b"".join(paths):
                for place, path in enumerate(paths, start):
                    if group.watches(path):
                        return block.revisions[place] - 1
            if paths:
                skipped = block.revisions[start + len(paths) - 1] - 1  # it may go on in the next block
        return skipped

    def _made(self, group: Group, identities: Identities, after: int, up_to: int) -> tuple[Portion, bool]:
        """A portion, and whether all identities are told the same in it. Raises LargeRevision."""
        with named_errors():
            begin = self._skip_unwatched(group, after, up_to)
            changes = self._tree.history.changes(begin, up_to, CHANGES if begin == after else SPARSE_CHANGES)
        reached = up_to
        lines: list[bytes] = []
        lines_bytes = 0
        may_all_read = True
        for reached, of_revision in groupby(changes, attrgetter("revision")):
            events, is_open = self._events(group, identities, of_revision)
            may_all_read &= is_open
            if events:
                lines.append(events_line(group.form, reached, events))
                lines_bytes += len(lines[-1])
                if lines_bytes > PORTION_BYTES:
                    break
        return Portion(b"".join(lines), reached), may_all_read

    def _made_in_steps(
        self, group: Group, identities: Identities, revision: int
    ) -> Generator[None, None, tuple[Portion, bool]]:
        """The portion of one large revision, and whether all identities are told the same in it."""
        parts: list[bytes] = []
        line_bytes, may_all_read = 0, True
        for changes in self._tree.history.changes_of(revision, group.path, group.watches):
            events, is_open = self._events(group, identities, reversed(changes), line_bytes)
            may_all_read &= is_open
            if events:
                parts.append(b",".join(events))
                line_bytes += len(parts[-1])
            yield
        return Portion(events_line(group.form, revision, parts[::-1]) if parts else b"", revision), may_all_read

    def _events(
        self, group: Group, identities: Identities, changes: Iterable[Change], line_bytes: int = 0
    ) -> tuple[list[bytes], bool]:
        """The JSON of the watched changes that these identities may read, and whether all may read them.

        `line_bytes` is what their line has already. Raises compacted if it gets too long.
        """
        events, may_all_read = [], True
        for change in (each for each in changes if group.watches(each.path)):
            if line_bytes > self._line_limit_bytes:
                message = f"the events of revision {change.revision} take more than {self._line_limit_bytes} bytes"
                raise errors.compacted(change.revision, message)
            encoded = EncodedChange(self._tree, change)
            may_all_read &= encoded.is_open
            if encoded.may_be_told(identities):
                events.append(encoded.json(group.form.with_text))
                line_bytes += len(events[-1])
        return events, may_all_read
