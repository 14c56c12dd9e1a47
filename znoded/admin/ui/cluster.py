"""The data of the web page's Cluster tab. It reveals no znode paths, and its cost does not grow with the tree."""

from __future__ import annotations

from collections.abc import Callable, Sized
from contextlib import suppress

from znoded import __version__
from znoded.access.auth import AuthFailed
from znoded.admin.listener.route import Answer, Call
from znoded.common.metrics.histogram import BOUNDS_S
from znoded.status.four_letter_words import Words
from znoded.tree.acl import SUPER, login_texts
from znoded.tree.keyspace import NO_LIMIT
from znoded.tree.tree import Tree


class ClusterView:
    """The handler of GET /ui/api/cluster. It needs no quorum, so it responds in every state of the server."""

    def __init__(self, words: Words, tree: Tree, sessions: Sized, is_writable: Callable[[], bool]) -> None:
        self._words = words
        self._tree = tree
        self._sessions = sessions
        self._is_writable = is_writable

    async def cluster(self, call: Call) -> Answer:
        """Return members, sizes, and the latency histograms from which the page computes rates and percentiles."""
        server, tree = self._words.server, self._tree
        view: Answer = {
            "version": __version__,
            **server.backend.overview(),
            "serving": server.serving,
            "not_serving": server.not_serving,
            "superuser": SUPER in call.viewer.identities,
            "edit_bytes": server.config.limits.frame_bytes if server.config.admin.edit else 0,
        }
        with suppress(AuthFailed):  # an operator's credentials may not be valid on the client ports
            view["identities"] = login_texts(filter(SUPER.__ne__, call.gate.viewers.as_client(call.request)))
        if not server.serving:
            return view
        histograms = server.clients.histograms() | server.backend.histograms()
        return view | {
            "proxies": server.backend.proxies(),
            "has_leader": server.has_leader,
            "mode": server.mode,
            "writable": self._is_writable(),
            "client_port": server.client_port,
            "uptime_ms": server.uptime_ms,
            "revision": str(tree.zxid),
            "znodes": len(tree.nodes),
            "keyspace_bytes": tree.keyspace_bytes,
            "keyspace_limit_bytes": None if tree.keyspace_limit_bytes == NO_LIMIT else tree.keyspace_limit_bytes,
            "sessions": len(self._sessions),
            "connections": server.clients.connection_count,
            "watches": server.clients.watches.data_count + server.clients.watches.children_count,
            "bounds_s": BOUNDS_S[:-1],
            "histograms": {name: histogram.counts for name, histogram in histograms.items()},
        }
