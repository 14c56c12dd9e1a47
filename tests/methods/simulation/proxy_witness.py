"""Checks the rules that apply to proxies, in addition to those for members.

- proxy copy is exact: a proxy never finds that its tree has diverged. Once it has caught up, it has the members' tree
  and cluster id
- proxy keeps its clients: a proxy closes a client's connection only for a documented reason, and a change of upstream
  is not one
- no needless snapshot: a proxy loads a snapshot only if its upstream's backlog of commands does not reach back far
  enough
- stale proxy disconnects: a proxy that is cut off, or lags by more than `proxy.max_lag_ms`, disconnects each client
  after half of its session timeout
"""

from __future__ import annotations

from bisect import bisect_right
from typing import TYPE_CHECKING

from tests.methods.simulation.line import Line
from tests.methods.simulation.trouble import ELECTION_MS, TICK_MS
from tests.zab_raft.core.history import require
from znoded.server.sessions.leases import SLACK_MS, silent_at_ms
from znoded.server.sessions.reports import report_interval_ms

if TYPE_CHECKING:
    from tests.methods.simulation.proxies import Proxies
    from tests.methods.simulation.proxy_host import ProxyHost

#: A proxy looks at its clients once in a report interval; this is that, and a little more.
LOOK_S = 1.5 * report_interval_ms(TICK_MS) / 1000


class ProxyWitness:
    """Checks each client connection that a proxy closes and each snapshot that it loads. Polls for stale proxies."""

    def __init__(self, proxies: Proxies) -> None:
        self._proxies = proxies
        self._simulation = proxies.simulation
        self._world = proxies.simulation.world
        #: The cluster id of each proxy's last snapshot.
        self._clusters: dict[int, str] = {}
        #: The connections with a session at the last look.
        self._open: set[Line] = set()
        #: Those that a proxy closed while they had their session.
        self.dismissed: set[Line] = set()

    def closes(self, host: ProxyHost, line: Line) -> None:
        """The proxy closes a client's connection."""
        proxy, connection = host.member, line.connection
        session = proxy.tree.sessions.get(connection.session_id)
        if session is None or session.attach != connection.attach or line.is_given_up:
            return
        self.dismissed.add(line)
        is_old = proxy.leases.lapse_ms(connection, session.timeout_ms) <= proxy.state.monotonic_ms() + SLACK_MS
        is_silent = connection.live is not None and proxy.state.monotonic_ms() >= silent_at_ms(connection.live)
        has_reason = is_old or is_silent or host.is_stopping or host.is_loading or proxy.availability.rejects_clients
        has_reason |= self._simulation.features.moves.may_disconnect(proxy.tree, session.id)
        require(
            has_reason,
            "proxy keeps its clients",
            f"proxy {host.number} closes the connection of session {session.id:x}",
        )
        self._simulation.reached["client sent away for lag"] += is_old

    def loads_snapshot(self, host: ProxyHost) -> None:
        cluster = host.member.backend.cluster_id
        before, self._clusters[host.number] = self._clusters.get(host.number), cluster
        misjudged, host.misjudged = host.misjudged, None
        if before != cluster or not host.tree.zxid or misjudged:
            return
        self._simulation.reached["proxy snapshot"] += 1
        server = self._proxies.server(host.pipe_of(host.member.backend._subscription.link).upstream)
        could_resume = (
            self._proxies.keeps_all
            and server.parts.feed.backlog._loaded.log_index <= host.member.backend._copy.position.log_index
        )
        is_same_process = server.process is host.pipe_of(host.member.backend._subscription.link).far.process
        text = f"proxy {host.number} loads a snapshot, and {server.number} has all after zxid {host.tree.zxid}"
        require(not (could_resume and is_same_process), "no needless snapshot", text)

    def look(self) -> None:
        """Check that no stale proxy keeps a client for too long, and repeat that every `LOOK_S`."""
        before, self._open = self._open, set()
        for line in self._simulation.lines:
            host = self._proxies.hosts.get(line.machine_number)
            live = line.connection.live
            if host is None or live is None or line.connection.has_ended or line.is_closed:
                continue
            if host.serves and self._world.now_s - host.resumed_s > LOOK_S:
                self._open.add(line)
                max_s = (max(live.timeout_ms / 2, ELECTION_MS) / 1000 + LOOK_S) / host.rate
                if line in before and (apart_s := self._apart_s(host)) > max_s:
                    text = f"proxy {host.number} is {apart_s:.3f} s from its cluster"
                    require(
                        False,
                        "stale proxy disconnects",
                        f"{text}, and keeps a client with a timeout of {live.timeout_ms} ms",
                    )
        self._world.at(LOOK_S, "looks at proxies", self.look)

    def _apart_s(self, host: ProxyHost) -> float:
        """Return the longer of two times: how long the proxy has lagged beyond its limit, or gone unheard upstream."""
        applied = self._simulation.reference.applied_at
        place = bisect_right(applied, (host.tree.zxid, float("inf")))
        since_s = applied[place][1] if place < len(applied) else self._world.now_s
        return self._world.now_s - min(
            since_s + host.member.config.proxy.max_lag_ms / 1000 / host.rate, host.heard_above_s
        )
