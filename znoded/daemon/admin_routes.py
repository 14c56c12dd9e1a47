"""The admin listener's route table, with each route's access level and server types, and its handler objects."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from prometheus_client.registry import Collector

from znoded.access.operator import OperatorAccess
from znoded.admin.listener.gate import EDIT_PATH, Access, Gate
from znoded.admin.listener.listeners import Metrics
from znoded.admin.listener.route import Route, RunsOn
from znoded.admin.listener.router import Router
from znoded.admin.routes.alarms import AlarmRoutes
from znoded.admin.routes.changes import Changes
from znoded.admin.routes.cluster_report import ClusterReport
from znoded.admin.routes.discovery import DiscoveryRoutes
from znoded.admin.routes.ended_sessions import EndedSessions
from znoded.admin.routes.load import LoadReports
from znoded.admin.routes.lock_history import LockHistory
from znoded.admin.routes.moves import STEPS as MOVE_STEPS
from znoded.admin.routes.moves import Moves
from znoded.admin.routes.sessions import Sessions, expire_error
from znoded.admin.routes.sizes import SubtreeSizes
from znoded.admin.routes.status import ReadinessCheck, Status
from znoded.admin.routes.subtree import Subtree
from znoded.admin.routes.subtree_changes import SubtreeChanges
from znoded.admin.routes.znodes import Znodes
from znoded.admin.ui.cluster import ClusterView
from znoded.admin.ui.edits import Edits
from znoded.admin.ui.locks import LockViews
from znoded.admin.ui.page import Page
from znoded.admin.ui.tenants import TenantViews
from znoded.admin.ui.tree import TreeViews
from znoded.admin.ui.views import page_error
from znoded.api.locks.locks import Locks
from znoded.config import Config
from znoded.daemon.front_end import FrontEnd
from znoded.daemon.server import Server, api_backend
from znoded.member.backup.routes import Backup
from znoded.member.health import RolloutReadiness
from znoded.member.routes import Leader, Members, Rebalance
from znoded.migrate.in_place.handover import InPlace
from znoded.migrate.live.routes import STEPS as MIGRATION_STEPS
from znoded.migrate.live.routes import Migration
from znoded.proxy.cells.operators import Cells
from znoded.status.commands import BY_NAME
from znoded.tenants.metrics import usage_of

PROBE, STATUS, CLIENT, OPERATOR = Access.PROBE, Access.STATUS, Access.CLIENT, Access.OPERATOR
ALL, SERVER, CLUSTER_MEMBER, PROXY = RunsOn.ALL, RunsOn.SERVER, RunsOn.CLUSTER_MEMBER, RunsOn.PROXY
_PATH_COMMANDS = [name for name, command in BY_NAME.items() if command.traits.shows_paths]

ROUTES = (
    Route("GET", "/healthz", Status.health, PROBE, ALL),
    Route("GET", "/readyz", RolloutReadiness.readiness, PROBE, CLUSTER_MEMBER),
    Route("GET", "/readyz", Status.readiness, PROBE, RunsOn.STANDALONE | PROXY),
    Route("GET", "/cluster/id", DiscoveryRoutes.identity, PROBE, ALL),
    Route("GET", "/cluster/listeners", DiscoveryRoutes.listeners, STATUS, ALL),
    Route("GET", "/whoami", DiscoveryRoutes.caller, CLIENT, ALL),
    Route("GET", "/metrics", Metrics.scrape, STATUS, ALL),
    Route("GET", "/commands", Status.commands, STATUS, ALL),
    Route("GET", "/commands/*", Status.command, STATUS, ALL),
    *(Route("GET", f"/commands/{name}", Status.command, Access.WORD, ALL) for name in _PATH_COMMANDS),
    Route("GET", "/proxies", Status.proxies, STATUS, ALL),
    # The tree and its sessions
    Route("GET", "/znode", Znodes.znode, CLIENT, ALL),
    Route("GET", "/znode/children", Znodes.children, CLIENT, ALL),
    Route("GET", "/znode/subtree", Subtree.page, CLIENT, ALL),
    Route("POST", "/znode/counters", Subtree.counters, CLIENT, ALL, is_quiet=True),
    Route("GET", "/znode/history", Changes.history, CLIENT, ALL),
    Route("GET", "/znode/revision", Changes.revision, CLIENT, ALL),
    Route("GET", "/znode/changes", SubtreeChanges.page, CLIENT, ALL),
    Route("GET", "/locks/history", LockHistory.page, CLIENT, ALL),
    Route("GET", "/load", LoadReports.report, CLIENT, ALL),
    Route("GET", "/znode/sizes", SubtreeSizes.sizes, CLIENT, ALL),
    Route("GET", "/sessions", Sessions.page, CLIENT, ALL),
    Route("GET", "/sessions/ended", EndedSessions.story, CLIENT, ALL),
    Route("POST", "/sessions/expire", Sessions.expire, OPERATOR, SERVER, reword=expire_error),
    # The cluster
    Route("GET", "/cluster", ClusterReport.show, STATUS, ALL),
    Route("GET", "/members", Members.show, STATUS, CLUSTER_MEMBER),
    Route("POST", "/members", Members.change, OPERATOR, CLUSTER_MEMBER),
    Route("POST", "/leader/transfer", Leader.transfer, OPERATOR, SERVER),
    Route("POST", "/rebalance/count", Rebalance.count, OPERATOR, SERVER, is_quiet=True),
    Route("POST", "/rebalance/move", Rebalance.move, OPERATOR, SERVER),
    Route("GET", "/alarms", AlarmRoutes.show, STATUS, ALL),
    Route("POST", "/alarms/clear", AlarmRoutes.clear, OPERATOR, SERVER),
    Route("POST", "/backup", Backup.copy, CLIENT, SERVER),
    Route("GET", "/backup", Backup.download, OPERATOR, SERVER),
    # Migration from ZooKeeper, and moving a tenant
    Route("GET", "/migration", Migration.status, STATUS, SERVER),
    Route("GET", "/migration/verify", Migration.verify, CLIENT, SERVER),
    Route("GET", "/migration/snapshot", Migration.snapshot, OPERATOR, SERVER),
    *(Route("POST", f"/migration/{name}", Migration.step, OPERATOR, SERVER) for name in MIGRATION_STEPS),
    Route("POST", "/migration/in-place/look", InPlace.read_state, OPERATOR, SERVER, is_quiet=True),
    Route("POST", "/migration/in-place/board", InPlace.set_board, OPERATOR, SERVER),
    Route("POST", "/migration/in-place/take-ports", InPlace.take_ports, OPERATOR, SERVER),
    Route("POST", "/migration/in-place/release-ports", InPlace.release_ports, OPERATOR, SERVER),
    Route("POST", "/migration/in-place/stop", InPlace.stop, OPERATOR, SERVER),
    Route("POST", "/tenant-move/status", Moves.status, OPERATOR, SERVER, is_quiet=True),
    Route("POST", "/tenant-move/survey", Moves.survey, OPERATOR, SERVER, is_quiet=True),
    Route("POST", "/tenant-move/piece", Moves.piece, OPERATOR, SERVER),
    Route("POST", "/tenant-move/drain", Moves.drain, OPERATOR, SERVER),
    *(Route("POST", f"/tenant-move/{name}", Moves.step, OPERATOR, SERVER) for name in MOVE_STEPS),
    # The web page
    Route("GET", "/", Page.index, STATUS, ALL),
    Route("GET", "/ui", Page.folder, STATUS, ALL),
    Route("GET", "/ui/", Page.folder, STATUS, ALL),
    Route("GET", "/ui/*", Page.file, STATUS, ALL),
    Route("GET", "/ui/api/cluster", ClusterView.cluster, CLIENT, ALL, reword=page_error),
    Route("GET", "/ui/api/znode", TreeViews.znode, CLIENT, ALL, reword=page_error),
    Route("GET", "/ui/api/children", TreeViews.children, CLIENT, ALL, reword=page_error),
    Route("GET", "/ui/api/locks", LockViews.locks, CLIENT, ALL, reword=page_error),
    Route("GET", "/ui/api/lock", LockViews.lock, CLIENT, ALL, reword=page_error),
    Route("GET", "/ui/api/tenants", TenantViews.tenants, CLIENT, ALL, reword=page_error),
    Route("POST", EDIT_PATH, Edits.txn, CLIENT, ALL),
)
#: Extra routes of a multi-cell proxy, which override the default cell's. Each cell's routes are under `/cells/NAME`.
CELLS_ROUTES = (
    Route("GET", "/", Cells.default_page, STATUS, PROXY),
    Route("GET", "/readyz", Cells.readiness, PROBE, PROXY),
    Route("GET", "/cells", Cells.show, STATUS, PROXY),
    Route("GET", "/cells/*", Cells.page, STATUS, PROXY),
)


def member_router(config: Config, access: OperatorAccess, handlers: Sequence[object]) -> Router:
    """Build the admin router of a standalone server or a cluster member."""
    process = CLUSTER_MEMBER if config.cluster.members else RunsOn.STANDALONE
    return Router(ROUTES, handlers, process, Gate(lambda: config, access))


def proxy_router(proxy: Server[Any], metrics: Collector, readiness: ReadinessCheck) -> Router:
    """Build the admin router of a proxy, or for one of the several clusters behind a proxy."""
    return Router(ROUTES, front_end_handlers(proxy, metrics, readiness), PROXY, _gate(proxy.front_end))


def cells_router(cells: Cells, proxies: Mapping[str, Server[Any]], metrics: Collector) -> Router:
    """Build the admin router of a proxy in front of several clusters, each with its routes under `/cells/NAME`.

    The default cluster's routes are also served without that prefix, which is where the `znoded` command calls them.
    """
    mounts = {
        f"/cells/{name}": proxy_router(each, metrics, each.front_end.role.readiness) for name, each in proxies.items()
    }
    proxy = proxies[cells.default.name]
    handlers = [cells, *front_end_handlers(proxy, metrics, proxy.front_end.role.readiness)]
    return Router((*ROUTES, *CELLS_ROUTES), handlers, PROXY, _gate(proxy.front_end), mounts)


def front_end_handlers(server: Server[Any], metrics: Collector, readiness: ReadinessCheck) -> list[object]:
    """Create the handler objects for the admin routes that both members and proxies serve."""
    front_end, backend = server.front_end, api_backend(server)  # never started, so it cannot write
    reads, words, config = backend.reads, front_end.words, front_end.config
    number = None if config.is_proxy else config.member
    return [
        Status(words, readiness),
        Metrics(metrics),
        DiscoveryRoutes(server.directory),
        AlarmRoutes(reads, front_end.alarms),
        Znodes(reads),
        Subtree(reads),
        Changes(reads, config.is_proxy),
        SubtreeChanges(reads),
        LockHistory(reads),
        SubtreeSizes(reads),
        Sessions(reads, server.addresses, server.survey, number, lambda command: front_end.backend.propose([command])),
        EndedSessions(reads),
        server.report,
        LoadReports(reads, server.survey),
        Page(),
        ClusterView(words, reads.tree, front_end.sessions, lambda: front_end.backend.writable),
        TreeViews(reads),
        server.edits,
        LockViews(reads, Locks(backend), server.addresses),
        TenantViews(reads, partial(usage_of, server.tenancy)),
    ]


def _gate(proxy: FrontEnd[Any]) -> Gate:
    return Gate(lambda: proxy.config, OperatorAccess(None, lambda: proxy.config.auth))
