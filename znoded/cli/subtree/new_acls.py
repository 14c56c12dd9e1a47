"""Applies `common/acl_rule.py` to the znodes that `cp`, `mv`, `load`, `apply` and `revert` write."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from functools import cache, wraps
from typing import Any, NamedTuple

import click

from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.acl_comparison import hides_hashes, without_hashes
from znoded.cli.subtree.dump_format import Dump
from znoded.cli.subtree.parent_acl import caller_of, refusal_of
from znoded.cli.subtree.paths import child_path, is_within, parent_path
from znoded.cli.subtree.plan import State
from znoded.cli.subtree.plan_text import warn_of_names
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tenant_roles import TenantRoles
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.common.acl_rule import NO_ROLES, Answer, Copy, NoAcl, Roles, TwoAnswers, choose_acl, unmasked
from znoded.common.acls import Acl, is_open

WIDEN, NARROW = "--widen-acls", "--narrow-acls"
FLAGS = {Answer.WIDEN: WIDEN, Answer.NARROW: NARROW}


def answer_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Decorate a command with --widen-acls and --narrow-acls, which it gets as the argument `answer`."""

    @click.option(WIDEN, "widens", is_flag=True, help="Write the source's ACLs, also where somebody gains access.")
    @click.option(NARROW, "narrows", is_flag=True, help="Write stricter ACLs where somebody would gain access.")
    @wraps(command)
    def with_answer(*arguments: Any, widens: bool, narrows: bool, **others: Any) -> Any:
        if widens and narrows:
            raise click.UsageError(f"give only one of {WIDEN} and {NARROW}")
        return command(*arguments, answer=Answer.WIDEN if widens else Answer.NARROW if narrows else None, **others)

    return with_answer


class Origin(NamedTuple):
    """Says where the znodes that a command writes at `target` come from."""

    target: str
    #: The path of the source's root, with the chroot.
    source: str
    #: The source's roles by their paths, if it is of another time or cluster. Otherwise they are the present ones.
    roles: Mapping[str, Acl | None] | None = None
    #: Whether it is of this cluster, where a path's present roles stand for its earlier ones.
    is_here: bool = True

    @classmethod
    def of_dump(cls, dump: Dump, target: str, connection: Connection, present: TenantRoles) -> Origin:
        """Return the origin of a dump's znodes. A dump before 0.11 records no roles, so those here count for it."""
        if record := dump.roles:
            return cls(target, record.root, record.paths, "" != record.cluster_id == connection.cluster.cluster_id)
        is_in_chroot = dump.root == target and present.at(dump.root) == NO_ROLES
        return cls(target, connection.server_path(target) if is_in_chroot else dump.root)

    def roles_of(self, path: str, present: TenantRoles) -> Roles:
        """Return the roles that protect the source of the znode at `path`."""
        source = (self.source.rstrip("/") + path[len(self.target.rstrip("/")) :]).rstrip("/") or "/"
        now, top = present.at(source), source
        while self.roles and top and top not in self.roles:
            top = parent_path(top)
        if not (self.roles and top) or (self.is_here and now != NO_ROLES and is_within(now.path, top)):
            return now
        return Roles(f"the source's {top}", self.roles[top])


class AclChooser:
    """Chooses the ACLs for one command. `advice` says how the user can name the ACL of a znode without a source."""

    def __init__(self, tree: LiveTree, roles: TenantRoles, origin: Origin, answer: Answer | None, advice: str) -> None:
        self._tree, self._server_path = tree, tree.connection.server_path
        self._caller = caller_of(tree)
        self._roles, self._origin, self._answer, self._advice = roles, origin, answer, advice

    def choose(
        self,
        given: Mapping[str, Acl],
        existing: State,
        overwritten: Container[str],
        *,
        default: Acl = (),
        is_exact: bool = False,
    ) -> dict[str, Acl]:
        """Return the ACL of each znode in `given` that is new, or is `overwritten` and has one there. Raises Refusal.

        `given` has the source's ACLs, parents first; an empty one is none, and a new znode then gets `default` if
        given. `existing` includes the parents of the new znodes.
        """
        acls, chosen, changed = dict[str, Acl](), dict[object, Acl](), list[str]()
        has_roles = any(given.values()) and (self._roles.names != set() or bool(self._origin.roles))
        is_same = cache(lambda acl, other: without_hashes(acl) == without_hashes(other))
        for path, source in given.items():
            old, above = existing.get(path), parent_path(path)
            if old and not (source and path in overwritten):
                continue
            parent = tuple(acls[above] if above in acls else existing[above].acl if above in existing else ())
            roles = self._roles_around(path) if has_roles and source else (NO_ROLES,) * 3
            has_parent = bool(parent) and is_same(tuple(given.get(above, ())), parent)
            replaced = tuple(old.acl) if old else None
            key = parent, tuple(source), has_parent, replaced, roles[0].path, roles[1].path, roles[2].path
            if key not in chosen:
                copy = Copy(source, *roles, has_parent, replaced, is_exact) if source else None
                chosen[key] = self._choose(path, parent, copy) if source or not default else default
            acls[path] = acl = chosen[key]
            if source and acl is not source and tuple(acl) != key[1]:
                changed.append(path)
        if self._answer is None:
            self._require_no_open_children(acls, given, existing)
        warn_of_names(
            f"these get a stricter ACL than the source's, or keep theirs; {WIDEN} writes the source's", changed
        )
        return acls

    def _require_no_open_children(self, acls: Mapping[str, Acl], given: Mapping[str, Acl], existing: State) -> None:
        """Raise Refusal if an open znode is to be protected, but has an open child that the source does not cover."""
        for path in acls.keys() & existing.keys():
            old = existing[path]
            if old.stat and old.stat.num_children and is_open(old.acl) and not is_open(acls[path]):
                paths = (child_path(path, name) for name in self._tree.children(path))
                others = [each for each in paths if not given.get(each) and (each in given or each not in existing)]
                if staying := [each.path for each in self._tree.read_acls(others) if is_open(each.acl)]:
                    reason = f"{path}: it would be protected, but its child {staying[0]} would stay open"
                    raise Refusal(reason, f"protect that first with `znoded acl -r`, or give {WIDEN} to leave it")

    def _roles_around(self, path: str) -> tuple[Roles, Roles, Roles]:
        """Return the roles at a znode's source, at the znode and at its parent."""
        full_path, at = self._server_path(path), self._roles.at
        return self._origin.roles_of(path, self._roles), at(full_path), at(parent_path(full_path))

    def _choose(self, path: str, parent: Acl, copy: Copy | None) -> Acl:
        try:
            return choose_acl(unmasked(parent, self._caller), self._caller, copy=copy, answer=self._answer)
        except TwoAnswers as error:
            advice = f"{WIDEN} writes the source's ACLs, and {NARROW} ACLs by which nobody gains access"
            if copy and copy.source_roles != NO_ROLES and self._origin.roles:
                advice = f"give the target the source's roles first, with `znoded tenant set`; or else {advice}"
            raise Refusal(f"{path}: {error}", advice) from None
        except NoAcl as error:
            raise refusal_of(path, error, f"give {WIDEN}" if copy else self._advice) from None


def as_compared(existing: State, given: Mapping[str, Acl]) -> dict[str, Znode]:
    """Return `existing` with the `given` ACL in place of each that is hidden, since `compare` refuses a difference."""
    hidden = (znode for path, znode in existing.items() if given.get(path) and (not znode.stat or hides_hashes(znode)))
    return {**existing, **{znode.path: znode._replace(acl=given[znode.path]) for znode in hidden}}
