"""Chooses the ACLs that commands write, so that nothing becomes more open unless the user asks for it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import filterfalse
from typing import Any

import click
from kazoo.security import ACL, OPEN_ACL_UNSAFE

from znoded.cli.subtree.access_rights import Rights
from znoded.cli.subtree.acl_comparison import grants_more, has_no_other_readers, hides_hashes, is_open
from znoded.cli.subtree.acl_text import lacks_hash
from znoded.cli.subtree.parent_acl import CREATE_FIRST, inherited_acl
from znoded.cli.subtree.paths import parent_path
from znoded.cli.subtree.plan import State
from znoded.cli.subtree.plan_text import warn_of_names
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import EMPTY_STAT, Znode
from znoded.jute.ops import Perm
from znoded.tree.acl import CREATE, DELETE, READ

#: Path -> the ACL that a command's source gives to that znode, parents first. An empty ACL means that it gives none.
SourceAcls = Mapping[str, Sequence[Any]]
WIDEN = "--widen-acls"

widen_option = click.option(
    WIDEN, "widens", is_flag=True, help="Write the source's ACLs also where that makes a znode more open."
)


def new_parent(path: str, above: Znode | None, rights: Rights) -> Znode:
    """Return an empty znode to create as a missing parent, with the ACL of its ancestor `above`. Raises Refusal.

    Entries with a hidden password hash are left out. If the rest would lock this client out, entries for its logins, or
    else for its IP address, are added.
    """
    acl = list(filterfalse(lacks_hash, above.acl if above else ()))
    if not acl or rights.missing(acl, CREATE | DELETE | READ):
        acl += [ACL(int(Perm.ALL), each.id) if each.perms else each for each in rights.own_entries()]
    if not acl:  # ZooKeeper before 3.7 has no whoAmI
        advice = f"{CREATE_FIRST}, or give --auth with any digest login"
        raise Refusal(f"the ACL above {path} cannot be read", advice)
    return Znode(path, EMPTY_STAT, b"", acl)


def acls_for_new(
    given: SourceAcls, existing: State, advice: str, *, widens: bool, default: Sequence[Any] = ()
) -> dict[str, Sequence[Any]]:
    """Return the ACLs for the znodes in `given` that are not `existing`. Raises Refusal, as `inherited_acl` does.

    A znode without an ACL gets `default`, or else its parent's. Unless the user `widens`, so does a znode with the open
    ACL below an existing one that is protected otherwise than the source says. `existing` has the parents of the new
    znodes, with the ACLs that they will have after the command.
    """
    guarded = {path for path in existing.keys() - given.keys() if not is_open(existing[path].acl)}
    acls, opened = dict[str, Sequence[Any]](), list[str]()
    for path, acl in given.items():
        parent = parent_path(path)
        if old := existing.get(path):
            if not is_open(old.acl) and (parent in guarded or not acl or set(acl) != set(old.acl)):
                guarded.add(path)
            continue
        if parent in guarded:
            guarded.add(path)
            if is_open(acl):
                opened.append(path)
                acl = acl if widens else ()
        if not (acl or default or parent in acls):
            acls[parent] = inherited_acl(path, existing.get(parent), advice)
        acls[path] = acl or default or acls[parent]
    if widens:
        warn_of_names(f"{WIDEN} gives these the open ACL, below a protected znode", opened)
    else:
        warn_of_names(f"below a protected znode, these get the open ACL of the source only with {WIDEN}", opened)
    return {path: acls[path] for path in given if path not in existing}


def readable_whole(state: State) -> State:
    """Return the znodes whose ACLs this identity can read whole. `compare` lets no other znode get a new ACL."""
    return {path: znode for path, znode in state.items() if znode.stat and not hides_hashes(znode)}


def kept_acls(given: SourceAcls, existing: State, *, widens: bool) -> set[str]:
    """Return the `existing` znodes that keep their ACL when they are overwritten, since the source's grants more.

    Raises Refusal if such a znode may have readers that the source's ACL denies, as neither ACL is safe then.
    """
    changed = (path for path, old in existing.items() if given.get(path, old.acl) != old.acl)
    wider = [path for path in changed if grants_more(given[path], existing[path].acl)]
    if widens:
        warn_of_names(f"{WIDEN} makes the ACLs of these more open", wider)
        return set()
    for path in wider:
        if not has_no_other_readers(existing[path].acl or OPEN_ACL_UNSAFE, given[path]):
            reason = f"{path}: the source's ACL may grant more than the znode's, and the znode's may expose the value"
            raise Refusal(reason, f"{WIDEN} gives it the source's ACL; `znoded acl` sets another beforehand")
    warn_of_names(f"these keep their ACLs, since the source's grant more; {WIDEN} replaces them", wider)
    return set(wider)
