"""Usage and throttling by tenant, for the metrics and the web page."""

from __future__ import annotations

from collections.abc import Iterator
from heapq import nlargest
from typing import NamedTuple

from znoded.common.metrics.metric import PARENT, SUM, Metric, counter, gauge
from znoded.tenants.tenancy import Tenancy
from znoded.tree.tenants.state import Tenant
from znoded.tree.tree import Tree

#: The maximum number of tenants with their own series. Throttled or refused tenants come first, then the largest.
TENANTS_EXPORTED = 200


class TenantUsage(NamedTuple):
    """A tenant's metrics. `znodes` and `bytes` are cluster-wide, and the other fields are this member's.

    Reads and writes are counted only if the tenant has a rate limit for them.
    """

    znodes: int
    bytes: int
    watches: int
    reads: int
    writes: int
    reads_throttled: int
    writes_throttled: int
    quota_refusals: int
    secrets_found: int


def usage_of(tenancy: Tenancy, tenant: Tenant) -> TenantUsage:
    """Collect a tenant's current usage and throttling counters."""
    usage = tenancy.of(tenant)
    reads, writes = ((0, 0) if each is None else (each.served, each.throttled) for each in (usage.reads, usage.writes))
    sizes = tenant.znodes, tenant.data_bytes, tenancy.watches_here(tenant)
    return TenantUsage(*sizes, reads[0], writes[0], reads[1], writes[1], tenant.quota_refusals, tenant.secrets_found)


def tenant_metrics(tree: Tree, tenancy: Tenancy) -> Iterator[Metric]:
    """Yield the tenant metrics, or nothing if the cluster never had a tenant."""
    tenants = tree.tenants
    if tenants is None:
        return
    yield gauge("tenants", len(tenants.by_name), "tenants", "Tenants whose policy is in force", PARENT)
    yield gauge("tenants_moving", len(tree.moves.unfinished()), "tenants", "Tenants whose move is unfinished", PARENT)
    measured = [(tenant, usage_of(tenancy, tenant)) for tenant in tenants.by_name.values()]
    for tenant, usage in nlargest(TENANTS_EXPORTED, measured, key=lambda each: _rank(each[1])):
        name = tenant.name.decode()
        yield gauge("tenant_znodes", usage.znodes, "znodes", "Znodes of a tenant", PARENT, tenant=name)
        yield gauge("tenant_bytes", usage.bytes, "bytes", "Size of a tenant's values", PARENT, tenant=name)
        yield gauge("tenant_watches", usage.watches, "watches", "Watches of a tenant at this member", SUM, tenant=name)
        for kind, served, throttled in (
            ("read", usage.reads, usage.reads_throttled),
            ("write", usage.writes, usage.writes_throttled),
        ):
            labels = {"tenant": name, "kind": kind}
            yield counter("tenant_requests", served, "operations", "Charged to a tenant's rate", SUM, **labels)
            yield counter("tenant_throttled", throttled, "requests", "Delayed or answered with 429", SUM, **labels)
        refusals, secrets = usage.quota_refusals, usage.secrets_found
        yield counter("tenant_quota_refusals", refusals, "requests", "Refused by a tenant's quota", PARENT, tenant=name)
        yield counter("tenant_secrets_found", secrets, "values", "The scanner found a secret", PARENT, tenant=name)
        for key, limit in tenant.policy.limits.items():
            if isinstance(limit, int | float):
                yield gauge("tenant_limit", limit, "", "A limit in a tenant's policy", PARENT, tenant=name, limit=key)


def _rank(usage: TenantUsage) -> tuple[bool, int]:
    troubles = usage.reads_throttled + usage.writes_throttled + usage.quota_refusals + usage.secrets_found
    return troubles > 0, usage.bytes
