"""Tenants in the HTTP API: rates, the quota of watch streams, and moves."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from znoded.api import errors
from znoded.api.items import Fields, text_of
from znoded.api.schema import PATH_FIELDS, WRITES
from znoded.jute.errors import ErrorCode
from znoded.tenants.tenancy import Costs, Tenancy
from znoded.tree.acl import READ, WRITE, Identities
from znoded.tree.moves.state import Phase
from znoded.tree.tree import Tree


class ApiRules:
    """The `TenantRules` of one front end."""

    def __init__(self, tree: Tree, tenancy: Tenancy) -> None:
        self._tree = tree
        self._tenancy = tenancy

    def charge(self, operation: str, asked: Fields, identities: Identities) -> None:
        """Count a request against the rates of the tenants that it names, or raise rate_limited.

        A transaction counts as its longer branch, and at least once for each tenant. A lock can always be released.
        """
        tenancy = self._tenancy
        paths = Counter(asked[field].encode() for field in PATH_FIELDS if field in asked)
        branches = [Counter(op["key"].encode() for op in asked.get(field, ())) for field in ("then", "else", "compare")]
        costs = tenancy.costs(WRITE if operation in WRITES else READ, paths, identities)
        for branch in branches:
            writes, reads = tenancy.costs(WRITE, branch, identities), tenancy.costs(READ, branch, identities)
            written = {usage for usage, _ in writes}
            costs |= writes + Counter({key: count for key, count in reads.items() if key[0] not in written})
        if operation != "lock_release":
            _require_tokens(costs)
        tenancy.charge(costs)

    def charge_root_range(self, items: list[Fields], identities: Identities) -> None:
        """A range of the root names no tenant, so it counts once for each that it returns. Raises rate_limited."""
        by_top = {item["key"].split("/")[1]: item["key"].encode() for item in items}
        costs = self._tenancy.costs(READ, Counter(by_top.values()), identities)
        _require_tokens(costs)
        self._tenancy.charge(costs)

    def count_stream(self, path: bytes, on_end: Callable[[Callable[[], object]], None]) -> None:
        """Count a stream as a watch of its tenant until it ends, or raise quota_exceeded."""
        tenancy, tenants = self._tenancy, self._tree.tenants
        tenant = None if tenants is None else tenants.of(path)
        if tenant is None:
            return
        if not tenancy.may_watch((path,)):
            raise errors.of_refusal(ErrorCode.QUOTA_EXCEEDED, text_of(path))
        usage = tenancy.of(tenant)
        usage.streams += 1

        def ended() -> None:
            usage.streams -= 1

        on_end(ended)

    def explained(self, error: errors.ApiError) -> errors.ApiError:
        """The tree refuses a tenant that is leaving or arriving as if by its roles. The API can tell the cause."""
        if error.code != "no_auth":
            return error
        key = str(error.body["key"])
        placement = self._tree.moves.at(key.encode(errors="replace"))
        if placement.phase in (Phase.SETTLED, Phase.FROZEN):
            return error
        told = errors.tenant_moved(key) if placement.has_left else errors.tenant_moving(key)
        told.body = error.body | told.body
        return told


def _require_tokens(costs: Costs) -> None:
    for usage, bucket in costs:
        if bucket.level < 1:
            bucket.throttled += 1
            raise errors.rate_limited(text_of(usage.name), bucket.wait_s)
