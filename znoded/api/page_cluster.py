"""The cluster as the web page shows it. Nothing here names a znode, and nothing takes longer as the tree grows."""

from __future__ import annotations

from znoded import __version__
from znoded.access.viewer import Viewer
from znoded.api.items import Fields
from znoded.net.histogram import BOUNDS_S
from znoded.server.front_end import FrontEnd
from znoded.tree.acl import SUPER
from znoded.tree.keyspace import NO_LIMIT


def cluster_view(member: FrontEnd, viewer: Viewer) -> Fields:
    """Members, sizes, and the counts of the latency histograms, from which the page computes rates and percentiles."""
    server, tree = member.words.server, member.tree
    view: Fields = {
        "version": __version__,
        **server.overview(),
        "serving": member.serving,
        "superuser": SUPER in viewer.identities,
    }
    if not member.serving:
        return view
    return view | {
        "proxies": server.proxies(),
        "has_leader": server.has_leader,
        "mode": server.mode,
        "writable": member.backend.writable,
        "client_port": server.client_port,
        "uptime_ms": server.uptime_ms,
        "revision": str(tree.zxid),
        "znodes": len(tree.nodes),
        "keyspace_bytes": tree.keyspace_bytes,
        "keyspace_limit_bytes": None if tree.keyspace_limit_bytes == NO_LIMIT else tree.keyspace_limit_bytes,
        "sessions": len(member.sessions),
        "connections": len(server.connections()),
        "watches": server.watches.data_count + server.watches.children_count,
        "bounds_s": BOUNDS_S[:-1],
        "histograms": {name: histogram.counts for name, histogram in server.histograms().items()},
    }
