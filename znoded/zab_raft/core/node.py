"""The interface of the Raft core: the driver calls a `Node`, and gets the resulting work back as a `Ready`.

The driver must:

1. After every call that may have changed something, send what `take_messages()` returns.
2. Then call `ready()`. After a Ready that has a snapshot or committed entries, begin again at 1.
3. If `must_store`: write the Ready's snapshot, hard state and entries as one atomic record. Keep the order of the
   Readies; any number of writes may be in flight. The entries replace the stored log from their first index on. A
   snapshot replaces the state machine's state when it is stored. Only once the record is durable, send
   `after_sync(ready)`, the still valid part of `messages_after_sync`, and call `stored(ready)`.
4. Apply `committed` in order and call `applied(index)`. Read the entries in the log's `wanted_from_disk`.
   Applied entries need not be durable here yet, so store no checkpoint beyond `durably_applied_index`.
5. Serve `reads` from the current applied state, and let the callers of `failed_reads` retry.

A CoreFailure from any call is fatal: later calls raise it again.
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
from znoded.zab_raft.core.leadership import UNLIMITED, Leadership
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
    """A batch of work for the driver: state to store, entries to apply and reads to serve.

    The fields from `number` on are set only with `must_store`, which a new commit index alone does not set. `number`
    counts such Readies. `log_end` is the log's last (index, term) once this Ready is stored.
    """

    committed: Sequence[Entry] = ()
    reads: Sequence[int] = ()
    failed_reads: Sequence[int] = ()
    must_store: bool = False
    number: int = 0
    hard_state: HardState = HardState()
    log_end: tuple[int, int] = (0, 0)
    snapshot: Snapshot | None = None
    entries: Sequence[Entry] = ()
    messages_after_sync: Sequence[Message] = ()


def _unless_failed(call: Callable[Concatenate[Node, P], T]) -> Callable[Concatenate[Node, P], T]:
    """Decorate a `Node` method to re-raise any earlier CoreFailure, which may have left the state inconsistent."""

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
    """One member of a Raft cluster, started from its durable log `stored` and its `hard_state`.

    A member of a new cluster starts with a snapshot at index 0 that holds the initial configuration. For a joining
    member, that configuration is empty. `random_below(n)` returns a number in [0, n). The same calls and the same
    random numbers always produce the same Readies.

    `floor` is where the log ended if the member had to discard it as damaged. Until the new log reaches the floor, the
    member does not campaign, and votes as if it still had the old log. In a cluster of two, `partner` is the other
    voter. It has every committed entry, so it can get the vote with a shorter log.

    Raises InvariantBroken if the stored state is inconsistent.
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
        self._readies_taken = 0
        self._readies_stored = 0
        self._applying = Inflights(UNLIMITED, self.raft.options.applying_bytes)
        self._ahead = Inflights(UNLIMITED, self.raft.options.ahead_bytes)
        #: Whether entries are applied before they are durable here.
        self.applies_ahead = True
        self._changes: deque[Entry] = deque()
        self._reads: list[tuple[int, int]] = []
        self._failure: CoreFailure | None = None

    # State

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
    def configuration(self) -> Configuration:
        """The configuration in effect at the applied index."""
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
        """Whether the log holds a configuration change that this member has not applied yet."""
        return any(self.raft.log.changes(self.applied_index + 1, self.last_index + 1))

    @property
    def applied_index(self) -> int:
        return self.raft.log.applied

    @property
    def durably_applied_index(self) -> int:
        return self.raft.log.durably_applied

    @property
    def is_far_ahead_of_disk(self) -> bool:
        """Whether the local disk lags badly: unsynced entries reach half of `ahead_bytes` or `window_messages`."""
        options, ahead = self.raft.options, self._ahead
        unwritten = len(self.raft.log.unstable.entries)
        return 2 * ahead.bytes >= options.ahead_bytes or 2 * unwritten >= options.window_messages

    @property
    def waits_for_disk(self) -> bool:
        """Whether `ahead_bytes` are applied ahead of the local disk, so that further entries must wait for it."""
        return self._ahead.full

    @property
    def first_index(self) -> int:
        return self.raft.log.first_index

    @property
    def last_index(self) -> int:
        return self.raft.log.last_index

    @property
    def progress(self) -> dict[int, Progress]:
        """The replication progress of every member, including this one, by raft id. Empty unless this member leads."""
        return self.raft.leadership.progress if self.raft.leadership else {}

    @property
    def checkpoint_wanted(self) -> bool:
        """Whether the leader needs a new checkpoint, because the latest is too old to be a follower's snapshot."""
        return self.raft.leadership is not None and self.raft.leadership.checkpoint_wanted

    def snapshot(self) -> Snapshot | None:
        """Return the metadata for a checkpoint of the applied state, or None while a snapshot is being installed."""
        log = self.raft.log
        term = log.term(log.applied)
        if term is None or log.unstable.snapshot:
            return None
        return Snapshot(log.applied, term, self.raft.configuration)

    # Inputs

    @_unless_failed
    def step(self, message: Message) -> None:
        """Process a message from another member."""
        self.raft.step(message)

    @_unless_failed
    def tick(self) -> None:
        """Advance the timers by one tick of monotonic time. After a process pause, call this at most once."""
        self.raft.tick()
        self._evict()

    @_unless_failed
    def campaign(self) -> None:
        """Start an election, beginning with a pre-vote, if this member is eligible.

        Members that notice the leader's loss together should stagger this call. Otherwise they split the vote, and have
        to wait for an election timeout.
        """
        self.raft.campaign()

    @_unless_failed
    def forget_leader(self) -> None:
        """Forget a leader that is known to be gone, as when it closed its connection, so that votes can be granted."""
        self.raft.forget_leader()

    @_unless_failed
    def propose(self, commands: Sequence[bytes], *, is_urgent: bool = False) -> int:
        """Append commands to the leader's log, and return the index of the first. A leader change can lose them.

        Raises Refused; a follower does not forward proposals. Urgent commands bypass the limit on uncommitted bytes, so
        keep them few and small. Reads that are requested after an urgent command wait for it.
        """
        if not commands:
            raise ValueError("no commands are proposed")
        return self._leadership().propose(commands, is_urgent=is_urgent)

    @_unless_failed
    def propose_change(self, change: ConfChange) -> int:
        """Propose a configuration change, which takes effect when applied. Return its log index, or raise Refused."""
        return self._leadership().propose_change(change)

    @_unless_failed
    def read_index(self, context: int, can_wait: bool = False) -> None:
        """Request a linearizable read. A later Ready lists `context` in `reads` (serve it now) or in `failed_reads`.

        With `can_wait`, the leader's next heartbeat confirms the read, which saves a round of messages. Raises Refused.
        """
        self.raft.read_index(context, can_wait)

    @_unless_failed
    def delay_commit_notices(self, members: Collection[int]) -> None:
        """Set the members to which the leader sends no extra message just to announce a new commit index.

        They get the commit index with the next entries or heartbeat, or when they request a read.
        """
        if self.raft.leadership:
            self.raft.leadership.delay_commit_notices(members)

    @_unless_failed
    def transfer_leader(self, target: int, probe: bytes = b"") -> None:
        """Start transferring leadership to `target`. Proposals are refused until the transfer ends. Raises Refused.

        If commits were slow recently, the no-op command `probe` measures one, so that the transfer can get more time.
        """
        self._leadership().transfer(target, probe)

    def store_vote_again(self) -> None:
        """Force the next Ready to be written to disk although nothing changed, so that the driver can time the disk."""
        self._stored_vote = -1, NOBODY

    @_unless_failed
    def unreachable(self, member: int) -> None:
        """Report that the latest messages to `member` may be lost, so that the leader probes it again."""
        if self.raft.leadership:
            self.raft.leadership.unreachable(member)

    @_unless_failed
    def snapshot_progressed(self, member: int) -> None:
        """Report that `member` received another chunk of its snapshot, which restarts the transfer's timeout."""
        if self.raft.leadership:
            self.raft.leadership.snapshot_progressed(member)

    @_unless_failed
    def snapshot_finished(self, member: int, delivered: bool) -> None:
        """Report that the snapshot transfer to `member` has ended, and whether it succeeded."""
        if self.raft.leadership:
            self.raft.leadership.snapshot_finished(member, delivered)

    @_unless_failed
    def compact(self, snapshot: Snapshot, keep_from: int) -> None:
        """Record a durable checkpoint, whose metadata came from `snapshot()`, and drop entries before `keep_from`."""
        if snapshot.index < self.raft.log.stored.snapshot.index:
            return  # a newer snapshot from the leader was installed meanwhile
        self.raft.log.stored.compact(snapshot, keep_from)
        if self.raft.leadership:
            self.raft.leadership.checkpoint_wanted = False

    # Output

    @_unless_failed
    def take_messages(self) -> list[Message]:
        """Return the messages that need not wait for the disk. None is returned twice."""
        raft = self.raft
        if raft.leadership and raft.leadership.is_commit_notice_due:
            raft.leadership.send_commit_notices()
        messages, raft.messages = raft.messages, []
        if raft.messages_after_sync and self._readies_taken == self._readies_stored and not self._has_writes():
            messages += raft.messages_after_sync  # everything they depend on is already durable
            raft.messages_after_sync = []
        return messages

    @_unless_failed
    def ready(self, admit: Callable[[Sequence[Entry]], int] = len) -> Ready | None:
        """Return the next batch of work for the driver, or None if there is none. No work is returned twice.

        `admit` returns how many of the next committed entries may be applied now.
        """
        raft = self.raft
        log = raft.log
        committed = self._take_committed(admit) if log.committed > log.handed_out else ()
        reads = self._take_reads() if raft.confirmed_reads or self._reads else ()
        failed_reads, raft.failed_reads = raft.failed_reads, []
        if not (raft.messages_after_sync or self._has_writes()):
            return Ready(committed, reads, failed_reads) if committed or reads or failed_reads else None
        unstable = log.unstable
        snapshot = unstable.snapshot and unstable.take_snapshot()
        # A snapshot is stored without entries: it replaces the state machine's state, and nothing else changes with it.
        entries = [] if snapshot else unstable.take_entries()
        after_sync: list[Message] = []
        if not (snapshot and unstable.entries):  # otherwise the messages may acknowledge entries of the next Ready
            after_sync, raft.messages_after_sync = raft.messages_after_sync, []
        log_end = (snapshot.index, snapshot.term) if snapshot else (log.last_index, log.last_term)
        hard_state = HardState(raft.term, raft.vote, min(log.committed, log_end[0]))
        self._readies_taken = number = self._readies_taken + 1
        self._stored_vote = raft.term, raft.vote
        return Ready(committed, reads, failed_reads, True, number, hard_state, log_end, snapshot, entries, after_sync)

    def _has_writes(self) -> bool:
        """Return whether there are entries, a snapshot, a term or a vote that no Ready has asked to store."""
        raft = self.raft
        return raft.log.unstable.is_due or (raft.term, raft.vote) != self._stored_vote

    def after_sync(self, ready: Ready) -> list[Message]:
        """Return the messages to send now that `ready` is durable.

        Vote requests are dropped if this member is no longer a candidate in their term: a later write may already have
        replaced the entries that they advertise.
        """
        raft = self.raft
        return [
            message
            for message in ready.messages_after_sync
            if not isinstance(message, VoteRequest) or (raft.role, raft.term) == (Role.CANDIDATE, message.term)
        ]

    @_unless_failed
    def stored(self, ready: Ready) -> None:
        """Report that `ready` is durable. Readies must be reported in order."""
        if ready.number != self._readies_stored + 1:
            raise InvariantBroken(f"Ready {ready.number} is stored behind Ready {self._readies_stored}")
        self._readies_stored += 1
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
        """Report that the state machine has applied all entries up to `index`."""
        log = self.raft.log
        if index <= log.applied or log.unstable.snapshot:
            return  # a snapshot supersedes these entries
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
        free_bytes = self.raft.options.applying_bytes - self._applying.bytes
        log = self.raft.log
        ahead_of_disk = log.committed >= log.unstable.offset and self.applies_ahead and not self._ahead.full
        committed = log.take_committed(free_bytes, admit, ahead_of_disk)
        if committed:
            last_index, committed_bytes = committed[-1].index, size_bytes(committed)
            self._applying.add(last_index, committed_bytes)
            if last_index >= log.unstable.offset:
                self._ahead.add(last_index, committed_bytes)
            self._changes += changes_among(committed)
        return committed

    def _take_reads(self) -> list[int]:
        """Remove and return the contexts of the confirmed reads whose read index has been applied."""
        raft = self.raft
        confirmed, self._reads, raft.confirmed_reads = self._reads + raft.confirmed_reads, [], []
        reads = []
        for context, index in confirmed:
            if index <= raft.log.applied:
                reads.append(context)
            else:
                self._reads.append((context, index))
        return reads

    def _leadership(self) -> Leadership:
        if self.raft.leadership is None:
            raise Refused(Reason.NOT_LEADER, f"the leader is {self.raft.leader}" if self.raft.leader else "")
        return self.raft.leadership
