"""The metrics by top-level znode. Anybody may read metrics, so they name only what anybody could list."""

from __future__ import annotations

from collections.abc import Iterator

from znoded.access import logins
from znoded.access.viewer import Viewer, needs_certificate
from znoded.metrics.metric import Metric
from znoded.server.state import ServerState


def namespace_metrics(state: ServerState) -> Iterator[Metric]:
    """The name of a tenant is in other metrics already."""
    tree, config = state.tree, state.config
    serves_anybody = not needs_certificate(config.client, None) and (
        "ip" in config.auth.require or logins.has_required((), config.auth)
    )
    may_list = serves_anybody and (config.auth.skip_acl or Viewer(()).may_read(tree, b"/"))
    tenants = tree.tenants.by_name if tree.tenants else {}
    return state.load.namespaces.metrics(lambda name: may_list or name in tenants)
