"""Plans `revert`, `apply`, `cp` and `mv`: the difference between two states, and the writes that remove it. No I/O."""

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
#: By path, parents first. The children of a znode that cannot be read are missing.
State = Mapping[str, Znode]
#: Of a znode that does not exist yet.
BLANK_STAT = Stat(*[0] * len(Stat._fields))
WAY_IN = "give --auth with an identity that may, or --data-dir to be the superuser"


class Refusal(click.ClickException):
    """A reason, found before the first write, why the change cannot be complete."""

    def __init__(self, reason: str, way_out: str = "") -> None:
        super().__init__(printable(f"{reason}; nothing was changed" + (f"; {way_out}" if way_out else "")))


def stat_of(znode: Znode) -> Stat:
    """Of a znode that could be read."""
    assert znode.stat is not None
    return znode.stat


class Difference:
    """The paths that differ, each list with parents first. `left` says why a znode cannot become what it was.

    Raises Refusal if a znode is hidden, unless `skip_denied`.
    """

    def __init__(self, then: State, now: State, *, skip_denied: bool) -> None:
        self.left = dict(_hidden(then, now))
        for path, reason in () if skip_denied else self.left.items():
            raise Refusal(f"{path}: {reason}", f"{WAY_IN}; --skip-denied leaves it as it is")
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
        #: By path: the sequence counter that it would have without steps, and the one that it needs.
        self.counters: dict[str, tuple[int, int]] = {}
        #: The writes stop at one of these znodes if another client has changed it meanwhile.
        self.guarded = list(now)
        #: Whether the deleted znodes have the only copies of the created ones.
        self.is_move = False
        #: The znodes that have been deleted since, whether or not their path exists again.
        self.replaced = [path for path, znode in self.then.items() if path not in now or not _is_same(now[path], znode)]

    def kind(self, path: str) -> int | None:
        """That of a znode of `then` after the revert. One that exists keeps its own."""
        return self.now.get(path, self.then[path]).kind

    def keep_counters(self, highest: Mapping[str, int], steps_most: int) -> None:
        """Fill `counters`. `highest` has the counters of deleted incarnations."""
        wanted = {path: max(created_count(stat_of(znode)), highest.get(path, 0)) for path, znode in self.then.items()}
        reached = Counter(map(parent_path, self.created))
        reached.update({path: created_count(stat_of(self.now[path])) for path in self.then if path in self.now})
        for path in self.created:
            parent, number = parent_path(path), sequence_of(path.encode())
            # Ten digits far beyond the parent's counter are no sequence number, but a time or an id.
            if parent in wanted and number is not None and wanted[parent] <= number < reached[parent] + steps_most:
                wanted[parent] = number + 1
        self.counters = {path: (reached[path], number) for path, number in wanted.items() if number > reached[path]}
        # An empty container, as of a busy lock, is about to be removed with its counter.
        parents = set(map(parent_path, self.then))
        for path, number in wanted.items():
            if self.kind(path) == CONTAINER and path not in parents and number - reached[path] > steps_most:
                del self.counters[path]


def only_deleted(old: State, now: State, top: str, rights: Rights, *, skip_denied: bool) -> Difference:
    """The difference that creates those of the `old` znodes which are missing now. `old` may be in any order.

    It has only these and their ancestors up to `top`, so no other znode can be in its way. Raises Refusal.
    """
    old = {path: znode for path, znode in old.items() if not (znode.stat and znode.stat.ephemeral_owner)}
    then = {path: znode for path, znode in old.items() if path not in now or is_unfinished(now[path], znode, rights)}
    parents = [path for path in set(map(parent_path, then)) if path in old and path not in then]
    for path in list(then):
        while path != top and (path := parent_path(path)) not in then:
            then[path] = now.get(path, Znode(path, None))  # in neither state if its deletion is hidden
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
    """Return a parent with its old sequence counter. If it was created again, new names would meet restored ones."""
    if not (parent.stat and old.stat):
        return parent
    stat = parent.stat._replace(cversion=old.stat.cversion, num_children=old.stat.num_children, ephemeral_owner=0)
    return parent._replace(stat=stat)


