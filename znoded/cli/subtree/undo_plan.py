"""Plans an undo or `revert --deleted-only`, which keep the later changes of other clients. No I/O."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

from znoded.cli.subtree.access_rights import Rights
from znoded.cli.subtree.footprint import Footprint, acl_checksum, value_checksum
from znoded.cli.subtree.parent_acl import inherited_acl
from znoded.cli.subtree.paths import is_within, parent_path, tree_order, with_ancestors
from znoded.cli.subtree.plan import Difference, State, compare, is_same, stat_of
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import EMPTY_STAT, Znode
from znoded.common.acls import grants_more, has_no_other_readers, intersection, is_open
from znoded.tree.acl import CREATE, DELETE
from znoded.tree.znode import created_count

_CHANGED = "another client has changed it since"


def undo_difference(
    footprint: Footprint, root: str, old: State, now: State, rights: Rights, *, skip_denied: bool
) -> Difference:
    """Return the changes that undo a CLI command within `root`. Raises Refusal.

    `old` is the state before the command. `old` and `now` need only the paths that it changed (`footprint`) and their
    ancestors. `skip_denied` skips the znodes that this client may not read.
    """
    for path, ctime in footprint.landmarks.items():
        if path not in now or ((stat := now[path].stat) and stat.ctime != ctime):
            reason = f"this may be another cluster: {path} is not the znode that the command saw"
            raise Refusal(reason, "check --hosts; without --only, the old znodes are written in any case")
    paths = {path for path in (old if footprint.deletes_all else footprint.paths) if is_within(path, root)}
    difference = _Undo(footprint.limited_to(paths), old, now, rights).difference(skip_denied)
    if footprint.moved and (copies := _last_copies(footprint, old, {**now, **difference.then})):
        difference = _Undo(footprint.limited_to(paths - copies), old, now, rights).difference(skip_denied)
        left = dict.fromkeys(sorted(copies), "its value cannot go back to its old path")
        return replace(difference, left={**difference.left, **left})
    return difference


def _last_copies(footprint: Footprint, old: State, after: State) -> set[str]:
    """Return the znodes created by a `znoded mv` that its undo must not delete, as they hold the last copy of a value.

    `old` is the tree before the move, and `after` is the tree as the undo would leave it.
    """
    values = {path: each.value for path, each in after.items() if each.stat and not each.stat.ephemeral_owner}
    lost = (
        path for path in footprint.deleted if path not in old or path not in values or values[path] != old[path].value
    )
    return after.keys() & map(footprint.moved_to, lost)


class _Undo:
    """Decides for each path that a command changed whether to restore it, delete it or leave it alone."""

    def __init__(self, footprint: Footprint, old: State, now: State, rights: Rights) -> None:
        self._footprint = footprint
        self._old, self._now = old, now
        self._rights = rights
        self._restored: dict[str, Znode] = {}
        self._deleted: set[str] = set()
        self._left: dict[str, str] = {}
        for path in footprint.deleted:
            self._undo_deletion(path)
        changed_acls = set(footprint.changed_acls)
        for path in footprint.values.keys() - footprint.created:
            self._undo_change(path, path in changed_acls)
        self._undo_creations()

    def _undo_deletion(self, path: str) -> None:
        old, now = self._old.get(path), self._now.get(path)
        if old and self._footprint.moved:
            if (copy := self._now.get(self._footprint.moved_to(path))) is None:
                if now is None:
                    self._left[path] = "it was deleted after its move"
                return
            old = _moved_back(old, copy)
        if old is None:
            self._left[path] = "the old state lacks it"
        elif old.stat and old.stat.ephemeral_owner:
            return
        elif now is None or now.stat is None:  # `compare` rejects or skips an unreadable znode
            self._restored[path] = old
        elif not self._is_new(now):  # the command stopped before deleting this znode
            return
        elif (_is_placeholder(now) and _may_hold_value_of(now, old)) or is_unfinished(now, old, self._rights):
            self._restored[path] = old
        elif _content_of(now) != _content_of(old):
            self._left[path] = "it exists again, and keeps its present value and ACL"

    def _undo_change(self, path: str, with_acl: bool) -> None:
        old, now = self._old.get(path), self._now.get(path)
        if old is None or now is None:
            self._left[path] = "another client has deleted it since" if old else "the old state lacks it"
        elif not (old.stat and now.stat):
            self._restored[path] = old  # `compare` rejects or skips an unreadable znode
        elif now.value != old.value and not self._has_written_value(now):
            self._left[path] = _CHANGED
        elif self._has_written_acl(now):
            self._restored[path] = now._replace(value=old.value, acl=old.acl if with_acl else now.acl)
        elif has_no_other_readers(now.acl, old.acl):  # restoring exposes the old value to no new reader
            self._restored[path] = now._replace(value=old.value)
        else:
            self._left[path] = _CHANGED

    def _undo_creations(self) -> None:
        deleted_children = Counter[str]()
        for path in sorted(self._now.keys() & self._footprint.created, key=len, reverse=True):
            now = self._now[path]
            if now.stat and not (self._is_new(now) and self._has_written_value(now) and self._has_written_acl(now)):
                self._left[path] = _CHANGED
            elif now.stat and now.stat.num_children > deleted_children[path]:
                self._left[path] = "it has children that stay"
            elif deleted_children[path] and not now.value and self._forbids_deletion(parent_path(path)):
                self._left[path] = "the ACL above it is not known to allow its deletion"
            else:
                self._deleted.add(path)
                deleted_children[parent_path(path)] += 1

    def _forbids_deletion(self, path: str) -> bool:
        """Return whether `path` has an unreadable ACL or is known to deny DELETE. False if the command wrote it."""
        parent = self._now.get(path)
        return bool(parent and path not in self._footprint.acls and self._rights.missing(parent.acl, DELETE))

    def _is_new(self, znode: Znode) -> bool:
        return znode.stat is not None and znode.stat.czxid > self._footprint.revision

    def _has_written_value(self, znode: Znode) -> bool:
        return value_checksum(znode.value) == self._footprint.values[znode.path]

    def _has_written_acl(self, znode: Znode) -> bool:
        return acl_checksum(znode.acl) in self._footprint.acls[znode.path]

    def _new_parent(self, path: str, above: Znode | None) -> Znode:
        return Znode(path, EMPTY_STAT, b"", inherited_acl(path, above, self._rights.caller))

    def difference(self, skip_denied: bool) -> Difference:
        """Return the changes that restore or delete the chosen znodes, and recreate any missing ancestors."""
        old, now = self._old, self._now
        paths, then = with_ancestors([*self._restored, *self._deleted]), dict[str, Znode]()
        refilled = {parent_path(path) for path in self._restored if path not in now}
        for path in paths:
            if path in self._restored:
                then[path] = self._restored[path]
            elif path not in now:
                then[path] = old.get(path) or self._new_parent(path, then.get(parent_path(path)))
            elif now[path].stat and path not in self._deleted:
                then[path] = _with_counter_of(now[path], old.get(path, now[path])) if path in refilled else now[path]
        present = {path: now[path] for path in paths if path in now and (path in then or path in self._deleted)}
        difference = compare(then, present, skip_denied=skip_denied)
        recreated = (path for path in refilled & difference.then.keys() & now.keys() if self._is_new(now[path]))
        return replace(
            difference,
            replaced=[*difference.replaced, *recreated],
            guarded=[*difference.deleted, *difference.values, *difference.acls],
            left={**difference.left, **dict(sorted(self._left.items()))},
            is_move=bool(self._footprint.moved),
        )


def _moved_back(old: Znode, copy: Znode) -> Znode:
    """Return `old`, a moved znode's original, keeping any ACL restriction or higher sequence counter of its `copy`."""
    if not (old.stat and copy.stat):
        return Znode(old.path, None)
    if acl_checksum(old.acl) != acl_checksum(copy.acl) and grants_more(old.acl, copy.acl):
        old = old._replace(acl=intersection(old.acl, copy.acl) or old.acl)
    return _with_counter_of(old, copy) if created_count(copy.stat) > created_count(stat_of(old)) else old


