"""Raft's safety invariants, as the model checker and a scenario's `check` test them.

A `Recorder` watches the members. It checks what concerns one member alone, such as that a vote is durable before it is
sent, and turns the rest into facts. A `Ledger` takes those facts, and checks what concerns the whole cluster. Ledgers
and facts are immutable values, so that a search can compare and cache them.

Beside the properties that users rely on, this checks the rules from which they follow, since a broken rule shows after
fewer events than the harm that it does. Quorums and logs are compared here without the core's own functions.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from functools import cache
from itertools import combinations, product, starmap
from typing import NamedTuple

from tests.zab_raft.core.cell import Member, Observer, describe, describe_entry
from tests.zab_raft.core.history import require
from znoded.zab_raft.core.conf_change import ChangeKind, ConfChange, StepKind
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.leadership import UNLIMITED
from znoded.zab_raft.core.messages import (
    NOBODY,
    AppendResponse,
    Entry,
    EntryKind,
    HardState,
    LogEnd,
    Message,
    VoteRequest,
    VoteResponse,
)
from znoded.zab_raft.core.node import Role


class Terms(NamedTuple):
    """The terms of a log from `first_index` on. The first is that of the last compacted entry, or 0 at index 0."""

    first_index: int
    terms: tuple[int, ...]

    @property
    def indexes(self) -> range:
        return range(self.first_index, self.first_index + len(self.terms))

    @property
    def end(self) -> LogEnd:
        return LogEnd(self.terms[-1], self.first_index + len(self.terms) - 1)

    def term(self, index: int) -> int | None:
        position = index - self.first_index
        return self.terms[position] if 0 <= position < len(self.terms) else None

    def has(self, index: int, term: int) -> bool:
        """Return whether the log has this entry, or has compacted its index."""
        return index < self.first_index or self.term(index) == term


class View(NamedTuple):
    """What the invariants need to know of one member. `log` is the log in memory, and `disk` the durable one."""

    id: int
    restarts: int
    role: Role
    term: int
    committed: int
    configuration: Configuration
    #: The index as of which `configuration` holds.
    configured_at: int
    log: Terms
    disk: Terms
    disk_entries: tuple[Entry, ...]
    disk_term: int
    disk_vote: int
    floor: LogEnd
    #: At a leader, each member with its match index.
    matches: tuple[tuple[int, int], ...]
    pending_reads: frozenset[int]
    urgent: LogEnd

    def stores(self, index: int, term: int) -> bool:
        """Return whether this entry is durable here. A member that discarded it counts, as it votes as if it had it."""
        return self.disk.has(index, term) or self.floor >= (term, index)


class Applied(NamedTuple):
    """The fact that a state machine has applied an entry."""

    entry: Entry


class Served(NamedTuple):
    """The fact that a member has answered a read from its state at `applied`."""

    member: int
    context: int
    applied: int


Fact = View | Applied | Served


class Recorder(Observer):
    """Checks each member's own invariants, and passes the facts that a `Ledger` needs to `record`. Raises Violation."""

    def __init__(self, record: Callable[[Fact], None]) -> None:
        self._record = record

    def changed(self, member: Member) -> None:
        view = view_of(member)
        _check_disk(member, view)
        _check_memory(member, view)
        self._record(view)

    def sends(self, member: Member, message: Message) -> None:
        disk = _terms_on_disk(member)
        require(_is_backed(message, member.hard_state, disk), "promises are durable", describe(message))

    def applies(self, member: Member, entry: Entry) -> None:
        require(entry.index == member.applied_index + 1, "entries are applied in order", describe_entry(entry))
        if entry.kind is EntryKind.CONFIGURATION:
            require(entry in member.entries, "applied changes are durable", describe_entry(entry))
        self._record(Applied(entry))

    def serves(self, member: Member, context: int) -> None:
        require(context in member.pending_reads, "a read ends once", context)
        self._record(Served(member.id, context, member.applied_index))


def view_of(member: Member) -> View:
    node, log = member.node, member.node.raft.log
    indexes = range(log.oldest_index - 1, log.last_index + 1)
    return View(
        member.id,
        member.restarts,
        node.role,
        node.term,
        node.committed_index,
        node.configuration,
        log.unstable.snapshot.index if log.unstable.snapshot else node.applied_index,
        Terms(indexes[0], tuple(map(log.term, indexes))),
        _terms_on_disk(member),
        tuple(member.entries),
        member.hard_state.term,
        member.hard_state.vote,
        member.floor,
        tuple((peer, progress.match_index) for peer, progress in sorted(node.progress.items())),
        frozenset(member.pending_reads),
        member.urgent,
    )


