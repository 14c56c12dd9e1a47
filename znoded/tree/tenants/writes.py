"""Refuses writes that exceed a tenant's limits, hold a banned secret, hit a moving tenant or set an invalid policy."""

from __future__ import annotations

from typing import TYPE_CHECKING

from znoded.common.feature_level import Level
from znoded.jute.errors import ErrorCode, Refused
from znoded.tree import memory
from znoded.tree.acl import DELETE, READ, SUPER, WRITE
from znoded.tree.moves.state import tenant_of
from znoded.tree.tenants.policy import InvalidPolicy, parse_policy
from znoded.tree.tenants.scanner import find_secret
from znoded.tree.tenants.state import (
    ROOT,
    SETTING_BYTES,
    Finding,
    Tenant,
    Tenants,
    is_policy_path,
    is_setting,
    name_in,
    overhead_bytes,
)
from znoded.tree.znode import owner_of

if TYPE_CHECKING:
    from znoded.tree.tree import Tree


def check(tree: Tree, path: bytes, value: bytes, added_nodes: int, added_bytes: int, is_plain: bool) -> None:
    """Raise Refused if a write exceeds a tenant's quota, contains a forbidden secret, or sets an invalid policy.

    Call this last, because it has a side effect: the first valid policy (a znode in /zookeeper/tenants) switches
    tenants on. `is_plain` means that the znode is persistent, and neither a container nor a TTL znode.
    """
    tenants = tree.tenants
    if tenants is not None and (tenant := tenants.of(path)) is not None:
        if limit := tenant.exceeded(len(value), added_nodes, added_bytes):
            tenant.quota_refusals += 1
            raise Refused(ErrorCode.QUOTA_EXCEEDED, *limit)
        _scan(tenants, tenant, path, value)
    elif is_policy_path(path) and tree.level >= Level.ONE_ENGINE:
        if not is_plain:
            raise Refused(ErrorCode.BAD_ARGUMENTS)
        if path != ROOT:
            _check_policy(tree, name_in(path), value)


def check_overhead(
    tree: Tree, path: bytes, added_nodes: int, added_acl_bytes: int, value_bytes: int, added_memory_bytes: int = 0
) -> None:
    """Raise Refused if a write would make a tenant's paths, Stats and ACLs (its overhead) too large.

    `max_bytes` does not count these bytes, so a tenant could otherwise fill the cluster with them. See
    `exceeded_overhead` for the arguments.
    """
    if found := exceeded_overhead(tree, path, added_nodes, added_acl_bytes, value_bytes, added_memory_bytes):
        tenant, limit, limit_bytes = found
        tenant.quota_refusals += 1
        raise Refused(ErrorCode.QUOTA_EXCEEDED, limit, limit_bytes)


def exceeded_overhead(
    tree: Tree, path: bytes, added_nodes: int, added_acl_bytes: int, value_bytes: int, added_memory_bytes: int = 0
) -> tuple[Tenant, str, int] | None:
    """Return (tenant, limit name, limit in bytes) if a write makes a tenant's paths and ACLs too large, else None.

    The `added_*` arguments are the write's growth in znodes, ACL bytes and `Tree.overhead_bytes`. `value_bytes`, the
    size of the new data, is limited only for the tenant's settings in /zookeeper.
    """
    tenant = tree.tenants.charged_for(path) if tree.tenants is not None and tree.level >= Level.SAFETY else None
    if tenant is None or (limit_bytes := tenant.overhead_limit(tree.keyspace_limit_bytes)) is None:
        return None
    added_bytes = overhead_bytes(path, added_nodes, added_acl_bytes)
    total_bytes = tenant.overhead_bytes + added_bytes
    if added_bytes > 0 and total_bytes > limit_bytes:
        return tenant, "path_and_acl_bytes", limit_bytes
    if added_bytes > 0 or added_memory_bytes > 0:
        # A byte of overhead takes from one to dozens of bytes of memory, so no fixed share would keep memory free.
        free_bytes = tree.memory_limit_bytes - memory.estimate(tree) - added_bytes - added_memory_bytes
        if total_bytes > free_bytes:
            return tenant, "tree_memory_bytes", tree.memory_limit_bytes
    return (tenant, "setting_bytes", SETTING_BYTES) if value_bytes > SETTING_BYTES and is_setting(path) else None


def check_frozen(tree: Tree, perm: int, path: bytes) -> None:
    """Refuse a write to a tenant that is read-only while it moves to another cluster.

    Deleting an ephemeral is allowed: the move does not copy ephemerals, and clients must be able to release their
    locks, which would otherwise stay held if the move were aborted.
    """
    if perm != READ and tenant_of(path) in tree.moves.frozen:
        node = tree.nodes.get(path)
        if perm != DELETE or (node is not None and not owner_of(node)):
            raise Refused(ErrorCode.NOT_READ_ONLY)


def explain(tree: Tree, path: bytes, value: bytes) -> str | None:
    """Return why a tenant refuses `value` at `path` (it holds a secret, or is an invalid policy), or None."""
    tenant = None if tree.tenants is None else tree.tenants.of(path)
    if tenant is not None and tenant.policy.secrets == "refuse" and (kind := find_secret(value)):
        return f"the value holds a secret ({kind}), and the tenant's policy refuses secrets"
    if is_policy_path(path) and path != ROOT:
        try:
            parse_policy(name_in(path), value, tree.level)
        except InvalidPolicy as error:
            return str(error)
    return None


def _scan(tenants: Tenants, tenant: Tenant, path: bytes, value: bytes) -> None:
    if tenant.policy.secrets != "off" and (kind := find_secret(value)):
        is_refused = tenant.policy.secrets == "refuse"
        tenant.secrets_found += 1
        tenants.findings.append(Finding(path, kind, is_refused))
        if is_refused:
            raise Refused(ErrorCode.BAD_ARGUMENTS)


def _check_policy(tree: Tree, name: bytes, text: bytes) -> None:
    try:
        policy = parse_policy(name, text, tree.level)
    except InvalidPolicy:
        raise Refused(ErrorCode.BAD_ARGUMENTS) from None
    if tree.tenants is None:
        tree.tenants = Tenants(tree, tree.zxid)
    elif SUPER not in tree.sender() and policy.limits != tree.tenants.by_name[name].policy.limits:
        raise Refused(ErrorCode.NO_AUTH, "role", WRITE)