def _is_placeholder(znode: Znode) -> bool:
    """Return whether a znode looks like a parent auto-created by a client library: empty, open and never modified."""
    stat = stat_of(znode)
    return is_open(znode.acl) and not (znode.value or stat.version or stat.aversion or stat.ephemeral_owner)


def _may_hold_value_of(now: Znode, old: Znode) -> bool:
    """Return whether the value of `old` would expire in `now` as it did before, or never in both."""
    return (now.kind or None) == (old.kind or None)


def only_deleted(old: State, now: State, top: str, rights: Rights, *, skip_denied: bool) -> Difference:
    """Return the changes that recreate the `old` znodes that are missing from `now`. `old` may be in any order.

    Only those znodes and their ancestors up to `top` are compared, so other changes do not matter. Raises Refusal.
    """
    old = {path: znode for path, znode in old.items() if not (znode.stat and znode.stat.ephemeral_owner)}
    then = {path: znode for path, znode in old.items() if path not in now or is_unfinished(now[path], znode, rights)}
    parents = [path for path in set(map(parent_path, then)) if path in old and path not in then]
    for path in list(then):
        while path != top and (path := parent_path(path)) not in then:
            then[path] = now.get(path, Znode(path, None))  # missing from both states if ACLs hide its deletion
    then |= {path: _with_counter_of(now[path], old[path]) for path in parents}
    then = dict(sorted(then.items(), key=lambda each: tree_order(each[0])))
    difference = compare(then, {path: now[path] for path in then if path in now}, skip_denied=skip_denied)
    left = dict(difference.left)
    for path in sorted((old.keys() & now.keys()).difference(difference.acls)):
        is_untouched = now[path].stat and old[path].stat and is_same(now[path], old[path])
        if not is_untouched and _content_of(now[path]) != _content_of(old[path]):
            left.setdefault(path, "it exists again, and keeps its present value and ACL")
    replaced = [*difference.replaced, *(path for path in parents if path in difference.then)]
    return replace(difference, guarded=difference.acls, replaced=replaced, left=left)


def _with_counter_of(parent: Znode, old: Znode) -> Znode:
    """Return `parent` with the sequence counter of its earlier version `old`, so that child names are not reused."""
    if not (parent.stat and old.stat):
        return parent
    stat = parent.stat._replace(cversion=old.stat.cversion, num_children=old.stat.num_children, ephemeral_owner=0)
    return parent._replace(stat=stat)


def _content_of(znode: Znode) -> object:
    """Return what two znodes must share to be equal: value, ACL without password hashes, and ephemeral owner."""
    return znode.value, acl_checksum(znode.acl), znode.stat and znode.stat.ephemeral_owner


def is_unfinished(now: Znode, then: Znode, rights: Rights) -> bool:
    """Return whether the znode `now` is a restored copy of `then` that an interrupted `znoded revert` left unfinished.

    Such a znode still has the extra ACL entries that this client (`rights`) added in order to create its children.
    """
    is_new = now.stat is not None and not (now.stat.version or now.stat.aversion) and now.value == then.value
    is_temporary = is_new and set(now.acl) == {*then.acl, *rights.own_entries()}
    return is_temporary and bool(rights.missing(then.acl, CREATE | DELETE))
