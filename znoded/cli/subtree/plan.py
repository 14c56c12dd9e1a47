"""Plans `revert`, `apply`, `cp` and `mv`: compares current and desired znodes, and orders the writes. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, TypeVar

from kazoo.exceptions import NoNodeError

from znoded.cli.subtree.access_rights import Rights
from znoded.cli.subtree.acl_comparison import hides_hashes, without_hashes
from znoded.cli.subtree.paths import parent_path
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import Znode
from znoded.cli.subtree.writes import Action, Plan, Write
from znoded.common.acls import has_no_other_readers, intersection
from znoded.common.lock_queue import sequence_of
from znoded.jute.stat import Stat
from znoded.tree.acl import ADMIN, CREATE, DELETE, WRITE
from znoded.tree.create import CONTAINER
from znoded.tree.znode import created_count

T = TypeVar("T")
#: A subtree's znodes by path, parents first. The children of an unreadable znode are missing.
State = Mapping[str, Znode]
AUTH_ADVICE = "give --auth with an identity that may, or --data-dir to be the superuser"


def stat_of(znode: Znode) -> Stat:
    """Return the Stat of a znode that is known to be readable."""
    assert znode.stat is not None
    return znode.stat


@dataclass(frozen=True)
class Difference:
    """The changes that turn the current state `now` into the desired state `then`, as lists of paths, parents first."""

    then: State
    now: State
    created: Sequence[str]
    deleted: Sequence[str]
    values: Sequence[str]
    acls: Sequence[str]
    #: Path -> the reason for which it is skipped.
    left: Mapping[str, str]
    #: The paths to check for concurrent changes. A conflict stops the writes.
    guarded: Sequence[str]
    #: The paths in `then` whose znode has since been deleted, even if it was recreated.
    replaced: Sequence[str]
    #: The sequence counters to advance: path -> the numbers that remain to be used up after the other writes.
    counters: Mapping[str, range] = field(default_factory=dict)
    #: Whether this is a move: the znodes to delete hold the only copies of the znodes to create.
    is_move: bool = False
    #: Whether it brings back old znodes. One whose value and ACL do not fit into one request is then created in two.
    restores: bool = False

    def kind(self, path: str) -> int | None:
        """Return the `Znode.kind` (container or TTL) that a path has or will have. An existing znode keeps its kind."""
        return (self.now.get(path) or self.then[path]).kind


def compare(then: State, now: State, *, skip_denied: bool) -> Difference:
    """Return the changes that turn `now` into `then`. Raises Refusal if ACLs hide a znode, unless `skip_denied`."""
    left = dict(_hidden_znodes(then, now))
    for path, reason in () if skip_denied else left.items():
        raise Refusal(f"{path}: {reason}", f"{AUTH_ADVICE}; --skip-denied leaves it as it is")
    holding = [path for path, znode in now.items() if path in left or stat_of(znode).ephemeral_owner]
    now = without_subtrees(now, left)
    then = {path: znode for path, znode in without_subtrees(then, left).items() if not stat_of(znode).ephemeral_owner}
    taken = [path for path in holding if path in then]
    left |= dict.fromkeys(taken, "it is ephemeral now, so neither it nor its children are restored")
    then = without_subtrees(then, set(taken))
    staying = {"/", *holding}
    for path in holding:
        while (path := parent_path(path)) in now and path not in staying:
            staying.add(path)
            if path not in then:
                left[path] = "it stays for an ephemeral or a hidden znode below it"
    created = [path for path in then if path not in now]
    deleted = [path for path in now if path not in then and path not in staying]
    values = [path for path, znode in then.items() if path in now and now[path].value != znode.value]
    acls = [path for path, znode in then.items() if path in now and _acls_differ(now[path], znode)]
    for path in (*created, *acls):
        if not then[path].acl:
            raise Refusal(f"{path} had an ACL too long for the history to keep", "use --from-backup")
    replaced = [path for path, znode in then.items() if path not in now or not is_same(now[path], znode)]
    return Difference(then, now, created, deleted, values, acls, left, list(now), replaced)


def with_counters(
    difference: Difference, highest: Mapping[str, int], max_steps: int
) -> tuple[Difference, dict[str, int]]:
    """Add the sequence counters that must be raised, so that no number is used twice. Each step takes a write.

    `highest` maps a path to the highest counter that an earlier, deleted znode at that path had reached. Counters that
    are more than `max_steps` behind are left out, and returned with their distance.
    """
    then, now = difference.then, difference.now
    wanted = {path: max(created_count(stat_of(znode)), highest.get(path, 0)) for path, znode in then.items()}
    reached = Counter(map(parent_path, difference.created))
    reached.update({path: created_count(stat_of(now[path])) for path in then if path in now})
    for path in difference.created:
        parent, number = parent_path(path), sequence_of(path.encode())
        # A ten-digit suffix far beyond the parent's counter is a timestamp or an id, not a sequence number.
        if parent in wanted and number is not None and wanted[parent] <= number < reached[parent] + max_steps:
            wanted[parent] = number + 1
    near, far, parents = dict[str, range](), dict[str, int](), set(map(parent_path, then))
    for path, number in wanted.items():
        if number - reached[path] > max_steps:
            if difference.kind(path) != CONTAINER or path in parents:  # the server soon removes an empty container
                far[path] = number - reached[path]
        elif number > reached[path]:
            near[path] = range(reached[path], number)
    return replace(difference, counters=near), far


def _hidden_znodes(then: State, now: State) -> Iterator[tuple[str, str]]:
    """Yield (path, reason) for each znode to skip, as this client may not read it or the password hashes in its ACL."""
    for when, state in ("was then", then), ("is now", now):
        denied = (path for path, znode in state.items() if znode.stat is None)
        yield from ((path, f"permission denied: this identity may not read it as it {when}") for path in denied)
    for path, znode in then.items():
        if path not in now and not hides_hashes(znode):
            continue
        ends = [znode, *([now[path]] if path in now else [])]
        is_compared = all(each.stat and not each.stat.ephemeral_owner for each in ends)
        if is_compared and any(map(hides_hashes, ends)) and (path not in now or _acls_differ(now[path], znode)):
            yield path, "only the admin permission shows the password hashes of its ACL"


def without_subtrees(state: Mapping[str, T], tops: Container[str]) -> dict[str, T]:
    """Return a copy of `state` without the subtrees rooted at `tops`. `state` must list parents first."""
    if not tops:
        return dict(state)
    gone: set[str] = set()
    for path in state:
        if path in tops or parent_path(path) in gone:
            gone.add(path)
    return {path: znode for path, znode in state.items() if path not in gone}


def is_same(now: Znode, then: Znode) -> bool:
    """Return whether two states are of one znode, which was not deleted and created again between them."""
    return (stat_of(now).czxid, stat_of(now).ctime) == (stat_of(then).czxid, stat_of(then).ctime)


def _acls_differ(now: Znode, then: Znode) -> bool:
    if not (hides_hashes(now) or hides_hashes(then)):
        return set(now.acl) != set(then.acl)
    is_untouched = is_same(now, then) and stat_of(now).aversion == stat_of(then).aversion
    return not is_untouched or without_hashes(now.acl) != without_hashes(then.acl)


def plan_writes(
    difference: Difference,
    rights: Rights,
    root: str,
    above: Znode | None = None,
    *,
    deletes_last: bool = False,
    created_empty: Collection[str] = (),
) -> Plan:
    """Order the writes for `difference`, those that free quota first. Raises Refusal if ACLs forbid one.

    `above` is the parent of the changed subtree, if readable. `deletes_last` is for a move in several steps, so that
    an interruption loses no znode. The new znodes in `created_empty` get their value by a second write.
    """
    then, now, counters = difference.then, difference.now, difference.counters
    first, last, temporary = _acls_for_writing(difference, rights, root, above, created_empty)

    def write(action: Action, path: str, acl: Sequence[Any] = (), numbers: range = range(1)) -> Write:
        may_vanish = difference.kind(path) is not None  # the server removes a container or TTL znode by itself
        return Write(action, Znode(path, None, acl=acl), (NoNodeError,) if may_vanish else (), numbers)

    deletions = [write(Action.DELETE, path) for path in reversed(difference.deleted)]
    writes = [Write(Action.SET_ACL, Znode(path, None, acl=acl)) for path, acl in first.items() if path in now]
    writes += [] if deletes_last else deletions
    by_growth = sorted(difference.values, key=lambda path: len(then[path].value or b"") - len(now[path].value or b""))
    writes += (Write(Action.SET_VALUE, then[path]) for path in by_growth)
    for path, znode in then.items():
        if path not in now:
            writes.append(Write(Action.CREATE, znode._replace(acl=first[path]) if path in first else znode))
        if path in counters and difference.kind(path) is None:  # the steps need quota, so the real children follow
            start = created_count(stat_of(now[path])) if path in now else 0
            writes.append(write(Action.STEP, path, numbers=range(start, start + len(counters[path]))))
    # A container or TTL znode gets its real children first, or the server could remove it as empty.
    writes += (write(Action.STEP, path, (), counters[path]) for path in counters if difference.kind(path) is not None)
    writes += deletions if deletes_last else []
    writes += (write(Action.SET_ACL, path, then[path].acl) for path in last)
    expected = {path: stat_of(now[path]) for path in difference.guarded}
    return Plan(tuple(writes), expected, is_guarded=True, temporary=tuple(temporary)).creating_empty(created_empty)


def _acls_for_writing(
    difference: Difference, rights: Rights, root: str, above: Znode | None, created_empty: Collection[str]
) -> tuple[dict[str, Sequence[Any]], list[str], list[str]]:
    """Return the ACLs to set before the other writes, the paths that get theirs afterwards, and the temporary ones.

    A znode's ACL must allow the writes without exposing a value to a new reader. If neither its final nor its current
    ACL does, it gets a temporary one: the intersection of both, plus entries for this client. If the command is
    interrupted, the next run repairs a temporary ACL like any other difference.
    """
    then, now = difference.then, difference.now
    needs: dict[str, int] = {}
    for paths, perms in (
        (map(parent_path, difference.created), CREATE),
        (map(parent_path, difference.deleted), DELETE),
        (difference.counters, CREATE | DELETE),
        ([*difference.values, *created_empty], WRITE),
    ):
        for path in paths:
            needs[path] = needs.get(path, 0) | perms
    first, last, temporary = dict[str, Sequence[Any]](), list[str](), list[str]()
    for path in difference.acls:
        old, new, needed = now[path].acl, then[path].acl, needs.pop(path, 0)
        require_perms(rights, now[path], ADMIN)
        if not rights.missing(new, needed) and (not needed & WRITE or has_no_other_readers(new, old)):
            first[path] = new
            continue
        last.append(path)
        if rights.missing(old, needed) or (needed & WRITE and not has_no_other_readers(old, new)):
            first[path] = [*intersection(old, new), *rights.own_entries()]
            temporary.append(path)
    for path, needed in needs.items():
        if path in now or path not in then:
            if existing := now.get(path, above if above and above.path == path else None):
                require_perms(rights, existing, needed)
        elif len(path) < len(root):  # above `root`, a later run would not remove a temporary entry
            require_perms(rights, then[path], needed)
        elif rights.missing(then[path].acl, needed):
            first[path] = [*then[path].acl, *rights.own_entries()]
            last.append(path)
            temporary.append(path)
    return first, last, temporary


def require_perms(rights: Rights, znode: Znode, needed: int) -> None:
    """Raise Refusal if the znode's ACL denies this client one of the `needed` permissions."""
    if missing := rights.missing(znode.acl, needed):
        names = " and ".join(str(perm.name).lower() for perm in missing)
        raise Refusal(f"{znode.path}: permission denied: its ACL does not give this identity {names}", AUTH_ADVICE)