def _terms_on_disk(member: Member) -> Terms:
    return Terms(member.snapshot.index, (member.snapshot.term, *(entry.term for entry in member.entries)))


def _is_backed(message: Message, stored: HardState, disk: Terms) -> bool:
    """Return whether a crash could not take back what a message promises. A later term ends every promise."""
    if stored.term > message.term:
        return True
    if type(message) is VoteRequest and not message.pre_vote:
        return stored[:2] == (message.term, message.sender) and disk.has(message.last_index, message.last_term)
    if type(message) is VoteResponse and message.granted and not message.pre_vote:
        return stored[:2] == (message.term, message.to)
    if type(message) is AppendResponse and not message.rejected:
        return stored.term == message.term and disk.end.index >= message.index
    return True


def _check_disk(member: Member, view: View) -> None:
    """Check that the member could start from its disk, and that the core takes nothing else for durable."""
    disk, stored, log = view.disk, member.hard_state, member.node.raft.log
    is_consistent = (
        [entry.index for entry in member.entries] == list(disk.indexes[1:])
        and [*disk.terms, stored.term] == sorted([*disk.terms, stored.term])
        and stored.commit <= disk.end.index
    )
    require(is_consistent, "stored log is consistent", f"{member.id} stores {stored} and {disk}")
    changes = [entry for entry in member.entries if entry.kind is EntryKind.CONFIGURATION]
    require(sum(entry.index > stored.commit for entry in changes) <= 1, "one change at a time", member.id)
    if not log.unstable.snapshot:
        for index in range(view.log.first_index, max(log.stable_index, member.node.durably_applied_index) + 1):
            require(disk.has(index, view.log.term(index)), "stable entries are on disk", f"{index} at {member.id}")


def _check_memory(member: Member, view: View) -> None:
    node, raft = member.node, member.node.raft
    keeps_vote = view.term > view.disk_term or (view.term == view.disk_term and view.disk_vote in (NOBODY, raft.vote))
    require(keeps_vote, "one vote per term", f"{member.id} has forgotten its term or its vote")
    require(not raft.conflicts, "state machine safety", f"{member.id} conflicts with {raft.conflicts}")
    require(node.applied_index <= view.committed <= node.last_index, "applied <= committed <= last", member.id)
    entries = raft.log.slice(node.first_index, node.last_index + 1, UNLIMITED)
    expected = [(index, view.log.term(index)) for index in range(node.first_index, node.last_index + 1)]
    is_whole = [entry[:2] for entry in entries] == expected and list(view.log.terms) == sorted(view.log.terms)
    require(is_whole, "log in memory is consistent", f"{member.id} has {view.log}")
    if view.role is not Role.FOLLOWER:
        require(member.id in view.configuration.all_voters, "only voters campaign or lead", member.id)
    if view.role in (Role.PRE_CANDIDATE, Role.CANDIDATE):
        whole_log = [*(entry for entry in member.entries if entry.index < node.first_index), *entries]
        changes = [entry.index for entry in whole_log if entry.kind is EntryKind.CONFIGURATION]
        is_pending = raft.log.unstable.snapshot or any(node.applied_index < each <= view.committed for each in changes)
        require(not is_pending, "no campaign with a pending change", member.id)


class Roles(NamedTuple):
    """A plain model of a configuration. `learners` include the outgoing voters that will become learners."""

    voters: frozenset[int]
    outgoing: frozenset[int]
    learners: frozenset[int]

    @classmethod
    def of(cls, configuration: Configuration) -> Roles:
        return cls(configuration.voters, configuration.outgoing, configuration.learners | configuration.learners_next)

    @property
    def members(self) -> frozenset[int]:
        return self.voters | self.outgoing | self.learners

    def after(self, change: ConfChange) -> Roles:
        kinds = dict.fromkeys(self.voters, StepKind.ADD_VOTER) | dict.fromkeys(self.learners, StepKind.ADD_LEARNER)
        kinds |= {step.member: step.kind for step in change.steps}
        return Roles(
            frozenset(member for member, kind in kinds.items() if kind is StepKind.ADD_VOTER),
            self.voters if change.kind is ChangeKind.ENTER_JOINT else frozenset(),
            frozenset(member for member, kind in kinds.items() if kind is StepKind.ADD_LEARNER),
        )


