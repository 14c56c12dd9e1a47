"""Visits every state that a search's bounds allow, breadth first, so that a counterexample is as short as can be.

A state is a tuple: the ledger, the budget, and then each member's state and inbox. There is one object for each value
of these parts, so states hash and compare quickly.
"""

from __future__ import annotations

import gc
import textwrap
from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from itertools import islice, pairwise
from typing import NamedTuple

from tests.zab_raft.core.explore import situations
from tests.zab_raft.core.explore.bounds import Bounds, Budget
from tests.zab_raft.core.explore.network import Inbox, Packet
from tests.zab_raft.core.explore.transitions import Cache, MemberState, Outcome, Step, Transitions
from tests.zab_raft.core.safety import Ledger, View
from tests.zab_raft.core.scenario import Scenario, played

#: A search with more states, or more calls of the core, is cut off. Up to these it needs less than 2 GB.
MAX_STATES, MAX_STEPS = 2_000_000, 150_000
_LEDGER, _BUDGET = 0, 1


@dataclass(frozen=True)
class Search:
    """A search: the scenario commands that lead to its first state, its bounds, and the situations it must reach.

    The commands in `start` are separated by semicolons. The first is `cell`, and the members are numbered from 1
    without gaps. `reaches` has names from `situations.py` and kinds of events, separated by commas. Unless the bounds
    have a total, each of their kinds of events must occur too. Without `can_recover`, liveness is not checked.
    """

    name: str
    start: str
    bounds: Bounds
    reaches: str
    can_recover: bool = True

    @property
    def wanted(self) -> set[str]:
        return {*self.reaches.split(", "), *(() if self.bounds.total else self.bounds.limits)}


class SearchFailed(AssertionError):
    """A search has not shown what it is meant to show."""


class Counterexample(SearchFailed):
    """A run that breaks an invariant. `script` is that run with its trace, in the format of `scenarios/`."""

    def __init__(self, search: Search, commands: list[str], failure: Exception) -> None:
        comment = textwrap.wrap(f"{search.name}: {type(failure).__name__}: {failure}", 118)
        lines = [*(f"# {line}" for line in comment), "", *(f"> {command}" for command in commands)]
        self.script = "\n".join(lines) + "\n"
        try:
            self.script = played(self.script)
        except Exception as error:
            self.script += f"\n# The last command raises {type(error).__name__}.\n"
        super().__init__(f"counterexample, as a script for tests/zab_raft/core/scenarios:\n\n{self.script}")


class Counts(NamedTuple):
    """The size of a complete search: its states, the most events to reach one, and how often it ran the core."""

    states: int
    depth: int
    steps: int


class _Move(NamedTuple):
    """An event at one member, with the inbox and the budget that it leaves."""

    step: Step
    inbox: Inbox
    budget: Budget


