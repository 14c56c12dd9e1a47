"""The data of the web page's Tenants tab."""

from __future__ import annotations

from collections.abc import Callable

from znoded.admin.ui.views import tree_view
from znoded.api.items import text_of
from znoded.http.reads import Reads
from znoded.http.route import Answer, Call
from znoded.tenants.metrics import TenantUsage
from znoded.tree.tenants.state import Tenant

#: The most tenants in one response.
TENANTS_SHOWN = 200


class TenantViews:
    """The handler of the Tenants tab. `usage_of(tenant)` returns a tenant's usage as this process measures it."""

    def __init__(self, reads: Reads, usage_of: Callable[[Tenant], TenantUsage]) -> None:
        self.reads = reads
        self._usage_of = usage_of

    @tree_view
    async def tenants(self, call: Call) -> Answer:
        """List the limits and usage of tenants whose root the caller may read. Roles are omitted: they hold secrets."""
        tree, wanted = self.reads.tree, call.text("filter").lower()
        by_name = {} if tree.tenants is None else tree.tenants.by_name
        names = sorted(name for name in by_name if wanted in name.lower() and call.viewer.may_read(tree, b"/" + name))
        rows = [
            {"name": text_of(name), **by_name[name].policy.limits, **self._usage_of(by_name[name])._asdict()}
            for name in names[:TENANTS_SHOWN]
        ]
        return {"tenants": rows, "more": len(names) - len(rows)}
