"""Runs the real core for one member state and one event, once, and caches the result.

A member does not see the other members, so the same event in the same member state always has the same result. A search
of millions of cluster states therefore runs the core only some ten thousand times.
"""

from __future__ import annotations

import pickle
from collections.abc import Callable, Collection
from itertools import groupby
from typing import NamedTuple

from tests.zab_raft.core.cell import Cell, Member, Observer
from tests.zab_raft.core.explore.bounds import Bounds
from tests.zab_raft.core.explore.network import Inbox, Packet
from tests.zab_raft.core.explore.state_key import state_key
from tests.zab_raft.core.safety import Fact, Recorder
from tests.zab_raft.core.scenario import Scenario, messages
from znoded.zab_raft.core.messages import NOBODY, VoteRequest


class Cache(dict):
    """A dict that computes a missing value with a function. A hit costs no Python call."""

    def __init__(self, compute: Callable) -> None:
        self._compute = compute

    def __missing__(self, key):
        value = self[key] = self._compute(key)
        return value


class MemberState:
    """One state of one member, kept as a pickle. There is one object for each state, so they compare by identity."""

    def __init__(self, member: Member, bounds: Bounds) -> None:
        self.id = member.id
        self.events = tuple(bounds.events(member))
        self.follows = member.node.leader not in (NOBODY, member.id)
        cell, member.cell = member.cell, None
        self._pickle = pickle.dumps(member)
        member.cell = cell

    def run(self, commands: tuple[str, ...], packet: Packet | None, observer: Observer | None = None) -> Cell:
        """Run commands on a copy of this member, alone in its cluster with at most one message in transit."""
        scenario = Scenario()
        scenario.cell.adopt(pickle.loads(self._pickle))
        scenario.cell.transit += [packet.message] if packet else []
        scenario.cell.observer = observer or Observer()
        for command in commands:
            scenario.execute(command)
        return scenario.cell


class Outcome:
    """What an event shows to the invariants: its facts in order, and then the exception that ended it, if any."""

    def __init__(self, facts: tuple[Fact, ...], failure: Exception | None = None) -> None:
        self.facts = facts
        self.failure = failure
        #: Whether there is nothing to check but the member's one view.
        self.is_idle = len(facts) <= 1 and failure is None


class Step(NamedTuple):
    """The result of an event. `sends` pairs each receiver with a cache of what the new packets make of its inbox."""

    commands: tuple[str, ...]
    member: MemberState
    sends: tuple[tuple[int, Cache], ...]
    outcome: Outcome


class Transitions:
    """The member states of one search, and the steps between them. `on_trace` gets the trace of each new step."""

    def __init__(self, members: Collection[int], bounds: Bounds, on_trace: Callable[[list[str]], None]) -> None:
        self._bounds = bounds
        self._on_trace = on_trace
        self._members = members
        self._is_cut = messages(tuple(bounds.cut.split())) if bounds.cut else lambda _message: False
        self._states: dict[tuple, MemberState] = {}
        self._outcomes = Cache(Outcome)
        self._senders = Cache(lambda packets: Cache(lambda inbox: Inbox.plus(inbox, packets)))
        #: By (member state, commands, packet).
        self.steps = Cache(self._step)

    def state_of(self, member: Member) -> MemberState:
        key = state_key(member)
        return self._states.get(key) or self._states.setdefault(key, MemberState(member, self._bounds))

    def sends(self, sent: list) -> tuple[tuple[int, Cache], ...]:
        """Group messages by their receiver, as `Step.sends` has them. Those that can never arrive are left out."""
        sent = [message for message in sent if message.to in self._members and not self._is_cut(message)]
        return tuple(
            (to, self._senders[tuple(Packet.of(message) for message in sent if message.to == to)])
            for to in sorted({message.to for message in sent})
        )

    def network_steps(self, member: MemberState, verb: str, packet: Packet) -> list[Step]:
        """Return the steps at a member for a `Choice` of the network.

        A follower ignores vote requests until it has lost its leader. So that an election needs no budget for that,
        such a request arrives in two ways: as it is, and just after `forget`.
        """
        command = (f"{verb} {packet.text}",) if verb else ()
        if verb not in ("receive", "duplicate"):
            return [Step(command, member, (), self._outcomes[()])]
        may_forget = member.follows and type(packet.message) is VoteRequest and not packet.message.transfer
        return [
            self.steps[member, (*before, f"receive {packet.text}"), packet]._replace(commands=before + command)
            for before in ([(), (f"forget {member.id}",)] if may_forget else [()])
        ]

    def _step(self, event: tuple[MemberState, tuple[str, ...], Packet | None]) -> Step:
        member, commands, packet = event
        facts: list[Fact] = []
        try:
            cell = member.run(commands, packet, Recorder(facts.append))
        except Exception as failure:
            return Step(commands, member, (), Outcome(tuple(facts), failure))
        self._on_trace([*commands, *cell.notes])
        state = self.state_of(cell.members[member.id])
        distinct = tuple(fact for fact, _ in groupby(facts))
        return Step(commands, state, self.sends(cell.transit), self._outcomes[distinct])
