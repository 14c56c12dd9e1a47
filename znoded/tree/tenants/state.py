"""Tracks the tenants and their usage, and checks that clients have the role that a request needs.

A tenant exists if it has a policy (its limits and roles) in /zookeeper/tenants. ZooKeeper and feature level 1 let any
client write there, so a policy counts only if it was written at or after `since_zxid`: the zxid at which the superuser
first wrote one at feature level 2 or above. Only that zxid is stored; the rest is derived from the znodes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from znoded.common.feature_level import Level
from znoded.common.login_schemes import IP
from znoded.tree.acl import ADMIN, READ, SUPER, WRITE, Identities, ManyIdentities, allowed
from znoded.tree.moves.state import is_above_tenants, roots_of, tenant_of
from znoded.tree.tenants.policy import InvalidPolicy, Policy, Roles, parse_policy
from znoded.tree.znode import STAT_BYTES, data_of, mzxid_of, owner_of

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

ROOT = b"/zookeeper/tenants"
#: The first path that sorts after all policy paths.
AFTER_ROOT = ROOT + b"0"
_ROOT_SLASH = ROOT + b"/"
_QUOTAS, _LOCK_DELAYS = b"/zookeeper/quota", b"/zookeeper/lock_delay"
_SETTINGS = (_QUOTAS + b"/", _LOCK_DELAYS + b"/")
#: The maximum value size of a tenant's quota or lock-delay znode. Each such znode is charged this full size.
SETTING_BYTES = 1024
#: A tenant's overhead allowance per znode of `max_znodes`, and the minimum allowance.
OVERHEAD_BYTES_PER_ZNODE = 4096
MIN_OVERHEAD_BYTES = 256 * 1024
_CACHED_VERDICTS = 16_384
_FINDINGS_KEPT = 100


class Finding(NamedTuple):
    """A report that the secret scanner matched a value written to `path`."""

    path: bytes
    kind: str
    is_refused: bool


class Tenant:
    """A tenant's policy and usage. `znodes` counts its znodes with the root, and `data_bytes` the size of their data.

    `overhead_bytes` counts the rest: paths, Stats, ACLs, and the tenant's settings in /zookeeper. The counts of refused
    writes (`quota_refusals`) and of values that look like credentials (`secrets_found`) are not replicated.
    """

    __slots__ = ("data_bytes", "name", "overhead_bytes", "policy", "quota_refusals", "secrets_found", "znodes")

    def __init__(self, name: bytes, policy: Policy) -> None:
        self.name = name
        self.policy = policy
        self.znodes = self.data_bytes = self.overhead_bytes = self.quota_refusals = self.secrets_found = 0

    def exceeded(self, value_bytes: int, added_nodes: int, added_bytes: int) -> tuple[str, int] | None:
        """Return the (name, limit) of a quota that a write would exceed, or None.

        A tenant that is already over a quota may still make writes that do not add to that total.
        """
        policy = self.policy
        if policy.max_value_bytes is not None and value_bytes > policy.max_value_bytes:
            return "max_value_bytes", policy.max_value_bytes
        if added_nodes > 0 and policy.max_znodes is not None and self.znodes + added_nodes > policy.max_znodes:
            return "max_znodes", policy.max_znodes
        if added_bytes > 0 and policy.max_bytes is not None and self.data_bytes + added_bytes > policy.max_bytes:
            return "max_bytes", policy.max_bytes
        return None

    def overhead_limit(self, keyspace_limit_bytes: int) -> int | None:
        """Return how many bytes the tenant's paths, Stats and ACLs may take; None without max_znodes or max_bytes."""
        policy, limit_bytes = self.policy, keyspace_limit_bytes // 2
        if policy.max_znodes is not None:
            limit_bytes = min(limit_bytes, policy.max_znodes * OVERHEAD_BYTES_PER_ZNODE)
        elif policy.max_bytes is None:
            return None
        return max(limit_bytes, MIN_OVERHEAD_BYTES)