class Commit(NamedTuple):
    """A committed entry's term, with the term and the configuration of the leader that committed it."""

    term: int
    leader_term: int
    configuration: Configuration


class PendingRead(NamedTuple):
    """A read that has begun. It must see the commit index of that moment, and the urgent command before it."""

    member: int
    context: int
    committed: int
    urgent: LogEnd


class Ledger(NamedTuple):
    """The latest view of each member, and as much of the cluster's past as the invariants need.

    `first` is the configuration at index 0. `commits` and `applied` begin at index 1.
    """

    first: Roles
    views: tuple[View, ...] = ()
    led_terms: frozenset[int] = frozenset()
    commits: tuple[Commit, ...] = ()
    applied: tuple[Entry, ...] = ()
    reads: frozenset[PendingRead] = frozenset()

    def view(self, member: int) -> View | None:
        return next((view for view in self.views if view.id == member), None)

    def after(self, fact: Fact) -> Ledger:
        """Return the ledger with one more fact. Raises Violation if that breaks an invariant."""
        if isinstance(fact, Applied):
            return self._after_applying(fact.entry)
        if isinstance(fact, Served):
            self._check_read(fact)
            return self
        before = self.view(fact.id) or fact
        if before == fact and fact in self.views:
            return self
        _check_progress(before, fact)
        views = tuple(sorted([fact, *(view for view in self.views if view.id != fact.id)]))
        ledger = self._replace(views=views, reads=self._reads_with(fact))
        ledger = ledger._after_election(before, fact)._after_commits(fact)
        ledger._check_configuration(fact)
        ledger._check_logs(fact)
        ledger._check_commits()
        ledger._check_matches()
        return ledger

    def _after_applying(self, entry: Entry) -> Ledger:
        is_committed = entry.index <= len(self.commits) and self.commits[entry.index - 1].term == entry.term
        require(is_committed, "applied entries are committed", describe_entry(entry))
        applied = (*self.applied, entry) if entry.index > len(self.applied) else self.applied
        require(applied[entry.index - 1] == entry, "state machine safety", describe_entry(entry))
        return self._replace(applied=applied)

    def _reads_with(self, view: View) -> frozenset[PendingRead]:
        kept = {read for read in self.reads if read.member != view.id or read.context in view.pending_reads}
        urgent = max((each.urgent for each in self.views if each.urgent.term == view.term), default=LogEnd())
        begun = view.pending_reads - {read.context for read in kept if read.member == view.id}
        return frozenset(kept | {PendingRead(view.id, context, len(self.commits), urgent) for context in begun})

    def _check_read(self, served: Served) -> None:
        (read,) = (read for read in self.reads if read[:2] == served[:2])
        detail = f"read {served.context} at {served.member} sees {served.applied}"
        require(served.applied >= read.committed, "linearizability", f"{detail}, and {read.committed} was committed")
        if index := read.urgent.index:
            sees_urgent = served.applied >= index and self.commits[index - 1].term == read.urgent.term
            require(sees_urgent, "reads wait for urgent commands", f"{detail}, without {index}/{read.urgent.term}")

    def _after_election(self, before: View, view: View) -> Ledger:
        if view.role is not Role.LEADER or (before.role, before.term) == (view.role, view.term):
            return self
        require(view.term not in self.led_terms, "one leader per term", f"{view.id} is the second in term {view.term}")
        voters = [each.id for each in self.views if each.disk_term > view.term or _has_elected(each, before)]
        require(is_quorum(view.configuration, voters), "election needs a quorum", f"{view.id} has only {voters}")
        return self._replace(led_terms=self.led_terms | {view.term})

    def _after_commits(self, view: View) -> Ledger:
        new = range(len(self.commits) + 1, view.committed + 1)
        if not new:
            return self
        detail = f"{view.id} commits {view.committed}"
        require(view.role is Role.LEADER, "only a leader commits", detail)
        require(view.log.term(view.committed) == view.term, "commit only in own term", detail)
        commits = [Commit(view.log.term(index), view.term, view.configuration) for index in new]
        return self._replace(commits=(*self.commits, *commits))

    def _check_configuration(self, view: View) -> None:
        if view.configuration.members:
            expected = _roles_after(self.first, self.applied[: view.configured_at])
            require(Roles.of(view.configuration) == expected, "configuration follows the log", view.id)

    def _check_logs(self, view: View) -> None:
        """Check one member's logs against all others, and against what is committed."""
        for other in self.views:
            pairs = product({view.log, view.disk}, {other.log, other.disk})
            match = all(starmap(_terms_match, pairs)) and _entries_match(view.disk_entries, other.disk_entries)
            require(match, "log matching", f"{view.id} and {other.id}")
        require(_entries_match(view.disk_entries, self.applied), "log matching", f"{view.id} and what was applied")
        for index, commit in enumerate(self.commits[: view.committed], 1):
            require(view.log.has(index, commit.term), "state machine safety", f"{view.id} commits another {index}")

    def _check_commits(self) -> None:
        """Check that each committed entry is still durable at a quorum, and that all later leaders have it."""
        for index, commit in enumerate(self.commits, 1):
            holders = [view.id for view in self.views if view.stores(index, commit.term)]
            detail = f"{index}/{commit.term} is durable only at {holders}"
            require(is_quorum(commit.configuration, holders), "committed entries are durable at a quorum", detail)
            for view in self.views:
                if view.role is Role.LEADER and view.term >= commit.leader_term:
                    require(view.log.has(index, commit.term), "leader completeness", f"{view.id} lacks {index}")

    def _check_matches(self) -> None:
        """Check that each member stores what a leader counts on, unless it has gone on to a later term."""
        for leader in self.views:
            for member, index in leader.matches:
                view, term = self.view(member), leader.log.term(index)
                if view and term and view.disk_term <= leader.term:
                    detail = f"{leader.id} counts on {index}/{term} at {member}"
                    require(view.stores(index, term), "acknowledged entries are durable", detail)


