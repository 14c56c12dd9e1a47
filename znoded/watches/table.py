"""The watch table: stores all watches, and finds the watchers to notify of each event.

As in ZooKeeper 3.9, a watcher (a connection) may watch a path in four modes at once: one-shot data, one-shot children,
persistent, and persistent-recursive. A change is looked up in two tables, DATA and CHILD, and a watcher is notified
once per table (protocol.md 7.1, 7.2).

Watchers are opaque: anything hashable. Paths are `bytes`, and are not validated here.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from typing import Any, Generic, TypeVar

from znoded.common.path_index import PathIndex
from znoded.jute.ops import EventType, WatcherType

W = TypeVar("W", bound=Hashable)

# The watch modes, as bit flags.
_DATA = 1
_CHILDREN = 2
_PERSISTENT = 4
_RECURSIVE = 8

_IN_DATA_TABLE = _DATA | _PERSISTENT | _RECURSIVE
_IN_CHILD_TABLE = _CHILDREN | _PERSISTENT

_MODES_OF_TYPE: dict[int, int] = {
    WatcherType.CHILDREN: _CHILDREN,
    WatcherType.DATA: _DATA,
    WatcherType.ANY: _DATA | _CHILDREN | _PERSISTENT | _RECURSIVE,
    WatcherType.PERSISTENT: _PERSISTENT,
    WatcherType.PERSISTENT_RECURSIVE: _RECURSIVE,
}

# Plain ints, because an enum attribute lookup would dominate the cost of handling a change.
_DELETED = int(EventType.NODE_DELETED)
_CHILDREN_CHANGED = int(EventType.NODE_CHILDREN_CHANGED)

#: The memory overhead of a watched path, and of an entry in the recursive index. Each adds twice the path's length.
WATCH_BYTES = 260
RECURSIVE_BYTES = 300

#: Maps a path to its only watcher, or to a dict of several watchers. A dict is unhashable, so it cannot be mistaken for
#: a watcher. It also keeps insertion order, which makes runs reproducible.
_Table = dict[bytes, Any]
#: The cache of `fire_groups`: by mode and path, the watchers that remain after an event.
Lasting = dict[tuple[int, bytes], tuple[W, ...]]


class Watches(Generic[W]):
    """Stores the watches of all of a member's connections (watchers), and finds those to notify of an event.

    The keys of the read-only attribute `watchers` are the connections that have any watch, for a fast `in` test.
    """

    def __init__(self, pulse: Callable[[], None] = lambda: None) -> None:
        #: Called from loops that can take long, so that a busy member keeps sending heartbeats.
        self.pulse = pulse
        self._modes: dict[W, dict[bytes, int]] = {}
        self.watchers: Mapping[W, object] = self._modes
        self._path_bytes: dict[W, int] = {}
        #: The estimated memory of all watches.
        self.memory_bytes = 0
        self._data: _Table = {}
        self._children: _Table = {}
        self._recursive: _Table = {}  # the part of the data table that also matches below its paths
        self._recursive_paths = PathIndex()
        self._data_count = 0
        self._children_count = 0
        self._counts_by_top: dict[bytes, int] | None = None  # maintained only after the first `count_in`

    # ---- setting and removing

    def add_data(self, path: bytes, watcher: W) -> None:
        """Add a one-shot watch for the creation, deletion or data change of `path`, as set by getData and exists."""
        self._add(_DATA, path, watcher)

    def add_children(self, path: bytes, watcher: W) -> None:
        """Add a one-shot watch for the deletion of `path` or a change of its children, as set by getChildren."""
        self._add(_CHILDREN, path, watcher)

    def add_persistent(self, path: bytes, watcher: W) -> None:
        """Add a persistent watch for all events of `path`."""
        self._add(_PERSISTENT, path, watcher)

    def add_recursive(self, path: bytes, watcher: W) -> None:
        """Add a persistent watch for creations, deletions and data changes at and below `path`."""
        self._add(_RECURSIVE, path, watcher)

    def check(self, watcher_type: int, path: bytes, watcher: W) -> bool:
        """Return whether `watcher` has a watch of this type on exactly `path`. Raises KeyError for an unknown type."""
        return bool(self._modes.get(watcher, {}).get(path, 0) & _MODES_OF_TYPE[watcher_type])

    def remove(self, watcher_type: int, path: bytes, watcher: W) -> bool:
        """Remove a watch of this type on `path`, and return whether it existed. Raises KeyError for an unknown type."""
        if not self.check(watcher_type, path, watcher):
            return False
        self._clear(_MODES_OF_TYPE[watcher_type], path, watcher)
        return True

    def drop(self, watcher: W) -> None:
        """Forget all watches of a connection that ended."""
        self.memory_bytes -= self.memory_of(watcher)
        self._path_bytes.pop(watcher, None)
        for path, modes in self._modes.pop(watcher, {}).items():
            self.pulse()
            self._leave_tables(modes, path, watcher)
            if self._counts_by_top is not None:
                _count(self._counts_by_top, path, -1)

    def _add(self, mode: int, path: bytes, watcher: W) -> None:
        modes_by_path = self._modes.get(watcher)
        if modes_by_path is None:
            modes_by_path = self._modes[watcher] = {}
            self._path_bytes[watcher] = 0
        before = modes_by_path.get(path, 0)
        if not before:
            self._path_bytes[watcher] += len(path)
            self.memory_bytes += WATCH_BYTES + 2 * len(path)
            if self._counts_by_top is not None:
                _count(self._counts_by_top, path, 1)
        modes_by_path[path] = before | mode
        if mode & _IN_DATA_TABLE and not before & _IN_DATA_TABLE:
            _add_watcher(self._data, path, watcher)
            self._data_count += 1
        if mode & _IN_CHILD_TABLE and not before & _IN_CHILD_TABLE:
            _add_watcher(self._children, path, watcher)
            self._children_count += 1
        if mode & _RECURSIVE & ~before:
            if path not in self._recursive:
                self._recursive_paths.add(path)
                self.memory_bytes += RECURSIVE_BYTES + 2 * len(path)
            _add_watcher(self._recursive, path, watcher)

    def _clear(self, modes: int, path: bytes, watcher: W) -> None:
        """Remove the watches of `watcher` on `path` whose modes are in the bit mask `modes`."""
        modes_by_path = self._modes[watcher]
        before = modes_by_path[path]
        after = before & ~modes
        if after:
            modes_by_path[path] = after
        else:
            self._forget_path(path, watcher, modes_by_path)
        self._leave_tables(before, path, watcher, after)

    def _forget_path(self, path: bytes, watcher: W, modes_by_path: dict[bytes, int]) -> None:
        """Remove `path` from a watcher's paths, counts and memory. Call this when it has no watch left on `path`."""
        self.memory_bytes -= WATCH_BYTES + 2 * len(path)
        if self._counts_by_top is not None:
            _count(self._counts_by_top, path, -1)
        if len(modes_by_path) > 1:
            del modes_by_path[path]
            self._path_bytes[watcher] -= len(path)
        else:
            del self._modes[watcher]
            del self._path_bytes[watcher]

    def _leave_tables(self, before: int, path: bytes, watcher: W, after: int = 0) -> None:
        """Remove `watcher` from the per-path tables as its watch types (bit masks) shrink from `before` to `after`."""
        if before & _IN_DATA_TABLE and not after & _IN_DATA_TABLE:
            _remove_watcher(self._data, path, watcher)
            self._data_count -= 1
        if before & _IN_CHILD_TABLE and not after & _IN_CHILD_TABLE:
            _remove_watcher(self._children, path, watcher)
            self._children_count -= 1
        if before & _RECURSIVE & ~after:
            _remove_watcher(self._recursive, path, watcher)
            if path not in self._recursive:
                self._recursive_paths.discard(path)
                self.memory_bytes -= RECURSIVE_BYTES + 2 * len(path)

    # ---- firing

    def fire(self, event_type: int, path: bytes) -> list[W]:
        """Return the watchers to notify of an event, in registration order, and remove the triggered one-shot watches.

        A creation or deletion is two events: the node's own, then NODE_CHILDREN_CHANGED of its parent.
        """
        if event_type == _CHILDREN_CHANGED:
            return list(self._trigger(_CHILDREN, path))
        if path not in self._data and path not in self._children and not self._recursive:
            return []
        targets = self._trigger(_DATA, path)
        if self._recursive:
            self._collect_recursive(path, targets)
        if event_type == _DELETED:
            # A watcher with both a data watch and a child watch is notified only once.
            targets |= self._trigger(_CHILDREN, path)
        return list(targets)

    def fire_groups(self, event_type: int, path: bytes, lasting: Lasting[W]) -> list[tuple[W, ...]]:
        """Fire an event's watches, and return the watchers as one tuple per matching path and kind of watch.

        A watcher may be in several tuples. For many events this is faster than `fire`, since the tuples are cached in
        `lasting`. Pass an empty dict at first, and reuse it until a watch is added or removed.
        """
        matches = []
        if event_type != _CHILDREN_CHANGED:
            matches = [(_RECURSIVE, self._recursive, above) for above in self._recursive_paths.at_or_above(path)]
            if path in self._data:
                matches.append((_DATA, self._data, path))
        if event_type in (_CHILDREN_CHANGED, _DELETED) and path in self._children:
            matches.append((_CHILDREN, self._children, path))
        groups = []
        for mode, table, watched in matches:
            group = lasting.get((mode, watched))
            if group is None:
                first = () if mode == _RECURSIVE else tuple(self._trigger(mode, watched))
                group = lasting[mode, watched] = tuple(_watchers(table, watched))
                if len(first) > len(group):
                    group = first
            groups.append(group)
        return groups

    def _trigger(self, one_shot: int, path: bytes) -> dict[W, None]:
        """Return the data or child watchers of `path`, as `one_shot` selects, and remove their one-shot watches.

        There may be very many watchers, so they are removed in bulk rather than one at a time by `_clear`.
        """
        table, in_table = (self._data, _IN_DATA_TABLE) if one_shot == _DATA else (self._children, _IN_CHILD_TABLE)
        targets: dict[W, None] = dict.fromkeys(_watchers(table, path))
        staying: dict[W, None] = {}
        for watcher in targets:
            modes_by_path = self._modes[watcher]
            after = modes_by_path[path] & ~one_shot
            if after:
                modes_by_path[path] = after
            else:
                self._forget_path(path, watcher, modes_by_path)
            if after & in_table:
                staying[watcher] = None
        if len(staying) < len(targets):
            _set_watchers(table, path, staying)
            if one_shot == _DATA:
                self._data_count -= len(targets) - len(staying)
            else:
                self._children_count -= len(targets) - len(staying)
        return targets

    def _collect_recursive(self, path: bytes, targets: dict[W, None]) -> None:
        """Add the recursive watchers of all ancestors of `path` to `targets`, nearest ancestor first."""
        for ancestor in reversed(self._recursive_paths.at_or_above(path)):
            if ancestor != path:
                targets.update(dict.fromkeys(_watchers(self._recursive, ancestor)))

    # ---- counts and lists

    def count_of(self, watcher: W) -> int:
        """Return the number of paths that `watcher` watches, in any mode."""
        return len(self._modes.get(watcher, ()))

    def usage_with(self, paths: Iterable[bytes], watcher: W) -> tuple[set[bytes], int, int]:
        """Return the `paths` that `watcher` does not watch yet, and its usage if it watched them too.

        The usage is the number of watched paths, and their total length in bytes.
        """
        watched, size_bytes = self._modes.get(watcher, ()), self._path_bytes.get(watcher, 0)
        added: set[bytes] = set()
        for path in paths:
            if path not in watched and path not in added:
                added.add(path)
                size_bytes += len(path)
        return added, len(watched) + len(added), size_bytes

    def count_in(self, top: bytes) -> int:
        """Return the number of (path, watcher) pairs at and below the top-level znode named `top`."""
        if self._counts_by_top is None:
            self._counts_by_top = {}
            for paths in self._modes.values():
                self.pulse()
                for path in paths:
                    _count(self._counts_by_top, path, 1)
        return self._counts_by_top.get(top, 0)

    def bytes_of(self, watcher: W) -> int:
        """Return the total length of the paths that `watcher` watches."""
        return self._path_bytes.get(watcher, 0)

    def memory_of(self, watcher: W) -> int:
        """Estimate the memory of a watcher's watches, excluding the shared index of recursive watches."""
        return WATCH_BYTES * self.count_of(watcher) + 2 * self.bytes_of(watcher)

    @property
    def data_count(self) -> int:
        """The number of (path, watcher) pairs with a data, persistent or recursive watch."""
        return self._data_count

    @property
    def children_count(self) -> int:
        """The number of (path, watcher) pairs with a child watch or a non-recursive persistent watch."""
        return self._children_count

    @property
    def data_path_count(self) -> int:
        """The number of distinct paths with a data, persistent or recursive watch."""
        return len(self._data)

    def all(self) -> Iterator[tuple[W, bytes, bool, bool]]:
        """Yield (watcher, path, is persistent, is recursive) for every watched path of every watcher."""
        for watcher, modes_by_path in self._modes.items():
            self.pulse()
            for path, modes in modes_by_path.items():
                yield watcher, path, modes >= _PERSISTENT, modes >= _RECURSIVE

    def data_paths_by_watcher(self) -> Iterator[tuple[W, Iterator[bytes]]]:
        """Yield each watcher that has data, persistent or recursive watches, with the paths of those watches."""
        for watcher, modes_by_path in self._modes.items():
            if any(modes & _IN_DATA_TABLE for modes in modes_by_path.values()):
                yield watcher, (path for path, modes in modes_by_path.items() if modes & _IN_DATA_TABLE)

    def data_watchers_by_path(self) -> Iterator[tuple[bytes, tuple[W, ...]]]:
        """Yield each path that has data, persistent or recursive watches, with its watchers."""
        for path in self._data:
            yield path, tuple(_watchers(self._data, path))


def _count(counts: dict[bytes, int], path: bytes, added: int) -> None:
    top = path[1:].partition(b"/")[0]
    if count := counts.pop(top, 0) + added:
        counts[top] = count


def _watchers(table: _Table, path: bytes) -> Iterable[Any]:
    held = table.get(path)
    if held is None:
        return ()
    return held if type(held) is dict else (held,)


def _add_watcher(table: _Table, path: bytes, watcher: Hashable) -> None:
    held = table.setdefault(path, watcher)
    if type(held) is dict:
        held[watcher] = None
    elif held is not watcher:
        table[path] = {held: None, watcher: None}


def _remove_watcher(table: _Table, path: bytes, watcher: Hashable) -> None:
    held = table[path]
    if type(held) is not dict:
        del table[path]
        return
    del held[watcher]
    if len(held) == 1:
        (table[path],) = held


def _set_watchers(table: _Table, path: bytes, staying: dict[Any, None]) -> None:
    """Replace the watchers of `path` with `staying`, or delete the entry if that is empty."""
    if len(staying) > 1:
        table[path] = staying
    elif staying:
        (table[path],) = staying
    else:
        del table[path]
