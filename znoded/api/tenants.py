"""Tenants in the native API: rates, the quota of watch streams, moves, and the web page's view."""

from __future__ import annotations

from collections import Counter
from typing import Any

from znoded.access.viewer import Viewer
from znoded.api import errors
from znoded.api.backend import Backend
from znoded.api.items import Fields, text_of
from znoded.api.page_tree import Query
from znoded.jute.errors import ErrorCode
from znoded.server.tenancy import Costs
from znoded.server.tenant_figures import usage_of
from znoded.tree.acl import READ, WRITE, Identities
from znoded.tree.moves.state import Phase

#: Tenants in one answer to the page.
TENANTS_SHOWN = 200
PATH_FIELDS = ("key", "prefix", "lock", "election")
_WRITES = frozenset(("txn", "delete", "lock_acquire", "election_campaign", "lock_release"))


def charge(backend: Backend, operation: str, asked: Fields, identities: Identities) -> None:
    """Count a request against the rates of the tenants that it names, or raise rate_limited.

    A transaction counts as its longer branch, and at least once for each tenant. A lock can always be released.
    """
    tenancy = backend.member.tenancy
    paths = Counter(asked[field].encode() for field in PATH_FIELDS if field in asked)
    branches = [Counter(op["key"].encode() for op in asked.get(field, ())) for field in ("then", "else", "compare")]
    costs = tenancy.costs(WRITE if operation in _WRITES else READ, paths, identities)
    for branch in branches:
        writes, reads = tenancy.costs(WRITE, branch, identities), tenancy.costs(READ, branch, identities)
        written = {usage for usage, _ in writes}
        costs |= writes + Counter({key: count for key, count in reads.items() if key[0] not in written})
    if operation != "lock_release":
        _require_tokens(costs)
    tenancy.charge(costs)


def charge_root_range(backend: Backend, items: list[Fields], identities: Identities) -> None:
    """A range of the root names no tenant, so it counts once for each that it returns. Raises rate_limited."""
    by_top = {item["key"].split("/")[1]: item["key"].encode() for item in items}
    costs = backend.member.tenancy.costs(READ, Counter(by_top.values()), identities)
    _require_tokens(costs)
    backend.member.tenancy.charge(costs)


def _require_tokens(costs: Costs) -> None:
    for usage, bucket in costs:
        if bucket.level < 1:
            bucket.throttled += 1
            raise errors.rate_limited(text_of(usage.name), bucket.wait_s)


def count_stream(backend: Backend, path: bytes, request: Any) -> None:
    """Count a stream as a watch of its tenant until `request` ends, or raise quota_exceeded."""
    tenancy, tenants = backend.member.tenancy, backend.tree.tenants
    tenant = None if tenants is None else tenants.of(path)
    if tenant is None:
        return
    if not tenancy.may_watch((path,)):
        raise errors.of_refusal(ErrorCode.QUOTA_EXCEEDED, text_of(path))
    usage = tenancy.of(tenant)
    usage.streams += 1

    def ended(_result: object) -> None:
        usage.streams -= 1

    request.notifyFinish().addBoth(ended)


def explained(backend: Backend, error: errors.ApiError) -> errors.ApiError:
    """The tree refuses a tenant that is leaving or arriving as if by its roles. The API can tell the cause."""
    if error.code != "no_auth":
        return error
    key = str(error.body["key"])
    placement = backend.tree.moves.at(key.encode(errors="replace"))
    if placement.phase in (Phase.SETTLED, Phase.FROZEN):
        return error
    told = errors.tenant_moved(key) if placement.has_left else errors.tenant_moving(key)
    told.body = error.body | told.body
    return told


async def tenants_view(backend: Backend, viewer: Viewer, query: Query) -> Fields:
    """Limits and usage of the tenants whose top znode the viewer may read. Roles are left out: they hold hashes."""
    tree, wanted = backend.tree, query.text("filter").lower()
    by_name = {} if tree.tenants is None else tree.tenants.by_name
    names = sorted(name for name in by_name if wanted in name.lower() and viewer.may_read(tree, b"/" + name))
    rows = [
        {"name": text_of(name), **by_name[name].policy.limits, **usage_of(backend.member, by_name[name])._asdict()}
        for name in names[:TENANTS_SHOWN]
    ]
    return {"tenants": rows, "more": len(names) - len(rows)}
