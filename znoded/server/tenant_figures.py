"""Usage and throttling by tenant, for the metrics and the web page."""

from __future__ import annotations

from collections.abc import Iterator
from heapq import nlargest
from typing import NamedTuple

from znoded.server.member_state import MemberState
from znoded.status.figures import Counter, Figure, Gauge
from znoded.tree.tenants.state import Tenant

#: Tenants with series of their own. Those that were throttled or refused come first, then the largest.
TENANTS_EXPORTED = 200


class TenantUsage(NamedTuple):
    """`znodes` and `bytes` are the cluster's, the others this member's. Requests count only where there is a rate."""

    znodes: int
    bytes: int
    watches: int
    reads: int
    writes: int
    reads_throttled: int
    writes_throttled: int
    quota_refusals: int
    secrets_found: int


def usage_of(member: MemberState, tenant: Tenant) -> TenantUsage:
    """What is measured of a tenant."""
    usage = member.tenancy.of(tenant)
    reads, writes = ((0, 0) if each is None else (each.served, each.throttled) for each in (usage.reads, usage.writes))
    sizes = tenant.znodes, tenant.data_bytes, member.tenancy.watches_here(tenant)
    return TenantUsage(*sizes, reads[0], writes[0], reads[1], writes[1], tenant.quota_refusals, tenant.secrets_found)


def tenant_figures(member: MemberState) -> Iterator[Figure]:
    """Nothing in a cluster that never had a tenant."""
    tenants = member.tree.tenants
    if tenants is None:
        return
    yield Gauge("tenants", len(tenants.by_name), "Tenants whose policy is in force")
    yield Gauge("tenants_moving", len(member.tree.moves.unfinished()), "Tenants whose move is unfinished")
    measured = [(tenant, usage_of(member, tenant)) for tenant in tenants.by_name.values()]
    for tenant, usage in nlargest(TENANTS_EXPORTED, measured, key=lambda each: _rank(each[1])):
        label = {"tenant": tenant.name.decode()}
        yield Gauge("tenant_znodes", usage.znodes, "Znodes of a tenant", label)
        yield Gauge("tenant_bytes", usage.bytes, "Bytes of a tenant's values", label)
        yield Gauge("tenant_watches", usage.watches, "Watches of a tenant at this member", label)
        for kind, served, throttled in (
            ("read", usage.reads, usage.reads_throttled),
            ("write", usage.writes, usage.writes_throttled),
        ):
            labels = {**label, "kind": kind}
            yield Counter("tenant_requests", served, "Operations charged to a tenant's rate", labels)
            yield Counter("tenant_throttled", throttled, "Requests delayed or answered with 429", labels)
        yield Counter("tenant_quota_refusals", usage.quota_refusals, "Requests refused by a tenant's quota", label)
        yield Counter("tenant_secrets_found", usage.secrets_found, "Values in which the scanner found a secret", label)
        for key, limit in tenant.policy.limits.items():
            if isinstance(limit, int | float):
                yield Gauge("tenant_limit", limit, "A limit in a tenant's policy", {**label, "limit": key})


def _rank(usage: TenantUsage) -> tuple[bool, int]:
    troubles = usage.reads_throttled + usage.writes_throttled + usage.quota_refusals + usage.secrets_found
    return troubles > 0, usage.bytes