def content_of(znode: Znode) -> object:
    """Return the value, the ACL without password hashes, and the owner, for a comparison."""
    return znode.value, without_hashes(znode.acl), znode.stat and znode.stat.ephemeral_owner


def is_unfinished(now: Znode, then: Znode, rights: Rights) -> bool:
    """Whether an interrupted revert has left a znode with its temporary ACL."""
    is_new = now.stat is not None and not (now.stat.version or now.stat.aversion) and now.value == then.value
    is_temporary = is_new and set(now.acl) == {*then.acl, *rights.own_entries()}
    return is_temporary and bool(rights.missing(then.acl, CREATE | DELETE))


def _hidden(then: State, now: State) -> Iterator[tuple[str, str]]:
    """The znodes of which too little can be read, and why."""
    for when, state in ("was then", then), ("is now", now):
        denied = (path for path, znode in state.items() if znode.stat is None)
        yield from ((path, f"permission denied: this identity may not read it as it {when}") for path in denied)
    for path, znode in then.items():
        ends = [znode, *([now[path]] if path in now else [])]
        is_compared = all(each.stat and not each.stat.ephemeral_owner for each in ends)
        if is_compared and any(map(hides_hashes, ends)) and (path not in now or _acls_differ(now[path], znode)):
            yield path, "only the admin permission shows the password hashes of its ACL"


def without_subtrees(state: Mapping[str, T], tops: Container[str]) -> dict[str, T]:
    """A state without these subtrees."""
    gone: set[str] = set()
    for path in state:
        if path in tops or parent_path(path) in gone:
            gone.add(path)
    return {path: znode for path, znode in state.items() if path not in gone}


def _is_same(now: Znode, then: Znode) -> bool:
    return (stat_of(now).czxid, stat_of(now).ctime) == (stat_of(then).czxid, stat_of(then).ctime)


def hides_hashes(znode: Znode) -> bool:
    """Whether its ACL was read without the password hashes."""
    return any(entry.id.id.endswith(":x") for entry in znode.acl if lacks_hash(entry))


def _acls_differ(now: Znode, then: Znode) -> bool:
    if not (hides_hashes(now) or hides_hashes(then)):
        return set(now.acl) != set(then.acl)
    is_untouched = _is_same(now, then) and stat_of(now).aversion == stat_of(then).aversion
    return not is_untouched or without_hashes(now.acl) != without_hashes(then.acl)


class Plan:
    """The order of the writes. Raises Refusal if the ACLs do not allow them.

    A znode has its final ACL from the start if that allows the other writes and exposes no value to a new reader. Else
    it keeps its present ACL until the end, on the same conditions. Else it has a temporary one meanwhile: what both
    grant, and entries for the caller. That is an ordinary difference for the next run, if this one is interrupted.
    """

    def __init__(self, difference: Difference, rights: Rights, root: str, *above: Znode | None) -> None:
        """`above` has the parent of each top znode of the difference, or None if it cannot be read."""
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
        #: The ACLs to have before the other writes, and the paths that get their final one after them.
        self._first: dict[str, Sequence[Any]] = {}
        self._last: list[str] = []
        self.temporary: list[str] = []
        #: Set it for a move that takes several transactions, so that no interruption loses a znode.
        self.deletes_last = False
        for path in difference.acls:
            old, new, needed = now[path].acl, then[path].acl, needs.pop(path, 0)
            _require(rights, now[path], ADMIN)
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
                    _require(rights, existing, needed)
            elif len(path) < len(root):  # a later run would not come by here to remove a temporary entry
                _require(rights, then[path], needed)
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
        """What frees quota comes first. A counter is advanced before the children are there, since a step needs quota.

        That of a container or a TTL znode is advanced after them, or the server would remove it meanwhile.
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


def _require(rights: Rights, znode: Znode, needed: int) -> None:
    if missing := rights.missing(znode.acl, needed):
        names = " and ".join(str(perm.name).lower() for perm in missing)
        raise Refusal(f"{znode.path}: permission denied: its ACL does not give this identity {names}", WAY_IN)
