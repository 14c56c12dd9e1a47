"""A member of a cluster, as its driver sees it: calls go in, one Ready at a time comes out.

The driver's part:

1. `ready()` after every call that may have changed something, and again behind one that has a snapshot.
2. Send `messages` at once.
3. If `must_store`: write snapshot, hard state and entries of the Ready as one atomic record, in the order of the
   Readies; any number of writes may be under way. The entries replace everything stored from the first of them on. A
   snapshot is the machine's state from when it is stored. Once all of this is durable, and not before: send
   what is left of `messages_after_sync`, which is `after_sync(ready)`, and call `stored(ready)`.
4. Apply `committed` in order and call `applied(index)`. Read back what the log has `wanted_from_disk`.
   These entries need not be durable here yet: store no checkpoint beyond `durably_applied_index`.
5. Serve `reads` from the applied state as it is now; tell those of `failed_reads` to try again.

A CoreFailure from any call is the end of this member: no further call is taken.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Sequence
from functools import wraps
from typing import Concatenate, NamedTuple, ParamSpec, TypeVar

from znoded.zab_raft.core.conf_change import ConfChange
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.errors import CoreFailure, InvariantBroken, Reason, Refused
from znoded.zab_raft.core.inflights import Inflights
from znoded.zab_raft.core.leadership import UNCOUNTED, Leadership
from znoded.zab_raft.core.messages import (
    NO_FLOOR,
    NOBODY,
    Entry,
    HardState,
    LogEnd,
    Message,
    Partner,
    Snapshot,
    VoteRequest,
    changes_among,
    size_bytes,
)
from znoded.zab_raft.core.options import Options
from znoded.zab_raft.core.progress import Progress
from znoded.zab_raft.core.raft import Raft, Role
from znoded.zab_raft.core.stored import StoredLog

P = ParamSpec("P")
T = TypeVar("T")


class Ready(NamedTuple):
    """What is to be done now. `number` counts the Readies to store, `log_end` is where the log ends with this one.

    `hard_state` is always the present one. A change of its commit alone is no reason to store.
    """

    number: int
    hard_state: HardState
    log_end: tuple[int, int]
    must_store: bool
    snapshot: Snapshot | None
    entries: Sequence[Entry]
    committed: Sequence[Entry]
    reads: Sequence[int]
    failed_reads: Sequence[int]
    messages: Sequence[Message]
    messages_after_sync: Sequence[Message]


def _unless_failed(call: Callable[Concatenate[Node, P], T]) -> Callable[Concatenate[Node, P], T]:
    """A call that is not taken after a CoreFailure, which may have left anything half done."""

    @wraps(call)
    def checked(self: Node, /, *arguments: P.args, **named: P.kwargs) -> T:
        if self._failure:
            raise self._failure
        try:
            return call(self, *arguments, **named)
        except CoreFailure as failure:
            self._failure = failure
            raise

    return checked


class Node:
    """One member. `stored` is the log as it is durable, `hard_state` what was stored with it.

    A member of a new cluster begins with a snapshot of index 0 that has the cluster's first configuration, one that is
    to join with one that has the empty configuration. `random_below(n)` gives a number from 0 to before n; equal calls
    in equal order with equal random numbers give equal Readies.

    `floor` is for a member that is repaired: where its log ended before it was discarded. Until the log has reached
    that end again, the member does not campaign, and votes as if it still had the old log. For a `partner`
    it votes also without the entries that cannot have been committed.

    Raises InvariantBroken if what was stored cannot be so.
    """

    def __init__(
        self,
        member: int,
        stored: StoredLog,
        hard_state: HardState,
        *,
        random_below: Callable[[int], int],
        options: Options | None = None,
        floor: LogEnd = NO_FLOOR,
        partner: Partner | None = None,
    ) -> None:
        self.raft = Raft(
            member,
            stored,
            hard_state,
            options=options or Options(),
            random_below=random_below,
            floor=floor,
            partner=partner,
        )
        self._stored_vote = hard_state.term, hard_state.vote
        self._numbers_taken = 0
        self._numbers_stored = 0
        self._applying = Inflights(UNCOUNTED, self.raft.options.applying_bytes)
        self._ahead = Inflights(UNCOUNTED, self.raft.options.ahead_bytes)
        #: Whether entries are applied before they are durable here.
        self.applies_ahead = True
        self._changes: deque[Entry] = deque()
        self._reads: list[tuple[int, int]] = []
        self._failure: CoreFailure | None = None

    # What it is

    @property
    def id(self) -> int:
        return self.raft.id

    @property
    def role(self) -> Role:
        return self.raft.role

    @property
    def term(self) -> int:
        return self.raft.term

    @property
    def leader(self) -> int:
        """The leader's id, or NOBODY."""
        return self.raft.leader

    @property
    def leading_term(self) -> int:
        """The term in which this member leads now; 0 if it does not."""
        return self.raft.term if self.raft.leadership else 0

    @property
    def election_state(self) -> object:
        """Unequal to the one before whenever the role, the term, the leader or the target of a transfer has changed."""
        raft = self.raft
        return raft.term, raft.leader, raft.tally, raft.leadership.transferee if raft.leadership else NOBODY

    @property
    def configuration(self) -> Configuration:
        """The one in force at the applied index."""
        return self.raft.configuration

    @property
    def committed_index(self) -> int:
        return self.raft.log.committed

    @property
    def committed_end(self) -> LogEnd:
        """The last entry that is known to be committed."""
        return LogEnd(self.raft.log.term(self.committed_index) or 0, self.committed_index)

    @property
    def has_unapplied_change(self) -> bool:
        """The log has a change of the configuration that is not in effect here."""
        return any(self.raft.log.changes(self.applied_index + 1, self.last_index + 1))

    @property
    def applied_index(self) -> int:
        return self.raft.log.applied

    @property
    def durably_applied_index(self) -> int:
        return self.raft.log.durably_applied

    @property
    def is_far_ahead_of_disk(self) -> bool:
        """It has used half of what it may apply, or of what its leader sends it, without a write."""
        options, ahead = self.raft.options, self._ahead
        unwritten = len(self.raft.log.unstable.entries)
        return 2 * ahead.bytes >= options.ahead_bytes or 2 * unwritten >= options.window_messages

    @property
    def first_index(self) -> int:
        return self.raft.log.first_index

    @property
    def last_index(self) -> int:
        return self.raft.log.last_index

    @property
    def progress(self) -> dict[int, Progress]:
        """What this leader knows of each member, itself included; nothing if it does not lead."""
        return self.raft.leadership.progress if self.raft.leadership else {}

    @property
    def checkpoint_wanted(self) -> bool:
        """A member needs a snapshot, and the newest one is too old for it."""
        return self.raft.leadership is not None and self.raft.leadership.checkpoint_wanted

    def snapshot(self) -> Snapshot | None:
        """What a checkpoint of the machine's state as it is now is called; None while a snapshot is being installed."""
        log = self.raft.log
        term = log.term(log.applied)
        if term is None or log.unstable.snapshot:
            return None
        return Snapshot(log.applied, term, self.raft.configuration)

    # What happens to it

    @_unless_failed
    def step(self, message: Message) -> None:
        """A message came from another member."""
        self.raft.step(message)

    @_unless_failed
    def tick(self) -> None:
        """One tick of monotonic time passed. After a pause, at most one is told."""
        self.raft.tick()
        self._evict()

    @_unless_failed
    def campaign(self) -> None:
        """Try to become leader, if the others would have it so.

        Members that learn at the same time of a leader's end are not to campaign at the same time: two that stand in
        one term take the votes from each other, and wait for an election timeout.
        """
        self.raft.campaign()

    @_unless_failed
    def forget_leader(self) -> None:
        """The leader is known to be gone, for instance because its process closed the connection."""
        self.raft.forget_leader()

    @_unless_failed
    def propose(self, commands: Sequence[bytes], *, is_urgent: bool = False) -> int:
        """Append commands to the log of this leader; the index of the first. They can be lost with its leadership.

        Raises Refused; a member that does not lead forwards nothing. Urgent commands are taken even if the
        uncommitted tail is full: the caller keeps them few and small. Reads that are asked from here on see them.
        """
        if not commands:
            raise ValueError("no commands are proposed")
        return self._leadership().propose(commands, is_urgent=is_urgent)

    @_unless_failed
    def propose_change(self, change: ConfChange) -> int:
        """Append a change of the configuration; its index. It takes effect when it is applied. Raises Refused."""
        return self._leadership().propose_change(change)

    @_unless_failed
    def read_index(self, context: int, can_wait: bool = False) -> None:
        """Have a read confirmed: `context` comes back in `reads` when it may be served, or in `failed_reads`.

        If it `can_wait`, the leader's next heartbeat confirms it, which saves a round of messages. Raises Refused.
        """
        self.raft.read_index(context, can_wait)

    @_unless_failed
    def delay_commit_notices(self, members: Collection[int]) -> None:
        """Until the next call, this leader sends these members no message that only tells of a commit.

        They learn of it with the next entries or heartbeat, or when they ask for a read.
        """
        if self.raft.leadership:
            self.raft.leadership.delay_commit_notices(members)

    @_unless_failed
    def transfer_leader(self, target: int, probe: bytes = b"") -> None:
        """Hand this leadership over. Until that ends, proposals are refused. Raises Refused."""
        self._leadership().transfer(target, probe)

    def store_vote_again(self) -> None:
        """Make the next Ready one to store, although nothing has changed."""
        self._stored_vote = -1, NOBODY

    @_unless_failed
    def unreachable(self, member: int) -> None:
        """What was sent to the member last may be lost."""
        if self.raft.leadership:
            self.raft.leadership.unreachable(member)

    @_unless_failed
    def snapshot_progressed(self, member: int) -> None:
        """The member took a part of the snapshot that is streamed to it."""
        if self.raft.leadership:
            self.raft.leadership.snapshot_progressed(member)

    @_unless_failed
    def snapshot_finished(self, member: int, delivered: bool) -> None:
        """The stream of a snapshot to the member ended."""
        if self.raft.leadership:
            self.raft.leadership.snapshot_finished(member, delivered)

    @_unless_failed
    def compact(self, snapshot: Snapshot, keep_from: int) -> None:
        """A checkpoint is durable, under the name that `snapshot()` gave; entries before `keep_from` are forgotten."""
        if snapshot.index < self.raft.log.stored.snapshot.index:
            return  # one from the leader overtook it
        self.raft.log.stored.compact(snapshot, keep_from)
        if self.raft.leadership:
            self.raft.leadership.checkpoint_wanted = False

    # What it wants done

    @_unless_failed
    def ready(self, admit: Callable[[Sequence[Entry]], int] = len) -> Ready | None:
        """What is to be done next, each thing once; None if there is nothing.

        `admit` says how many of the next committed entries may be applied now.
        """
        raft = self.raft
        log, unstable = raft.log, raft.log.unstable
        if raft.leadership:
            raft.leadership.tell_commit()
        snapshot = unstable.snapshot and unstable.take_snapshot()
        # A snapshot is stored by itself: the machine is replaced, and nothing else changes with it.
        entries = unstable.take_entries() if unstable.entries and not snapshot else []
        writes = bool(snapshot or entries or (raft.term, raft.vote) != self._stored_vote)
        messages, raft.messages = raft.messages, []
        after_sync: list[Message] = []
        if not (snapshot and unstable.entries):  # else they may promise entries of the next Ready
            after_sync, raft.messages_after_sync = raft.messages_after_sync, []
        if after_sync and not writes and self._numbers_taken == self._numbers_stored:
            messages, after_sync = messages + after_sync, []  # all they depend on is durable
        must_store = writes or bool(after_sync)
        committed = self._take_committed(admit) if log.committed > log.handed_out else []
        reads = self._take_reads() if raft.confirmed_reads or self._reads else []
        failed_reads, raft.failed_reads = raft.failed_reads, []
        if not (must_store or committed or reads or failed_reads or messages):
            return None
        log_end = (snapshot.index, snapshot.term) if snapshot else (log.last_index, log.last_term)
        if must_store:
            self._numbers_taken += 1
            self._stored_vote = raft.term, raft.vote
        return Ready(
            self._numbers_taken if must_store else 0,
            HardState(raft.term, raft.vote, min(log.committed, log_end[0])),
            log_end,
            must_store,
            snapshot,
            entries,
            committed,
            reads,
            failed_reads,
            messages,
            after_sync,
        )

    def after_sync(self, ready: Ready) -> list[Message]:
        """What may be sent now that the Ready is durable.

        Who stands no more asks nobody: a later write may be durable too, and have taken entries that the request
        promises.
        """
        raft = self.raft
        return [
            message
            for message in ready.messages_after_sync
            if not isinstance(message, VoteRequest) or (raft.role, raft.term) == (Role.CANDIDATE, message.term)
        ]

    @_unless_failed
    def stored(self, ready: Ready) -> None:
        """Everything of the Ready, and of all before it, is durable."""
        if ready.number != self._numbers_stored + 1:
            raise InvariantBroken(f"Ready {ready.number} is stored behind Ready {self._numbers_stored}")
        self._numbers_stored += 1
        if ready.snapshot:
            self._changes.clear()
            self.raft.log.snapshot_stable(ready.snapshot)
            self._applying.free_to(ready.snapshot.index)
        if ready.entries:
            self.raft.log.stored.append(ready.entries)
        self.raft.stored(ready.hard_state.term, ready.hard_state.vote, *ready.log_end)
        if self._ahead.bytes:
            self._ahead.free_to(self.raft.log.stable_index)

    @_unless_failed
    def applied(self, index: int) -> None:
        """The machine has applied everything up to `index`."""
        log = self.raft.log
        if index <= log.applied or log.unstable.snapshot:
            return  # a snapshot takes, or took, the place of what was applied
        log.applied_to(index)
        self._evict()
        self._applying.free_to(index)
        while self._changes and self._changes[0].index <= index:
            self.raft.apply_change(self._changes.popleft())
        self.raft.applied()

    def _evict(self) -> None:
        self.raft.log.stored.evict(self.raft.options.applied_bytes)

    def _take_committed(self, admit: Callable[[Sequence[Entry]], int]) -> list[Entry]:
        if self._applying.full:
            return []
        room_bytes = self.raft.options.applying_bytes - self._applying.bytes
        log = self.raft.log
        ahead_of_disk = log.committed >= log.unstable.offset and self.applies_ahead and not self._ahead.full
        committed = log.take_committed(room_bytes, admit, ahead_of_disk)
        if committed:
            last_index, committed_bytes = committed[-1].index, size_bytes(committed)
            self._applying.add(last_index, committed_bytes)
            if last_index >= log.unstable.offset:
                self._ahead.add(last_index, committed_bytes)
            self._changes += changes_among(committed)
        return committed

    def _take_reads(self) -> list[int]:
        """Those confirmed whose index is applied."""
        raft = self.raft
        self._reads += raft.confirmed_reads
        raft.confirmed_reads = []
        applied = raft.log.applied
        reads = [context for context, index in self._reads if index <= applied]
        self._reads = [(context, index) for context, index in self._reads if index > applied]
        return reads

    def _leadership(self) -> Leadership:
        if self.raft.leadership is None:
            raise Refused(Reason.NOT_LEADER, f"the leader is {self.raft.leader}" if self.raft.leader else "")
        return self.raft.leadership
