"""Chooses ACLs for the parents that a command creates, and warns when a command makes a znode more accessible."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import filterfalse
from typing import Any

from kazoo.security import ACL

from znoded.cli.output import warn
from znoded.cli.subtree.access_rights import Rights, grants_more, is_open
from znoded.cli.subtree.acl_text import lacks_hash
from znoded.cli.subtree.paths import parent_path, with_ancestors
from znoded.cli.subtree.plan import EMPTY_STAT, Refusal, State, hides_hashes
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.common.units import counted
from znoded.jute.ops import Perm
from znoded.tree.acl import CREATE, DELETE, READ


def new_parent(path: str, above: Znode | None, rights: Rights) -> Znode:
    """Return an empty znode to create as a missing parent, with the ACL of its ancestor `above`. Raises Refusal.

    Entries with a hidden password hash are left out. If the rest would lock this client out, entries for its logins, or
    else for its IP address, are added.
    """
    acl = list(filterfalse(lacks_hash, above.acl if above else ()))
    if not acl or rights.missing(acl, CREATE | DELETE | READ):
        acl += [ACL(int(Perm.ALL), each.id) if each.perms else each for each in rights.own_entries()]
    if not acl:  # ZooKeeper before 3.7 has no whoAmI
        advice = "create it first, or give --auth with any digest login, or give cp or mv --open-parents"
        raise Refusal(f"the ACL above {path} cannot be read", advice)
    return Znode(path, EMPTY_STAT, b"", acl)


def inherited_acl(path: str, above: Znode | None, advice: str) -> list[Any]:
    """Return the ACL of `above` for the new znode `path`. Raises Refusal if this identity cannot read all of it."""
    if above is None or hides_hashes(above):
        raise Refusal(f"{path} would get its parent's ACL, which this identity may not read whole", advice)
    return list(above.acl)


def warn_of_wider_acls(old: State, new: Mapping[str, Sequence[Any]]) -> None:
    """Warn if overwriting gives an existing znode an ACL that allows more than its present one."""
    if wider := [path for path in new if (was := old.get(path)) and was.acl and grants_more(new[path], was.acl)]:
        warn(f"warning: --overwrite makes the ACL of {counted(len(wider), 'znode')} more open, such as {wider[0]}")


@contextmanager
def open_acl_warning(tree: LiveTree, acls: Mapping[str, Sequence[Any]]) -> Iterator[list[str]]:
    """Yield the missing parents. Warn after the block if a new znode gets the open ACL under a protected parent.

    The keys of `acls` are the paths to create. An empty ACL means the default, which missing parents get too.
    """
    paths = with_ancestors(acls)
    existing = {each.path: each.acl for each in tree.read((path for path in paths if path not in acls), full=True)}
    known = existing | {path: acl for path, acl in acls.items() if acl}
    protected = {path for path, acl in known.items() if not is_open(acl)}
    yield [path for path in paths if path not in acls and path not in existing]
    if opened := [path for path in paths if path not in known and parent_path(path) in protected]:
        more = f" (and {len(opened) - 1} more)" if opened[1:] else ""
        reason = f"{opened[0]}{more} gets the open ACL, although {parent_path(opened[0])} is protected"
        warn(f"warning: {reason}; `znoded acl` sets another")