class Explorer:
    """Carries out one search. `reached` collects the situations and the kinds of events that have occurred."""

    transitions: Transitions

    def __init__(self, search: Search) -> None:
        self.search = search
        self.reached: set[str] = set()
        self._moves = Cache(lambda place: list(self._find_moves(*place)))
        self._ledgers = Cache(lambda ledger: _CachedLedger(ledger, self._record))
        #: Each visited state with the one from which it was first reached, in the order of their depth.
        self._parents: dict[tuple, tuple | None] = {}
        #: By receiver, the messages that were sent before the first state.
        self._past: dict[int, list[Packet]] = defaultdict(list)
        cell, *rest = (command.strip() for command in search.start.split(";"))
        self._start = [cell, "check", *(f"quiet {command}" for command in rest)]

    def run(self, samples: int, max_states: int = MAX_STATES) -> Counts:
        """Visit all states. Raises Counterexample, or SearchFailed if the search is cut off or misses a situation.

        Liveness is checked from `samples` end states, and from as many states of any depth after the loss of all
        messages in transit.
        """
        thresholds = gc.get_threshold()
        gc.set_threshold(20_000, 1 << 30)  # full collections would walk the millions of states again and again
        try:
            depth, ends = self._visit(self._first_state(), max_states)
        finally:
            gc.set_threshold(*thresholds)
        if self.search.can_recover:
            for state in _sample(ends, samples):
                self._play([*self._commands_to(state), "heal"])
            for state in _sample(self._parents, samples):
                self._play([*self._commands_to(state), "drop", "heal"])
        if missed := self.search.wanted - self.reached:
            raise SearchFailed(f"it never reaches: {', '.join(sorted(missed))}")
        return Counts(len(self._parents), depth, len(self.transitions.steps))

    def _first_state(self) -> tuple:
        scenario = self._play(self._start)
        self.transitions = Transitions(set(scenario.cell.members), self.search.bounds, self._note_trace)
        state = [self._ledgers[scenario.ledger], Budget.of(self.search.bounds)]
        for _, member in sorted(scenario.cell.members.items()):
            state += self.transitions.state_of(member), Inbox.empty()
        for packet in dict.fromkeys(map(Packet.of, scenario.cell.all_sent)):
            self._past[packet.message.to].append(packet)
        for to, plus in self.transitions.sends(scenario.cell.transit):
            state[2 * to + 1] = plus[state[2 * to + 1]]
        return tuple(state)

    def _note_trace(self, lines: list[str]) -> None:
        self.reached.update(situations.in_trace(lines))

    def _play(self, commands: list[str]) -> Scenario:
        scenario = Scenario()
        for count, command in enumerate(commands, 1):
            try:
                scenario.execute(command)
            except Exception as failure:
                raise Counterexample(self.search, commands[:count], failure) from failure
        return scenario

    def _visit(self, first: tuple, max_states: int) -> tuple[int, list[tuple]]:
        """Fill `_parents`. Return the greatest depth, and the end states, in which nothing more can happen."""
        parents, level, ends, depth = self._parents, [first], [], -1
        parents[first] = None
        while level:
            depth, states, level = depth + 1, level, []
            for state in states:
                successors = self._successors(state)
                if not successors:
                    ends.append(state)
                for _, successor in successors:
                    if successor not in parents:
                        parents[successor] = state
                        level.append(successor)
                if len(parents) > max_states or len(self.transitions.steps) > MAX_STEPS:
                    raise SearchFailed(f"it is cut off at {len(parents):,} states and depth {depth}")
        return depth, ends

    def _successors(self, state: tuple) -> list[tuple[Step, tuple]]:
        successors = []
        ledger, budget = state[_LEDGER], state[_BUDGET]
        for place in range(2, len(state), 2):
            for step, inbox, rest in self._moves[state[place], state[place + 1], budget]:
                new = [*state]
                _, new[place], sends, outcome = step
                try:
                    new[_LEDGER] = ledger[outcome]
                except Exception as failure:
                    commands = [*self._commands_to(state), *step.commands]
                    raise Counterexample(self.search, commands, failure) from failure
                new[_BUDGET], new[place + 1] = rest, inbox
                for to, plus in sends:
                    new[2 * to + 1] = plus[new[2 * to + 1]]
                successors.append((step, tuple(new)))
        return successors

    def _find_moves(self, member: MemberState, inbox: Inbox, budget: Budget) -> Iterator[_Move]:
        for kind, command in member.events:
            if kind in budget.after:
                step = self.transitions.steps[member, (command,), None]
                if step.member is not member or step.sends or not step.outcome.is_idle:  # a refusal costs no budget
                    self.reached.add(kind)
                    yield _Move(step, inbox, budget.after[kind])
        for kind, verb, packet, rest in inbox.choices(budget.after, self._past[member.id]):
            self.reached.add(kind)
            for step in self.transitions.network_steps(member, verb, packet):
                yield _Move(step, rest, budget.after[kind])

    def _record(self, ledger: Ledger, outcome: Outcome) -> _CachedLedger:
        for fact in outcome.facts:
            before, ledger = ledger, ledger.after(fact)
            if isinstance(fact, View) and ledger is not before:
                self.reached.update(situations.in_views(before.view(fact.id), fact, ledger))
        if outcome.failure:
            raise outcome.failure
        return self._ledgers[ledger]

    def _commands_to(self, state: tuple) -> list[str]:
        path = [state]
        while parent := self._parents[path[-1]]:
            path.append(parent)
        commands = list(self._start)
        for parent, child in pairwise(reversed(path)):
            commands += next(step for step, successor in self._successors(parent) if successor == child).commands
        return commands


class _CachedLedger(Cache):
    """A ledger as a part of a state: it maps an outcome to the next ledger, and compares by identity."""

    __hash__ = object.__hash__
    __eq__ = object.__eq__

    def __init__(self, ledger: Ledger, record) -> None:
        super().__init__(lambda outcome: record(ledger, outcome))


def _sample(states: Collection[tuple], count: int) -> Iterator[tuple]:
    """Yield up to `count` states at even intervals."""
    return islice(states, 0, None, len(states) // count + 1)
