"""Checks that a session expires on time if its client is dead, or if the only server that it tries cannot serve it.

The rest of the cluster stays healthy. A "holder" is an idle client that owns an ephemeral znode.

- sessions end in time: a session expires within its timeout plus one tick of the client's last activity at a server
  that served it
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from math import inf
from typing import TYPE_CHECKING
from unittest import mock

from tests.methods.simulation import calls
from tests.methods.simulation.connected import IdleHolder
from tests.methods.simulation.trouble import TICK_MS
from tests.zab_raft.core.history import require

if TYPE_CHECKING:
    from tests.methods.simulation.proxies import Server
    from tests.methods.simulation.simulation import Simulation

#: More than a holder's lease, and less than its timeout.
LAG_S = 0.9


def require_end(simulation: Simulation, holder: IdleHolder, since_s: float) -> None:
    """Wait for the end of a session whose last sign of life was at `since_s`. A new leader may take longer."""
    leader, session_id = simulation.leader(), holder.session_id
    if leader is None or leader.leads_since_s > since_s:
        return
    bound_s = (holder.timeout_ms + TICK_MS) / 1000 / leader.rate

    def is_over() -> bool:
        return session_id in simulation.reference.ended or not leader.leads

    simulation.let_pass(since_s + bound_s - simulation.world.now_s, until=is_over)
    require(is_over(), "sessions end in time", f"session {session_id:x} lives after {bound_s:.3f} s")


def dies(simulation: Simulation, holder: IdleHolder) -> None:
    """The holder dies right after a ping."""
    holder._ask(calls.ping())
    holder.die()
    require_end(simulation, holder, simulation.world.now_s)


def freezes_with_requests_waiting(simulation: Simulation, holder: IdleHolder, waits_s: float) -> None:
    """The holder's last requests are served after `waits_s`, because its socket takes no reply until then."""
    line = holder.line
    holder.backs_off_until_s = inf
    line.block()
    for _ in range(3):
        holder._ask(calls.sync())
        simulation.let_pass(0.03)
    simulation.world.at(waits_s, "takes replies", line.unblock)
    require_end(simulation, holder, line.heard_s)


def is_refused(simulation: Simulation, holder: IdleHolder, obstacle: str) -> None:
    """The holder loses its connection, and keeps trying the same server."""
    line = holder.line
    server = holder.only_server = simulation.proxies.server(line.machine_number)
    simulation.world.note(f"server {server.number} {obstacle}")
    if obstacle == "lags":  # until the lag has outgrown the lease, the server rightly accepts a resume
        holder.backs_off_until_s = simulation.world.now_s + holder.timeout_ms / 1000
    with OBSTACLES[obstacle](simulation, server):
        simulation.let_pass(2 * LAG_S, until=lambda: holder.line is not line)
        holder.leave()
        is_silent = obstacle == "gets no entries"  # it loses the leader, which cannot know that it answers nobody
        require_end(simulation, holder, simulation.world.now_s + is_silent * holder.timeout_ms / 2000)
        holder.die()


def _drains(_simulation: Simulation, server: Server) -> AbstractContextManager[object]:
    return mock.patch.object(server.member.availability, "is_draining", True)


def _loses_attaches(_simulation: Simulation, server: Server) -> AbstractContextManager[object]:
    return mock.patch.object(server.member.backend, "propose_attach", return_value=True)


@contextmanager
def _gets_no_entries(simulation: Simulation, server: Server) -> Iterator[None]:
    ways = [(simulation.leader().number, server.number)]
    simulation.network.block(ways, 64)
    yield
    simulation.network.unblock(ways)


@contextmanager
def _lags(simulation: Simulation, server: Server) -> Iterator[None]:
    """Delay the leader's frames more and more, so that they never stop coming."""
    world, way = simulation.world, (simulation.leader().number, server.number)
    links, began_s = [link for link in simulation.network.links() if link.way == way], world.now_s

    def delay() -> None:
        simulation.network.trouble_s = world.now_s
        for link in links:
            for connection in link.connections:
                arrival_s = world.now_s + min(LAG_S, world.now_s - began_s)
                connection._last_arrival_s = max(connection._last_arrival_s, arrival_s)
        if links:
            world.at(0.02, "lags", delay)

    delay()
    yield
    links.clear()


OBSTACLES: dict[str, Callable[[Simulation, Server], AbstractContextManager[object]]] = {
    "drains": _drains,
    "loses attaches": _loses_attaches,
    "gets no entries": _gets_no_entries,
    "lags": _lags,
}
