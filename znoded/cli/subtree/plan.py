"""Plans `revert`, `apply`, `cp` and `mv`: compares current and desired znodes, and orders the writes. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import Any, TypeVar

import click

from znoded.cli.output import printable
from znoded.cli.subtree.access_rights import Rights, has_no_other_readers, intersection, without_hashes
from znoded.cli.subtree.acl_text import lacks_hash
from znoded.cli.subtree.conditional_writes import Action, Write, steps
from znoded.cli.subtree.tree_reader import Znode, parent_path, tree_order
from znoded.common.lock_queue import sequence_of
from znoded.jute.stat import Stat
from znoded.tree.acl import ADMIN, CREATE, DELETE, WRITE
from znoded.tree.create import CONTAINER
from znoded.tree.znode import created_count

T = TypeVar("T")
#: A subtree's znodes by path, parents first. The children of an unreadable znode are missing.
State = Mapping[str, Znode]
#: The placeholder Stat of a znode that does not exist yet.
EMPTY_STAT = Stat(*[0] * len(Stat._fields))
AUTH_ADVICE = "give --auth with an identity that may, or --data-dir to be the superuser"


class Refusal(click.ClickException):
    """An error found before the first write, so that nothing has been changed."""

    def __init__(self, reason: str, advice: str = "") -> None:
        super().__init__(printable(f"{reason}; nothing was changed" + (f"; {advice}" if advice else "")))


def stat_of(znode: Znode) -> Stat:
    """Return the Stat of a znode that is known to be readable."""
    assert znode.stat is not None
    return znode.stat


class Difference:
    """The changes that turn the current state `now` into the desired state `then`, as lists of paths, parents first.

    `left` maps each skipped path to the reason. Raises Refusal if ACLs hide a znode, unless `skip_denied`.
    """

    def __init__(self, then: State, now: State, *, skip_denied: bool) -> None:
        self.left = dict(_hidden_znodes(then, now))
        for path, reason in () if skip_denied else self.left.items():
            raise Refusal(f"{path}: {reason}", f"{AUTH_ADVICE}; --skip-denied leaves it as it is")
        holding = [path for path, znode in now.items() if path in self.left or stat_of(znode).ephemeral_owner]
        self.now = now = without_subtrees(now, self.left)
        then = {
            path: znode
            for path, znode in without_subtrees(then, self.left).items()
            if not stat_of(znode).ephemeral_owner
        }
        taken = [path for path in holding if path in then]
        self.left |= dict.fromkeys(taken, "it is ephemeral now, so neither it nor its children are restored")
        self.then = without_subtrees(then, set(taken))
        staying = {"/", *holding}
        for path in holding:
            while (path := parent_path(path)) in now and path not in staying:
                staying.add(path)
                if path not in self.then:
                    self.left[path] = "it stays for an ephemeral or a hidden znode below it"
        extra = [path for path in now if path not in self.then]
        self.deleted = [path for path in extra if path not in staying]
        self.created = [path for path in self.then if path not in now]
        self.values = [path for path, znode in self.then.items() if path in now and now[path].value != znode.value]
        self.acls = [path for path, znode in self.then.items() if path in now and _acls_differ(now[path], znode)]
        for path in (*self.created, *self.acls):
            if not self.then[path].acl:
                raise Refusal(f"{path} had an ACL too long for the history to keep", "use --from-backup")
        #: The sequence counters to advance: path -> (value after the other writes, required value).
        self.counters: dict[str, tuple[int, int]] = {}
        #: The paths to check for concurrent changes. A conflict stops the writes.
        self.guarded = list(now)
        #: Whether this is a move: the znodes to delete hold the only copies of the znodes to create.
        self.is_move = False
        #: The paths in `then` whose znode has since been deleted, even if it was recreated.
        self.replaced = [path for path, znode in self.then.items() if path not in now or not _is_same(now[path], znode)]

    def kind(self, path: str) -> int | None:
        """Return the `Znode.kind` (container or TTL) that a path will have. An existing znode keeps its kind."""
        return self.now.get(path, self.then[path]).kind

    def plan_counters(self, highest: Mapping[str, int], max_steps: int) -> None:
        """Record in `counters` the parents whose sequence counter must be raised, so that no number is used twice.

        `highest` maps a path to the highest counter that an earlier, deleted znode at that path had reached.
        """
        wanted = {path: max(created_count(stat_of(znode)), highest.get(path, 0)) for path, znode in self.then.items()}
        reached = Counter(map(parent_path, self.created))
        reached.update({path: created_count(stat_of(self.now[path])) for path in self.then if path in self.now})
        for path in self.created:
            parent, number = parent_path(path), sequence_of(path.encode())
            # A ten-digit suffix far beyond the parent's counter is a timestamp or an id, not a sequence number.
            if parent in wanted and number is not None and wanted[parent] <= number < reached[parent] + max_steps:
                wanted[parent] = number + 1
        self.counters = {path: (reached[path], number) for path, number in wanted.items() if number > reached[path]}
        # Skip a distant counter of an empty container, such as a busy lock's: the server will soon remove the znode.
        parents = set(map(parent_path, self.then))
        for path, number in wanted.items():
            if self.kind(path) == CONTAINER and path not in parents and number - reached[path] > max_steps:
                del self.counters[path]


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
    then |= {path: with_counter_of(now[path], old[path]) for path in parents}
    then = dict(sorted(then.items(), key=lambda each: tree_order(each[0])))
    difference = Difference(then, {path: now[path] for path in then if path in now}, skip_denied=skip_denied)
    difference.guarded = difference.acls
    difference.replaced += [path for path in parents if path in difference.then]
    for path in sorted((old.keys() & now.keys()).difference(difference.acls)):
        is_untouched = now[path].stat and old[path].stat and _is_same(now[path], old[path])
        if not is_untouched and content_of(now[path]) != content_of(old[path]):
            difference.left.setdefault(path, "it exists again, and keeps its present value and ACL")
    return difference


def with_counter_of(parent: Znode, old: Znode) -> Znode:
    """Return `parent` with the sequence counter of its earlier version `old`, so that child names are not reused."""
    if not (parent.stat and old.stat):
        return parent
    stat = parent.stat._replace(cversion=old.stat.cversion, num_children=old.stat.num_children, ephemeral_owner=0)
    return parent._replace(stat=stat)


def content_of(znode: Znode) -> object:
    """Return what two znodes must share to be equal: value, ACL without password hashes, and ephemeral owner."""
    return znode.value, without_hashes(znode.acl), znode.stat and znode.stat.ephemeral_owner


def is_unfinished(now: Znode, then: Znode, rights: Rights) -> bool:
    """Return whether the znode `now` is a restored copy of `then` that an interrupted `znoded revert` left unfinished.

    Such a znode still has the extra ACL entries that this client (`rights`) added in order to create its children.
    """
    is_new = now.stat is not None and not (now.stat.version or now.stat.aversion) and now.value == then.value
    is_temporary = is_new and set(now.acl) == {*then.acl, *rights.own_entries()}
    return is_temporary and bool(rights.missing(then.acl, CREATE | DELETE))


def _hidden_znodes(then: State, now: State) -> Iterator[tuple[str, str]]:
    """Yield (path, reason) for each znode to skip, as this client may not read it or the password hashes in its ACL."""
    for when, state in ("was then", then), ("is now", now):
        denied = (path for path, znode in state.items() if znode.stat is None)
        yield from ((path, f"permission denied: this identity may not read it as it {when}") for path in denied)
    for path, znode in then.items():
        ends = [znode, *([now[path]] if path in now else [])]
        is_compared = all(each.stat and not each.stat.ephemeral_owner for each in ends)
        if is_compared and any(map(hides_hashes, ends)) and (path not in now or _acls_differ(now[path], znode)):
            yield path, "only the admin permission shows the password hashes of its ACL"


def without_subtrees(state: Mapping[str, T], tops: Container[str]) -> dict[str, T]:
    """Return a copy of `state` without the subtrees rooted at `tops`. `state` must list parents first."""
    gone: set[str] = set()
    for path in state:
        if path in tops or parent_path(path) in gone:
            gone.add(path)
    return {path: znode for path, znode in state.items() if path not in gone}


def _is_same(now: Znode, then: Znode) -> bool:
    return (stat_of(now).czxid, stat_of(now).ctime) == (stat_of(then).czxid, stat_of(then).ctime)


def hides_hashes(znode: Znode) -> bool:
    """Return whether the server masked the password hashes in the znode's ACL."""
    return any(entry.id.id.endswith(":x") for entry in znode.acl if lacks_hash(entry))


