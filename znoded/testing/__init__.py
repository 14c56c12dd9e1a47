"""Real znoded servers for tests: see docs/develop/testing.md.

`Server` (server.py) and each member of a `Cluster` (cluster.py) run as a subprocess, controlled by process.py, of the
`znoded` that program.py finds. Members reach each other through relays (relays.py, network.py), so that a test can
partition them. reaper.py cleans up at exit. plugin.py has the pytest fixtures, and kazoo_harness.py replaces Kazoo's
harness. Begin with server.py.

Every pytest run imports this package for its plugin, so each name is imported only when it is used.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from znoded.testing.cluster import Cluster, Member
    from znoded.testing.kazoo_harness import KazooTestCase, KazooTestHarness
    from znoded.testing.server import Server

__all__ = ["Cluster", "KazooTestCase", "KazooTestHarness", "Member", "Server"]
_MODULES = {
    "Cluster": "cluster",
    "Member": "cluster",
    "KazooTestCase": "kazoo_harness",
    "KazooTestHarness": "kazoo_harness",
    "Server": "server",
}


def __getattr__(name: str) -> object:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
