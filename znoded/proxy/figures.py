"""What a proxy reports beyond what any front end does: its upstream and its lag."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from znoded.server.figures import Figures
from znoded.status.figures import Counter, Figure, Gauge, Text

if TYPE_CHECKING:
    from znoded.proxy.proxy import Proxy


class ProxyFigures(Figures):
    """The `ServerView` of a proxy."""

    def __init__(self, proxy: Proxy) -> None:
        super().__init__(proxy)
        self._proxy = proxy

    @property
    def role(self) -> str:
        """Of the modes that ZooKeeper's tools know, the one of a server without a vote."""
        return "observer"

    @property
    def is_proxy(self) -> bool:
        return True

    def figures(self) -> Iterator[Figure]:
        upstream = self._proxy.upstream
        yield from super().figures()
        yield Text("proxy_name", self._proxy.name)
        yield Text("proxy_upstream", upstream.address)
        yield Gauge("proxy_upstream_connected", int(upstream.reaches_leader), "1 while an upstream confirms reads")
        yield Gauge("proxy_lag_seconds", upstream.lag_ms / 1000, "How far the copy of the tree is behind the cluster")
        yield Counter("proxy_upstream_changes", upstream.changes, "Connections to an upstream after the first one")
        yield Counter("proxy_snapshots", upstream.snapshots, "Snapshots loaded")

    def overview(self) -> dict[str, object]:
        proxy, upstream = self._proxy, self._proxy.upstream
        return {
            "proxy": {
                "name": proxy.name,
                "upstream": upstream.address,
                "upstreams": list(upstream.addresses),
                "lag_ms": upstream.lag_ms,
                "changes": upstream.changes,
                "fault": proxy.fault,
                **({"cell": proxy.cell_name, "cells": self.cells()} if proxy.cells else {}),
            }
        }

    def cells(self) -> list[dict[str, object]]:
        """The state of each cell of a process that has several."""
        return [
            {
                "name": name,
                "cluster": proxy.upstream.cluster_id,
                "fault": proxy.fault,
                "upstream": proxy.upstream.address,
                "lag_ms": proxy.upstream.lag_ms,
                "tenants": len(proxy.tree.tenants.by_name) if proxy.tree.tenants else 0,
                "znodes": len(proxy.tree.nodes),
                "connections": len(proxy.words.server.connections()),
            }
            for name, proxy in self._proxy.cells.items()
        ]