def _acls_differ(now: Znode, then: Znode) -> bool:
    if not (hides_hashes(now) or hides_hashes(then)):
        return set(now.acl) != set(then.acl)
    is_untouched = _is_same(now, then) and stat_of(now).aversion == stat_of(then).aversion
    return not is_untouched or without_hashes(now.acl) != without_hashes(then.acl)


class Plan:
    """The ordered writes that turn the current znodes into the desired ones. Raises Refusal if ACLs forbid them.

    A znode's ACL must allow the writes without exposing a value to a new reader. If neither its final nor its current
    ACL does, it gets a temporary one: the intersection of both, plus entries for this client. If the command is
    interrupted, the next run repairs a temporary ACL like any other difference.
    """

    def __init__(self, difference: Difference, rights: Rights, root: str, *above: Znode | None) -> None:
        """Plan the writes for `difference`. `above` has the parent of each changed subtree, or None if unreadable."""
        self._difference = difference
        then, now = difference.then, difference.now
        needs: dict[str, int] = {}
        for paths, perms in (
            (map(parent_path, difference.created), CREATE),
            (map(parent_path, difference.deleted), DELETE),
            (difference.counters, CREATE | DELETE),
            (difference.values, WRITE),
        ):
            for path in paths:
                needs[path] = needs.get(path, 0) | perms
        #: The ACLs to set before the other writes, and the paths that get their final ACL after those writes.
        self._first: dict[str, Sequence[Any]] = {}
        self._last: list[str] = []
        self.temporary: list[str] = []
        #: Whether to delete after creating. Set for a non-atomic move, so that an interruption loses no znode.
        self.deletes_last = False
        for path in difference.acls:
            old, new, needed = now[path].acl, then[path].acl, needs.pop(path, 0)
            _require_perms(rights, now[path], ADMIN)
            if not rights.missing(new, needed) and (not needed & WRITE or has_no_other_readers(new, old)):
                self._first[path] = new
                continue
            self._last.append(path)
            if rights.missing(old, needed) or (needed & WRITE and not has_no_other_readers(old, new)):
                self._first[path] = [*intersection(old, new), *rights.own_entries()]
                self.temporary.append(path)
        outside = {each.path: each for each in above if each}
        for path, needed in needs.items():
            if path in now or path not in then:
                if existing := now.get(path, outside.get(path)):
                    _require_perms(rights, existing, needed)
            elif len(path) < len(root):  # above `root`, a later run would not remove a temporary entry
                _require_perms(rights, then[path], needed)
            elif rights.missing(then[path].acl, needed):
                self._first[path] = [*then[path].acl, *rights.own_entries()]
                self._last.append(path)
                self.temporary.append(path)

    def __len__(self) -> int:
        difference = self._difference
        step_count = sum(wanted - reached for reached, wanted in difference.counters.values())
        acl_count = sum(path in difference.now for path in self._first) + len(self._last)
        return len(difference.created) + len(difference.deleted) + len(difference.values) + acl_count + step_count

    def __iter__(self) -> Iterator[Write]:
        """Yield the writes in execution order, with those that free quota ahead of those that use it.

        Raising a sequence counter creates temporary children, which need quota, so it is done before the real children
        are created. A container or TTL znode gets its real children first, or the server could remove it as empty.
        """
        difference = self._difference
        then, now = difference.then, difference.now
        yield from (
            Write(Action.SET_ACL, Znode(path, None, acl=acl)) for path, acl in self._first.items() if path in now
        )
        deletions = (
            Write(Action.DELETE, Znode(path, None, kind=now[path].kind)) for path in reversed(difference.deleted)
        )
        if not self.deletes_last:
            yield from deletions
        for path in sorted(
            difference.values, key=lambda path: len(then[path].value or b"") - len(now[path].value or b"")
        ):
            yield Write(Action.SET_VALUE, then[path])
        for path, znode in then.items():
            if path not in now:
                yield Write(Action.CREATE, znode._replace(acl=self._first.get(path, znode.acl)))
            if path in difference.counters and difference.kind(path) is None:
                reached, wanted = difference.counters[path]
                counter = created_count(stat_of(now[path])) if path in now else 0
                yield from steps(path, counter, counter + wanted - reached)
        for path, (reached, wanted) in difference.counters.items():
            if (kind := difference.kind(path)) is not None:
                yield from steps(path, reached, wanted, kind)
        if self.deletes_last:
            yield from deletions
        for path in self._last:
            yield Write(Action.SET_ACL, Znode(path, None, acl=then[path].acl, kind=difference.kind(path)))


def _require_perms(rights: Rights, znode: Znode, needed: int) -> None:
    if missing := rights.missing(znode.acl, needed):
        names = " and ".join(str(perm.name).lower() for perm in missing)
        raise Refusal(f"{znode.path}: permission denied: its ACL does not give this identity {names}", AUTH_ADVICE)
