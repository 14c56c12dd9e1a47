"""The data of the web page's Tenants tab."""

from __future__ import annotations

from collections.abc import Callable

from znoded.admin.listener.route import Answer, Call
from znoded.admin.ui.views import caseless, filter_text, tree_view
from znoded.api.items import text_of
from znoded.api.reads import Reads, ZnodeReader
from znoded.tenants.metrics import TenantUsage
from znoded.tree.tenants.state import ROOT, Tenant

#: The most tenants in one response.
TENANTS_SHOWN = 200


class TenantViews:
    """The handler of the Tenants tab. `usage_of(tenant)` returns a tenant's usage as this process measures it."""

    def __init__(self, reads: Reads, usage_of: Callable[[Tenant], TenantUsage]) -> None:
        self.reads = reads
        self._usage_of = usage_of

    @tree_view
    async def tenants(self, call: Call) -> Answer:
        """List the limits and usage of tenants whose root the caller may read. Roles are omitted: they hold secrets.

        The caller must be able to learn the name: from a list of children, or from its own role in the tenant.
        """
        tree, wanted = self.reads.tree, filter_text(call.text("filter"))
        by_name = {} if tree.tenants is None else tree.tenants.by_name
        reader = ZnodeReader(self.reads, call.viewer.identities)
        may_list = reader.may_read(b"/") or reader.may_read(ROOT)
        names = sorted(
            name
            for name, tenant in by_name.items()
            if wanted in caseless(name)
            and reader.may_read(b"/" + name)
            and (may_list or any(tenant.policy.roles_of(reader.identities)))
        )
        rows = [
            {"name": text_of(name), **by_name[name].policy.limits, **self._usage_of(by_name[name])._asdict()}
            for name in names[:TENANTS_SHOWN]
        ]
        return {"tenants": rows, "more": len(names) - len(rows)}