def _has_elected(voter: View, candidate: View) -> bool:
    """Return whether a member has stored a vote for a candidate, and rightly. In a pair, a floor is excused."""
    is_pair = len(candidate.configuration.all_voters) == 2 and voter.id != candidate.id
    end = voter.disk.end if is_pair else max(voter.disk.end, voter.floor)
    return (voter.disk_term, voter.disk_vote) == (candidate.term, candidate.id) and end <= candidate.log.end


def _check_progress(before: View, view: View) -> None:
    """Check that a member's durable term and vote never go back, nor within a term its log and match indexes."""
    keeps_vote = view.disk_term == before.disk_term and before.disk_vote in (NOBODY, view.disk_vote)
    require(keeps_vote or view.disk_term > before.disk_term, "one vote per term", f"{view.id} takes back its vote")
    if (before.restarts, before.term) == (view.restarts, view.term):
        end, matches = before.log.end, dict(before.matches)
        require(end.term < view.term or view.log.has(end.index, end.term), "a term's entries are kept", view.id)
        require(all(index >= matches.get(peer, 0) for peer, index in view.matches), "match never goes back", view.id)


@cache
def _terms_match(first: Terms, second: Terms) -> bool:
    """Return whether two logs that agree on the term at an index also agree on all terms before it."""
    equal = [first.term(index) == second.term(index) for index in first.indexes if index in second.indexes]
    return equal == sorted(equal, reverse=True)


@cache
def _entries_match(first: tuple[Entry, ...], second: tuple[Entry, ...]) -> bool:
    """Return whether entries with the same index and term are equal."""
    entries = {*first, *second}
    return len(entries) == len({(entry.index, entry.term) for entry in entries})


def is_quorum(roles: Roles | Configuration, members: Collection[int]) -> bool:
    return all(2 * len(half.intersection(members)) > len(half) for half in (roles.voters, roles.outgoing) if half)


@cache
def _roles_after(first: Roles, entries: tuple[Entry, ...]) -> Roles:
    """Return the roles after the changes among these entries. Raises Violation for a change that is unsafe."""
    roles, seen = first, first.members
    for entry in entries:
        if entry.kind is EntryKind.CONFIGURATION:
            old, roles = roles, roles.after(ConfChange.decode(entry.data))
            everybody = old.members | roles.members
            for side in _subsets(everybody):
                is_split = is_quorum(old, side) and is_quorum(roles, everybody.difference(side))
                require(not is_split, "quorums overlap", f"{side} is a quorum before {entry.index}, the rest after it")
            require(not seen & (roles.members - old.members), "ids are used once", describe_entry(entry))
            seen |= roles.members
    return roles


def _subsets(members: frozenset[int]) -> Iterator[tuple[int, ...]]:
    for size in range(len(members) + 1):
        yield from combinations(members, size)
