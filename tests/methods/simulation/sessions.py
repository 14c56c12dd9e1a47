"""Checks that the leader never expires a session too early.

- session integrity: a session expires only after a full timeout without any activity that the leader could know of
- full session timeout: after a linearizable read is answered, the session lives for a full timeout from the time the
  read was sent
"""

from __future__ import annotations

from collections import deque
from math import inf
from typing import TYPE_CHECKING

from tests.methods.simulation.reference import Step
from tests.methods.simulation.trouble import TICK_MS
from tests.zab_raft.core.history import require
from znoded.server.sessions.reports import REPORTS_PER_TICK
from znoded.tree.commands import HEAD

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.simulation import Simulation

TOUCHES_KEPT = 12
#: How long what is told may be on its way, and how coarse the clocks are.
ON_ITS_WAY_S = 0.4
CLOCK_S = 0.01


class SessionWitness:
    """Records when and where each session was active, and judges every expiry decision against that record."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._touches: dict[int, deque[tuple[float, int]]] = {}
        self._decisions: dict[bytes, str] = {}
        self.decided_sessions: set[int] = set()
        self._leased_until_s: dict[int, float] = {}
        self._expired_s: dict[int, float] = {}
        #: When its last answered request was sent, and its timeout then.
        self.answered_s: dict[int, tuple[float, float]] = {}

    def history_lost(self) -> None:
        """Sessions that had expired may be back."""
        self._expired_s.clear()
        self._decisions.clear()

    def touched(self, session_id: int, number: int) -> None:
        """A member or a proxy heard a session."""
        touches = self._touches.setdefault(session_id, deque(maxlen=TOUCHES_KEPT))
        touches.append((self._simulation.world.now_s, number))

    def answered(self, session_id: int, sent_s: float, timeout_ms: int) -> None:
        """Any server answered a request, be it a ping that the leader never learns of."""
        self.answered_s[session_id] = max(self.answered_s.get(session_id, (0.0, 0.0)), (sent_s, timeout_ms / 1000))

    def leased(self, session_id: int, sent_s: float, timeout_ms: int, zxid: int) -> None:
        """A linearizable read was answered at this zxid: its client counts on a whole timeout from when it asked.

        So the leader of that term must have heard of the session since, whether or not the client falls silent now.
        """
        simulation = self._simulation
        until_s = sent_s + timeout_ms / 1000
        self._leased_until_s[session_id] = max(until_s, self._leased_until_s.get(session_id, 0.0))
        self._check_lease(session_id)
        leader = simulation.leader()
        if leader is None or leader.replica.term != simulation.reference.state(zxid).term:
            return
        # An answer after `until_s` promises nothing more, and a report that old is not repeated after a reconnect.
        if (live := leader.member.sessions.get(session_id)) is not None and simulation.world.now_s < until_s:
            early_s = sent_s - live.silent_since_ms / 1000 / leader.rate
            text = f"the leader last heard of session {session_id:x} {early_s:.3f} s before a read that is answered"
            require(early_s < CLOCK_S, "full session timeout", text)

    def _check_lease(self, session_id: int) -> None:
        if session_id in self._expired_s and not self._simulation.features.moves.cut_short(session_id):
            early_s = self._leased_until_s.get(session_id, 0.0) - self._expired_s[session_id]
            require(
                early_s < CLOCK_S,
                "full session timeout",
                f"session {session_id:x} expired {early_s:.3f} s before its lease ended",
            )

    def decided(self, machine: Machine, command: bytes) -> None:
        """A member decided to end a session that was silent."""
        _, session_id, attach, *_ = HEAD.unpack_from(command)
        self.decided_sessions.add(session_id)
        self._decisions[command] = self._fault(machine, session_id)

    def ended(self, zxid: int, step: Step) -> None:
        """Check a session's end: if it is an expiry, the decision must have been justified."""
        fault = self._decisions.get(step.command)
        require(not fault, "session integrity", f"session {step.result[0]:x} ended at zxid {zxid}: {fault}")
        if fault is not None:
            self._expired_s[step.result[0]] = self._simulation.world.now_s
            self._check_lease(step.result[0])

    def _fault(self, leader: Machine, session_id: int) -> str:
        now_s = self._simulation.world.now_s
        live = leader.member.sessions.get(session_id)
        if live is None:
            return "its leader did not know it"
        if self._simulation.features.moves.cut_short(session_id):
            return ""
        timeout_s = live.timeout_ms / 1000 / leader.rate - CLOCK_S
        if not leader.leads:
            return f"member {leader.number} did not lead"
        since_s = max(leader.leads_since_s, leader.resumed_s)
        if now_s - since_s < timeout_s:
            return f"member {leader.number} leads, or goes on, for {now_s - since_s:.3f} s, its timeout is {timeout_s}"
        sent_s, granted_s = self.answered_s.get(session_id, (0.0, 0.0))
        lease_s = granted_s / 2 * self._simulation.trouble.skew  # by the slowest clock
        is_of_this_term = sent_s > leader.leads_since_s + lease_s
        if is_of_this_term and now_s - sent_s < granted_s - (lease_s - granted_s / 2) - CLOCK_S:
            return f"a request of {now_s - sent_s:.3f} s ago was answered, its timeout is {granted_s}"
        on_its_way_s = TICK_MS / 1000 / REPORTS_PER_TICK * 1.5 + ON_ITS_WAY_S
        for touch_s, number in self._touches.get(session_id, ()):
            teller, since_s = self._teller(session_id, number, touch_s)
            known_s = touch_s + CLOCK_S if number == leader.number else since_s + on_its_way_s
            if now_s - touch_s < timeout_s and known_s < now_s and self._is_sound(leader, teller, since_s):
                return f"server {number} heard it {now_s - touch_s:.3f} s ago, its timeout is {timeout_s}"
        return ""

    def _teller(self, session_id: int, number: int, touch_s: float) -> tuple[int, float]:
        """Return the member that reports a session's activity to the leader, and from when it can (infinity for never).

        A proxy that still has the connection repeats to a new upstream what it had reported to the last one.
        """
        proxies = self._simulation.proxies
        host = proxies.hosts.get(number)
        if host is None:
            return number, touch_s
        way = proxies.sound_since(host)
        if way is None or (way[1] > touch_s and not host.has_kept(session_id, touch_s)):
            return number, inf
        return way[0].number, max(way[1], touch_s)

    def _is_sound(self, leader: Machine, number: int, since_s: float) -> bool:
        """Whether what the member heard since then could be told to this leader."""
        simulation = self._simulation
        teller = simulation.machines[number]
        network = simulation.network
        if number == leader.number:
            return leader.trouble_s < since_s
        return (
            max(teller.trouble_s, leader.trouble_s, network.trouble_s) < since_s
            and teller.serves
            and teller.voter is not None
            and teller.voter.id in leader.replica.membership.members  # one that was removed can tell nobody
            and not network.is_impaired(number, leader.number)
            and teller.leader_since_s < since_s
            and leader.leads_since_s < since_s
        )
