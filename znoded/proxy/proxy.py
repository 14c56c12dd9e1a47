"""A proxy: the front end on an `Upstream`. It has no disk, no vote and no entry in the membership."""

from __future__ import annotations

import socket
from collections.abc import Callable, Collection, Mapping
from operator import attrgetter
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger

from znoded import __version__
from znoded.access.logins import has_required
from znoded.config import AuthConfig, Config
from znoded.config.inherited import inherit, settings_of
from znoded.proxy.figures import ProxyFigures
from znoded.proxy.link import Route, route_of
from znoded.proxy.upstream import Upstream
from znoded.server.auditor import Auditor
from znoded.server.connection import NEW
from znoded.server.feed.wire import ProxyStatus
from znoded.server.front_end import DRAINING, FrontEnd
from znoded.server.leader_monitor import LEADERLESS_TIMEOUT_SHARE
from znoded.server.readiness import PATIENCE_S, Readiness
from znoded.server.session_reports import report_interval_ms
from znoded.status.four_letter_words import Words
from znoded.tree.acl import SUPER
from znoded.tree.reconfig import CONFIG

log = Logger()

_WHO_IS_SUPER = attrgetter("skip_acl", "super_digest", "superusers")


class Proxy(FrontEnd):
    """`start` fires once it has a current copy of the tree; until then it answers four-letter words only."""

    def __init__(
        self,
        config: Config,
        reactor: Any,
        own_keys: Collection[str] = (),
        route: Route | None = None,
        make_upstream: Callable[..., Upstream] = Upstream,
    ) -> None:
        """`own_keys` are not inherited from the cluster. `route` is by default that of the configuration."""
        self.upstream = make_upstream(config, reactor, self, self._fatal, route or route_of(config, reactor))
        super().__init__(config, reactor, self.upstream)
        self._own_config, self._own_keys = config, own_keys
        self._host_name = socket.gethostname()
        # As at a standalone server: Curator would connect to the members that the real one lists.
        self.tree.shown_config = self.tree.nodes[CONFIG]
        self.figures = ProxyFigures(self)
        self.words = Words(self.figures, config.words.allow)
        self._readiness = Readiness(reactor, self.upstream.confirm_reads, self._missing)
        #: Called when the client ports are open, which may be long before there is an upstream.
        self.on_listening: Callable[[], None] = lambda: None
        #: Where the process has several cells: the proxies of all.
        self.cells: Mapping[str, Proxy] = {}
        self._failure = ""

    def share_process(self, cell_name: str, cells: Mapping[str, Proxy], host: Proxy) -> None:
        """Before the start: be one of `cells`, which all use the ports and connection limits of `host`."""
        self.cell_name, self.cells = cell_name, cells
        if host is not self:
            self.has_own_ports = False
            self.poller.stop()
            self.listeners = host.listeners
            self.admission.share_limits(host.admission)

    def _fatal(self, error: BaseException) -> None:
        """The copy cannot be trusted. With several cells the process goes on, for the clients of the others."""
        if not self.cells:
            super()._fatal(error)
            return
        self.serving = False
        self._failure = f"{str(error) or repr(error)}; restart the proxy to serve this cell again"
        log.error("the copy of cell {cell} has failed: {failure}", cell=self.cell_name, failure=self._failure)
        self.abort_clients(lambda connection: connection.state is not NEW)

    def _open(self) -> Deferred[None]:
        return super()._open().addCallback(lambda _none: self.on_listening())

    # ---- what operators are told

    @property
    def name(self) -> str:
        """Without control characters, since `mntr` has it on a line."""
        return "".join(filter(str.isprintable, self.config.proxy.name or "")) or self.address

    @property
    def address(self) -> str:
        """Where clients reach it, as far as it knows."""
        return f"{self._host_name}:{max(self.figures.client_port, self.figures.secure_client_port)}"

    def statuses(self) -> list[ProxyStatus]:
        """Of this proxy, and of those below it."""
        connections = len(self.words.server.connections())
        own = ProxyStatus(self.name, self.address, __version__, connections, self.upstream.lag_ms, "")
        return [own, *(each._replace(via=each.via or own.name) for each in self.feed.proxies())]

    @property
    def fault(self) -> str:
        """Why it takes no new clients; empty if it does."""
        if self.is_draining:
            return DRAINING
        return self._missing() if self.turns_clients_away else self.upstream.fault

    def look_at_readiness(self) -> Deferred[str]:
        """Fires with what keeps a linearizable read from being answered, as a probe asks; empty if nothing does."""
        if self.is_draining or self.turns_clients_away:
            return succeed(self.fault)
        return self._readiness.look()

    def _missing(self) -> str:
        if self._failure or self.upstream.fault:
            return self._failure or self.upstream.fault
        if not self.serving:
            return "the proxy is starting or stopping"
        if self.lacks_link:
            return "the cluster does not follow ZooKeeper just now; znoded migrate status says why"
        return f"upstream {self.upstream.address} confirmed no read within {int(PATIENCE_S * 1000)} ms"

    def _log_start(self) -> None:
        log.info(
            "Proxy {name} serves {cell}cluster {cluster}: {nodes} znodes, {sessions} sessions",
            name=self.name,
            cell=f"cell {self.cell_name}, " if self.cell_name else "",
            cluster=self.upstream.cluster_id,
            nodes=len(self.tree.nodes),
            sessions=len(self.sessions),
        )

    # ---- what the back end calls

    def inherit(self, settings: Mapping[str, Any]) -> None:
        """Put the settings of an upstream in force. Raises ConfigError."""
        before, config = self.config, inherit(self._own_config, self._own_keys, settings)
        self.words.allow(config.words.allow)
        self.config = self.upstream.config = config
        self.delivery.auditor = (self.delivery.auditor or Auditor(self)) if config.audit.enabled else None
        self.limits = config.limits
        self.pipeline.limit_frames(config.limits.frame_bytes)
        if not self.serving or settings_of(config) == settings_of(before):
            return
        self.feed.settings_changed()
        self._withdraw_rights(before.auth, config.auth)
        self.report_in_time()

    def _withdraw_rights(self, before: AuthConfig, auth: AuthConfig) -> None:
        """A member gets such settings by a restart, which closes all its connections."""
        if not auth.skip_acl and _WHO_IS_SUPER(auth) != _WHO_IS_SUPER(before):
            self.access_changes += 1
            self.abort_clients(lambda each: SUPER in each.identities)
        if auth.require != before.require:
            self.access_changes += 1
            self.abort_clients(lambda each: not (each.is_own or has_required(each.identities, auth)))

    # ---- sessions

    def open_session(self, attach: int, timeout_ms: int, assigned: Callable[[int], None]) -> bool:
        return self.upstream.open_session(attach, timeout_ms, assigned)

    @property
    def _report_s(self) -> float:
        """Its own tick may be far longer than the cluster's, whose shortest session timeout it inherits."""
        return report_interval_ms(min(self.config.tick_ms, self.config.session_timeout_min_ms // 2)) / 1000

    def _tick(self) -> None:
        """A client leaves while it has half of its timeout left, whether this proxy is cut off or only lags."""
        super()._tick()
        age_ms = self.upstream.leader_silent_ms
        if age_ms > self.config.cell.election_ms:
            shortest_ms = age_ms / LEADERLESS_TIMEOUT_SHARE
            self.abort_clients(lambda each: each.live is not None and each.live.timeout_ms < shortest_ms)

    def stop(self) -> Any:
        """The leader learns who was heard last, so that each client has its whole timeout to move."""
        if self.serving:
            self._tick()
        return super().stop()
