"""Checks that a connected client has a live session, so that two holders of a lock are never both connected.

Another client can get the lock as soon as any server applies the expiry of the holder's session. By then, every running
server must have closed the holder's connection, unless the holder has abandoned it. A server that was paused must send
the holder nothing more. For the native API's keep-alives, the check "full session timeout" covers this.
"""

from __future__ import annotations

import random
from math import inf
from typing import TYPE_CHECKING

from tests.methods.simulation import calls
from tests.methods.simulation.client import REGISTERS, Client
from tests.methods.simulation.reference import Step
from tests.zab_raft.core.history import require
from znoded.jute.ops import CreateFlags, Op
from znoded.tree.commands import EXPIRY_SEQUENCE
from znoded.tree.tree import Tree

if TYPE_CHECKING:
    from tests.methods.simulation.simulation import Simulation

#: A silent client is disconnected in time if its server's clock has at least this share of the leader's rate.
MIN_CLOCK_RATE = 0.95


class IdleHolder(Client):
    """A client that acts like an idle lock holder: it creates an ephemeral znode and then only pings.

    That is the hard case, as no unanswered read or write warns it of a fault. Some holders also receive watch events.
    """

    def __init__(self, simulation: Simulation, number: int) -> None:
        chance = random.Random(f"{simulation.seed} idle holder {number}")
        super().__init__(simulation, number, is_serializable=chance.random() < 0.25, is_admin=False)
        self._watches = chance.random() < 0.5
        self._holding_session = 0

    def _act_later(self) -> None:
        """Schedule no random requests. `_respond` sends the few that a new session needs."""

    def _respond(self, payload: bytes) -> None:
        super()._respond(payload)
        if self.is_connected and self.session_id != self._holding_session:
            self._holding_session = self.session_id
            self._ask(calls.create(b"/e%d" % self.number, b"", CreateFlags.EPHEMERAL))
            if self._watches:
                self._ask(calls.add_watch(REGISTERS[0], calls.WatchKind.PERSISTENT))


def ping_late(simulation: Simulation, holder: IdleHolder, silent_share: float) -> None:
    """The holder is silent for this share of its timeout and then pings, just after its server lost its uplink."""
    world, timeout_s = simulation.world, holder.timeout_ms / 1000
    simulation.reached["late ping"] += 1
    holder.silent_until_s = inf
    holder._ask(calls.ping())
    simulation.let_pass(silent_share * timeout_s)

    def ping() -> None:
        if holder.is_connected:
            holder._ask(calls.ping())

    if holder.is_idle:
        world.at(0.001, "pings late", ping)
        simulation.features.blocked_streams.silence(holder, "its server's uplink")
    holder.silent_until_s = 0.0


class ConnectedWitness:
    """Records when each client's session expires, and fails if a server still serves that client then or later."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._clients: dict[int, Client] = {}
        self._expired_s: dict[int, float] = {}

    def forget(self) -> None:
        """Forget the expiries: a restore or recovery may bring expired sessions back."""
        self._expired_s.clear()

    def applied(self, tree: Tree, step: Step) -> None:
        session_id, _, sequence, error, _ = step.result
        if sequence != EXPIRY_SEQUENCE or error or step.op != Op.CLOSE_SESSION:
            return
        client, now_s = self._clients.get(session_id), self._simulation.world.now_s
        if client is None or client.session_id != session_id:
            return
        if self._simulation.features.moves.cut_short(session_id):
            return
        if client.paused_until_s > now_s - client.timeout_ms / 1000:
            return  # it may not have read yet that it was sent away
        if self._is_beyond_assumption(client):
            return
        self._expired_s[session_id] = now_s
        self._simulation.reached["session of a running client expired"] += 1
        line = client.line
        if line is not None and client.is_connected and line.is_served:
            text = f"session {session_id:x} expires, and client {client.number} is connected to {line.machine_number}"
            require(False, "connected session is live", text)

    def _is_beyond_assumption(self, client: Client) -> bool:
        """Whether its server has heard no ping that counts for a whole timeout, and has too slow a clock."""
        simulation, line = self._simulation, client.line
        if line is None:
            return False
        live, rate = line.connection.live, simulation.proxies.server(line.machine_number).rate
        heard_s = line.heard_s
        if live is not None and live.late_ms > live.contact_ms:  # the last ping came too late to count
            heard_s = live.contact_ms / 1000 / rate
        if simulation.world.now_s - heard_s < client.timeout_ms / 1000:
            return False
        fastest = max(machine.rate for machine in simulation.machines.values())
        return rate < MIN_CLOCK_RATE * fastest

    def served(self, client: Client) -> None:
        """A client got a frame that tells it that it has its session."""
        self._clients[client.session_id] = client
        line, expired_s = client.line, self._expired_s.get(client.session_id)
        if line is not None and expired_s is not None:
            late_s = line.frame_written_s - expired_s
            text = f"{line.machine_number} serves client {client.number} {late_s:.3f} s after its session expired"
            require(late_s <= 0, "connected session is live", text)
