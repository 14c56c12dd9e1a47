"""Finds the tenant roles that are in force at a path. All paths here include the chroot."""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping
from contextlib import contextmanager, suppress
from copy import copy
from functools import cached_property

from kazoo.exceptions import NoAuthError, NoNodeError

from znoded.cli.output import warn
from znoded.cli.subtree.access_rights import own_roles
from znoded.cli.subtree.past_tree import PastTree
from znoded.cli.subtree.paths import SYSTEM, is_within, parent_path
from znoded.cli.subtree.plan import AUTH_ADVICE
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import LiveTree, TreeReader
from znoded.cli.subtree.writes import Action, Plan
from znoded.common.acl_rule import NO_ROLES, Roles
from znoded.common.acls import ADMIN, WRITE, Acl, Entry, Id
from znoded.tree.tenants.policy import ROLES, InvalidPolicy, parse_policy
from znoded.tree.tenants.state import ROOT

POLICIES = ROOT.decode()
_SETTINGS = (f"{SYSTEM}/quota/", f"{SYSTEM}/lock_delay/")


def tenant_name(path: str) -> str:
    return path[1:].partition("/")[0]


def roles_in(name: str, policy: bytes | None) -> list[Roles]:
    """Return the roles that a tenant's policy names, longest path first. An invalid policy is not in force."""
    with suppress(InvalidPolicy):
        parsed = parse_policy(name.encode(), policy or b"")
        return [
            Roles(each.path.decode(), [Entry(perms, Id(_text(scheme), _text(who))) for perms, scheme, who in each.acl])
            for each in filter(None, (*parsed.prefixes, parsed.roles))
        ]
    return []


def require_roles_kept(name: str, old: bytes | None, new: bytes | None, advice: str) -> None:
    """Raise Refusal if the policy `new` names no roles for a path for which `old` does."""
    try:
        parse_policy(name.encode(), new or b"")
    except InvalidPolicy:
        return  # the server refuses it
    kept = {each.path for each in roles_in(name, new)}
    if dropped := [each.path for each in reversed(roles_in(name, old)) if each.path not in kept]:
        reason = f"this removes the roles of {', '.join(dropped)}, so others may get at its znodes and their history"
        raise Refusal(reason, f"protect them with `znoded acl` if need be, and {advice}")


def require_policies_kept(tree: LiveTree, values: Mapping[str, bytes | None]) -> None:
    """Raise Refusal if one of these writes removes roles from a policy. The paths lack the chroot."""
    paths = [path for path in values if parent_path(tree.connection.server_path(path)) == POLICIES]
    for old in list(tree.read(paths, full=True)):
        name = tree.connection.server_path(old.path).rpartition("/")[2]
        require_roles_kept(name, old.value, values[old.path], "use `znoded tenant set` or `remove` with --drop-roles")


def _text(text: bytes | None) -> str:
    return (text or b"").decode(errors="replace")


class TenantRoles:
    """Reads each tenant's policy when it is first needed. The tree must not be in the middle of a read then."""

    def __init__(self, tree: TreeReader) -> None:
        self._tree = tree
        self._by_tenant: dict[str, list[Roles]] = {}

    def at(self, path: str) -> Roles:
        """Return the roles at a path, which need not exist."""
        if path.startswith(SYSTEM):
            if is_within(path, POLICIES):
                return Roles(POLICIES, None)
            for root in _SETTINGS:  # a tenant's roles guard these too
                if path.startswith(root) and (roles := self.at(path[len(root) - 1 :])) != NO_ROLES:
                    return Roles(root + roles.path[1:], None)
        for roles in self.of_tenant(tenant_name(path)):
            if is_within(path, roles.path):
                return roles
        return NO_ROLES

    def of_tenant(self, name: str) -> list[Roles]:
        """Return the roles within a top-level znode, longest path first."""
        if name not in self._by_tenant:
            self._by_tenant[name] = self._read(name) if self.names is None or name in self.names else []
        return self._by_tenant[name]

    def require_for(self, plan: Plan, later_acls: Container[str] = (), *, is_dry_run: bool) -> None:
        """Raise Refusal if this client's role denies a write, or a setACL of `later_acls`. A dry run only warns."""
        server_path = self._tree.connection.server_path
        for action, znode, *_ in plan.writes if self.names != set() else ():
            path = self.at(server_path(znode.path)).path
            needed = ADMIN if action is Action.SET_ACL or znode.path in later_acls else WRITE
            if path and (role := self._own_roles.get(path)) and not ROLES[role] & needed:
                reason = f"{znode.path}: a {role} of {path} may not {'set its ACL' if needed == ADMIN else 'write it'}"
                if not is_dry_run:
                    raise Refusal(reason, AUTH_ADVICE)
                warn(reason)
                return

    def in_subtree(self, root: str) -> dict[str, Acl | None]:
        """Return the roles that are in force anywhere in the subtree at `root`, by their paths."""
        names = [tenant_name(root)] if root != "/" else self._tree.children("/") if self.names is None else self.names
        below = (each for name in sorted(names) for each in self.of_tenant(name) if is_within(each.path, root))
        return {each.path: each.acl for each in (self.at(root), *below) if each != NO_ROLES}

    @cached_property
    def names(self) -> set[str] | None:
        """The names of the tenants. None if an ACL hides them."""
        with self._whole() as whole:
            try:
                return set(whole.children(POLICIES))
            except NoNodeError:
                return set()
            except NoAuthError:
                return None

    def _read(self, name: str) -> list[Roles]:
        with self._whole() as whole:
            policy = next(whole.read([f"{POLICIES}/{name}"], full=True), None)
            if policy is None or policy.stat:
                return roles_in(name, policy.value if policy else None)
            if not isinstance(whole, LiveTree):
                return [Roles(f"/{name}", None)]
            # Only an admin reads a policy. But whoever may use a path has a role at the prefix that decides there.
            paths = {path for path in self._own_roles if tenant_name(path) == name}
            if self.names is not None and not all(each.stat for each in whole.read([f"/{name}"])):
                paths.add(f"/{name}")
        return [Roles(path, None) for path in sorted(paths, key=len, reverse=True)]

    @cached_property
    def _own_roles(self) -> dict[str, str]:
        assert isinstance(self._tree, LiveTree)
        return {path: role for role, path in own_roles(self._tree.connection, self._tree.client)}

    @contextmanager
    def _whole(self) -> Iterator[TreeReader]:
        """Yield the tree without the chroot. The present roles also guard the past."""
        tree, connection = self._tree, self._tree.connection.without_chroot()
        if isinstance(tree, LiveTree):
            with tree.without_chroot() as live:
                yield live
        elif isinstance(tree, PastTree):
            yield PastTree(connection, tree.connection.admin, None)
        else:
            whole = copy(tree)
            whole.connection = connection
            yield whole