class Tenants:
    """All tenants of a tree, by name."""

    def __init__(self, tree: Tree, since_zxid: int) -> None:
        self._tree = tree
        self.since_zxid = since_zxid
        self.by_name: dict[bytes, Tenant] = {}
        #: The last zxid at which a policy or a move's phase may have changed. Used to invalidate caches.
        self.changed_zxid = 0
        #: Tenant names, maintained by `Moves`. A hidden tenant denies all access, even to the superuser.
        self.frozen, self.hidden = tree.moves.frozen, tree.moves.hidden
        #: The secret scanner's recent matches, which the server logs and clears. Not replicated.
        self.findings: deque[Finding] = deque(maxlen=_FINDINGS_KEPT)
        self._verdicts: dict[tuple[Roles, int, object], bool] = {}
        self.reload()

    def of(self, path: bytes) -> Tenant | None:
        """Return the tenant that `path` belongs to, or None."""
        return self.by_name.get(path[1:].partition(b"/")[0])

    def charged_for(self, path: bytes) -> Tenant | None:
        """Return the tenant that `path` counts against, or None. That covers its settings in /zookeeper too."""
        return self.by_name.get(tenant_of(path)) if is_setting(path) else self.of(path)

    # ---- roles

    def allows(self, perm: int, path: bytes, identities: Identities) -> bool:
        """Return whether tenant roles grant `perm` at `path`, which need not exist. ACLs are checked separately."""
        if self.hidden and tenant_of(path) in self.hidden:
            return False
        name = path[1:].partition(b"/")[0]
        tenant = self.by_name.get(name)
        if tenant is not None:
            return self.grants(tenant, perm, path, identities)
        return name != b"zookeeper" or self._allows_reserved(perm, path, identities)

    def scope(self, path: bytes) -> Roles | bytes | None:
        """Return a cache key for role checks: `allows` treats all paths with the same key alike."""
        name = path[1:].partition(b"/")[0]
        if name == b"zookeeper":
            return path
        if name in self.hidden:
            return name
        tenant = self.by_name.get(name)
        return None if tenant is None else tenant.policy.roles_at(path)

    def grants(self, tenant: Tenant, perm: int, path: bytes, identities: Identities) -> bool:
        """Return whether the tenant's roles grant `perm` at `path`, which must be inside that tenant."""
        if tenant.name in self.hidden:
            return False
        policy = tenant.policy
        roles = policy.roles_at(path) if policy.prefixes else policy.roles
        if roles is None:
            return True
        key = roles, perm, identities.token if type(identities) is ManyIdentities else identities
        verdict = self._verdicts.get(key)
        if verdict is None:
            if len(self._verdicts) >= _CACHED_VERDICTS:
                self._verdicts.clear()
            verdict = self._verdicts[key] = allowed(roles.acl, perm, identities)
        return verdict

    def may_name_addresses(self, path: bytes) -> bool:
        """Return whether the client's IP address can decide if a tenant's policy lets it access `path`."""
        tenant = self.of(path)
        if tenant is None:
            return not self.allows(READ, path, ())
        roles = tenant.policy.roles_at(path)
        return roles is not None and any(entry.scheme == IP.name for entry in roles.acl)

    def unreadable_below(self, top: bytes, identities: Identities) -> Iterator[bytes]:
        """Yield the topmost znodes below `top` that a tenant hides from `identities`. `top` must be readable."""
        start = top.rstrip(b"/") + b"/"
        found = (path for path in self._boundaries(top) if path.startswith(start) and path in self._tree.nodes)
        last = None
        for below in sorted(path + b"/" for path in found):  # sorts each subtree right after its root
            if not (last and below.startswith(last)) and not self.allows(READ, below[:-1], identities):
                last = below
                yield below[:-1]

    def _boundaries(self, top: bytes) -> Iterator[bytes]:
        """Yield every path below `top` where tenants' access rules may change, and possibly some other paths."""
        children = self._tree.children
        yield _QUOTAS + b"/zookeeper"
        for name in self.by_name.keys() | self.hidden if is_above_tenants(top) else (tenant_of(top),):
            self._tree.pulse()
            yield from roots_of(name)
            yield from children.get(_ROOT_SLASH + name, ())
            for roles in self.by_name[name].policy.prefixes if name in self.by_name else ():
                yield from (root + roles.path for root in (b"", _QUOTAS, _LOCK_DELAYS))
        if is_above_tenants(top):
            yield from children.get(ROOT, ())

    def _allows_reserved(self, perm: int, path: bytes, identities: Identities) -> bool:
        """Return whether `identities` have `perm` at a path in /zookeeper, where tenants guard their own settings."""
        if (path + b"/").startswith(_QUOTAS + b"/zookeeper/"):  # a quota here could block or measure other tenants
            return SUPER in identities
        for_quota = READ if perm == READ else ADMIN
        for_delay = for_quota if self._tree.level >= Level.SETTINGS_NEED_ADMIN else perm
        for root, needed in ((_QUOTAS, for_quota), (_LOCK_DELAYS, for_delay)):
            if path.startswith(root + b"/"):
                tenant = self.of(path[len(root) :])
                return tenant is None or self.grants(tenant, needed, path[len(root) :], identities)
        if not is_policy_path(path) or SUPER in identities:
            return True
        tenant = self.by_name.get(name_in(path))
        if tenant is None:
            return path == ROOT and perm == READ
        policy = tenant.policy
        if policy.roles is None:
            return perm == READ and not policy.prefixes
        return perm in (READ, WRITE) and allowed(policy.roles.acl, ADMIN, identities)  # roles hold password hashes

    # ---- tracking znode changes

    def changed(self, path: bytes, added_nodes: int, added_bytes: int) -> None:
        """Update a tenant's usage after a znode was created, set or deleted. Reload its policy if that is the znode."""
        self.count(path, added_nodes, added_bytes)
        self.refresh(path)

    def count(self, path: bytes, added_nodes: int, added_bytes: int) -> None:
        """Add a change in znode count and value bytes to the usage of the tenant that owns `path`."""
        tenant = self.of(path)
        if tenant is not None:
            tenant.znodes += added_nodes
            tenant.data_bytes += added_bytes
        if added_nodes:
            self.count_overhead(path, added_nodes, 0)

    def count_overhead(self, path: bytes, added_nodes: int, added_acl_bytes: int) -> None:
        """Update the bytes that a tenant's paths, Stats and ACLs take. The amounts are negative for a deletion."""
        tenant = self.charged_for(path)
        if tenant is not None:
            tenant.overhead_bytes += overhead_bytes(path, added_nodes, added_acl_bytes)

    def refresh(self, path: bytes) -> None:
        """If `path` is /zookeeper/tenants/NAME, reread that tenant's policy, and add, update or remove the tenant."""
        if not path.startswith(_ROOT_SLASH):
            return
        self.changed_zxid = self._tree.zxid
        name = name_in(path)
        policy = self._policy(name, self._tree.nodes.get(path))
        if policy is None:
            self.by_name.pop(name, None)
        elif name in self.by_name:
            self.by_name[name].policy = policy
        else:
            self.by_name[name] = self._count_usage(Tenant(name, policy))

    def reload(self) -> None:
        """Read all policies, and count all usage from scratch."""
        self.by_name.clear()
        self.changed_zxid = self._tree.zxid
        for path in self._tree.children.get(ROOT, ()):
            self.refresh(path)

    def _policy(self, name: bytes, node: bytes | None) -> Policy | None:
        if node is None or mzxid_of(node) < self.since_zxid or owner_of(node):
            return None  # ephemerals never count: a lock-delay gives an old one a new mzxid
        try:
            return parse_policy(name, data_of(node))
        except InvalidPolicy:  # written through ZooKeeper, in a live migration
            return None

    def _count_usage(self, tenant: Tenant) -> Tenant:
        totals = self._tree.indexes.totals
        tenant.znodes, tenant.data_bytes, path_bytes, acl_bytes = totals(b"/" + tenant.name)
        tenant.overhead_bytes = tenant.znodes * STAT_BYTES + path_bytes + acl_bytes
        for root in _SETTINGS:
            nodes, _, path_bytes, acl_bytes = totals(root + tenant.name)
            tenant.overhead_bytes += nodes * (STAT_BYTES + SETTING_BYTES) + path_bytes + acl_bytes
        return tenant


def is_setting(path: bytes) -> bool:
    """Return whether `path` is among the settings below /zookeeper/quota or /zookeeper/lock_delay."""
    return path.startswith(_SETTINGS)


def overhead_bytes(path: bytes, added_nodes: int, added_acl_bytes: int) -> int:
    """Return how many bytes, other than znode data, a change at `path` adds to its tenant: path, Stat and ACL."""
    return added_nodes * (len(path) + STAT_BYTES + SETTING_BYTES * is_setting(path)) + added_acl_bytes


def is_policy_path(path: bytes) -> bool:
    """Return whether `path` is /zookeeper/tenants or below it."""
    return path == ROOT or path.startswith(_ROOT_SLASH)


def name_in(path: bytes) -> bytes:
    """Return NAME from the path /zookeeper/tenants/NAME."""
    return path[len(_ROOT_SLASH) :]
