"""A proxy's answer to a readiness probe."""

from __future__ import annotations

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger

from znoded.net.reactor.interface import Reactor
from znoded.proxy.upstream import Upstream
from znoded.server.availability import DRAINING, Availability
from znoded.server.connection import NEW
from znoded.server.monitors.readiness import PROBE_TIMEOUT_S, Readiness
from znoded.server.state import ServerState

log = Logger()


class ProxyHealth:
    """Says why the proxy, or one of its cells, is not ready."""

    def __init__(self, state: ServerState, availability: Availability, upstream: Upstream, reactor: Reactor) -> None:
        self._state = state
        self._availability = availability
        self._upstream = upstream
        self._readiness = Readiness(reactor, upstream.confirm_reads, self._missing)
        self._failure = ""

    def cell_failed(self, error: BaseException) -> None:
        """The copy of this cell cannot be trusted. The process goes on, for the clients of the others."""
        self._availability.serving = False
        self._failure = f"{str(error) or repr(error)}; restart the proxy to serve this cell again"
        log.error("the copy of cell {cell} has failed: {failure}", cell=self._state.cell_name, failure=self._failure)
        self._state.admission.abort(lambda connection: connection.state is not NEW)

    @property
    def fault(self) -> str:
        """Why it takes no new clients; empty if it does."""
        if self._availability.is_draining:
            return DRAINING
        return self._missing() if self._availability.turns_clients_away else self._upstream.fault

    def readiness(self) -> Deferred[str]:
        """Fires with what keeps a linearizable read from being answered, as a probe asks; empty if nothing does."""
        if self._availability.is_draining or self._availability.turns_clients_away:
            return succeed(self.fault)
        return self._readiness.look()

    def _missing(self) -> str:
        if self._failure or self._upstream.fault:
            return self._failure or self._upstream.fault
        if not self._availability.serving:
            return "the proxy is starting or stopping"
        if self._availability.lacks_link:
            return "the cluster does not follow ZooKeeper just now; znoded migrate status says why"
        return f"upstream {self._upstream.address} confirmed no read within {int(PROBE_TIMEOUT_S * 1000)} ms"
