"""A cluster of Raft cores that a test drives by hand, for unit tests, scenarios and the model checker.

No message is delivered and no timer ticks until the test says so. Disks and state machines can be held back too.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from itertools import groupby
from operator import attrgetter

from tests.zab_raft.core.history import require
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.messages import (
    NO_FLOOR,
    NOBODY,
    Entry,
    EntryKind,
    HardState,
    LogEnd,
    Message,
    Partner,
    Snapshot,
    changes_among,
    size_bytes,
)
from znoded.zab_raft.core.node import Node, Ready, Role
from znoded.zab_raft.core.options import Options
from znoded.zab_raft.core.raft import REQUEST_IDS
from znoded.zab_raft.core.stored import StoredLog, Unread

Filter = Callable[[Message], bool]
#: A loop that feeds the cores their own output fails after this many rounds.
MAX_ROUNDS = 1000


def everything(_message: Message) -> bool:
    return True


class Observer:
    """Is told what each member does, at the moment when it does it. This one ignores everything."""

    def changed(self, member: Member) -> None:
        """The member's core or disk may have changed."""

    def sends(self, member: Member, message: Message) -> None:
        """The member sends a message."""

    def applies(self, member: Member, entry: Entry) -> None:
        """The member's state machine is about to apply an entry."""

    def serves(self, member: Member, context: int) -> None:
        """The member answers a read from its state machine."""


class Member:
    """One Raft core with a minimal driver: a disk in memory, and a state machine that only lists the entries.

    Three switches delay the driver's work until the test asks for it. Without `syncs`, writes wait for `sync`. Without
    `applies`, committed entries wait for `apply`. Without `takes_readies`, the core's output waits for `take_ready`.
    `random_number` is what the core draws for its election timeout.
    """

    def __init__(self, cell: Cell, member: int, stored: StoredLog, hard_state: HardState, options: Options) -> None:
        self.id = member
        self.syncs = True
        self.applies = True
        self.takes_readies = True
        #: Whether a start loads the whole log. Otherwise it loads the last entry, and leaves the others to `fetch`.
        self.loads_log = True
        self.random_number = 0
        #: The checkpoint that has begun, and that `compact` will store.
        self.checkpoint: Snapshot | None = None
        self._fetching: list[tuple[int, int, int]] = []  # (term, follower, index)
        self.pending_reads: set[int] = set()
        #: The last urgent command that this process proposed.
        self.urgent = LogEnd()
        self.applied: list[Entry] = []
        self.reads: list[int] = []
        self.failed_reads: list[int] = []
        self.writes: deque[Ready] = deque()
        self.to_apply: deque[Entry] = deque()
        self.cell = cell
        self._options = options
        self.snapshot = stored.snapshot
        self.entries = stored.slice(stored.first_index, stored.last_index + 1)
        self.hard_state = hard_state
        self.floor = NO_FLOOR
        self._partner: Partner | None = None
        self.restarts = 0
        #: The last index in the state machine.
        self.applied_index = self.snapshot.index
        self.node = self._new_node()

    @property
    def commands(self) -> list[bytes]:
        """The commands applied, in order."""
        return [entry.data for entry in self.applied if entry.kind is EntryKind.COMMAND]

    def _new_node(self) -> Node:
        return Node(
            self.id,
            self._load_log(),
            self.hard_state,
            random_below=self._random_below,
            options=self._options,
            floor=self.floor,
            partner=self._partner,
        )

    def _load_log(self) -> StoredLog:
        left = [] if self.loads_log else self.entries[:-1]
        if not left:
            return StoredLog(self.snapshot, self.entries)
        unread = Unread(left[0].index, left[-1].index + 1, size_bytes(left), changes_among(left))
        term_runs = [(next(run).index, term) for term, run in groupby(left, attrgetter("term"))]
        return StoredLog.partly_read(self.snapshot, unread, term_runs, self.entries[-1:])

    def _random_below(self, below: int) -> int:
        """Return `random_number`, but give each process its own ids for read requests, as real randomness does."""
        return 100 * self.restarts if below == REQUEST_IDS else min(self.random_number, below - 1)

    def pump(self) -> None:
        """Handle the core's output until there is none, as far as the switches allow."""
        for _ in range(MAX_ROUNDS):
            self.cell.note_state(self)
            if not (self.takes_readies and self.take_ready()):
                return
        require(False, "liveness", f"the output of {self.id} does not end")

    def take_ready(self, max_committed: int | None = None) -> bool:
        """Handle the core's messages and next Ready, with at most so many entries to apply. Return if there was any."""
        messages = self.node.take_messages()
        ready = self.node.ready(lambda entries: len(entries[:max_committed]))
        if not messages and ready is None:
            return False
        self.cell.note_state(self)
        self.cell.sent(self, messages)
        ready = ready or Ready()
        if ready.must_store:
            self.writes.append(ready)
        self.to_apply += ready.committed
        self._note_reads(ready)
        if self.syncs:
            self.sync()
        if self.applies:
            self.apply()
        return True

    def sync(self, count: int | None = None) -> None:
        """Make the first `count` pending writes durable, or all of them."""
        for _ in list(self.writes)[:count]:
            ready = self.writes.popleft()
            self._write(ready)
            self.cell.sent(self, self.node.after_sync(ready))
            self.node.stored(ready)
            self.cell.observer.changed(self)

    def apply(self, count: int | None = None) -> None:
        """Apply the first `count` committed entries that are waiting, or all of them, and report them at once."""
        entries = [self.to_apply.popleft() for _ in list(self.to_apply)[:count]]
        for entry in entries:
            self.cell.note(f"{self.id} applies {describe_entry(entry)}")
            self.cell.observer.applies(self, entry)
            self.applied.append(entry)
            self.applied_index = entry.index
        if entries:
            self.node.applied(self.applied_index)
            self.cell.observer.changed(self)

    def restart(self, writes_kept: int = 0) -> None:
        """Crash, and start again from the disk. Of the pending writes, the first `writes_kept` have reached it."""
        for ready in list(self.writes)[:writes_kept]:
            self._write(ready)
        self.writes.clear()
        self.to_apply.clear()
        self.pending_reads.clear()
        self._fetching.clear()
        self.checkpoint = None
        del self.applied[:]
        self.urgent, self.applied_index = LogEnd(), self.snapshot.index
        self.restarts += 1
        self.node = self._new_node()
        self.pump()

    def discard_log(self, partner: Partner | None = None) -> None:
        """Restart as a repair does after damage: without the log and the snapshot, and with the log's end as floor."""
        last = self.entries[-1] if self.entries else self.snapshot
        self.floor, self._partner = max(self.floor, LogEnd(last.term, last.index)), partner
        self.snapshot, self.entries = Snapshot(0, 0, Configuration()), []
        self.hard_state = self.hard_state._replace(commit=0)
        self.restart()

    def compact(self, keep_from: int | None = None) -> None:
        """Store the checkpoint that has begun, or else one of the applied state.

        The core keeps the entries from `keep_from` on; by default none.
        """
        snapshot, self.checkpoint = self.checkpoint or self.node.snapshot(), None
        assert snapshot is not None
        self.node.compact(snapshot, snapshot.index + 1 if keep_from is None else keep_from)
        if snapshot.index >= self.snapshot.index:
            self.entries = [entry for entry in self.entries if entry.index > snapshot.index]
            self.snapshot = snapshot

    @property
    def needs_fetch(self) -> bool:
        leadership = self.node.raft.leadership
        return bool(self.node.raft.log.wanted_from_disk or self._fetching or (leadership and leadership.entries_wanted))

    def fetch(self) -> None:
        """Read from the disk what the core asks for, one entry for each purpose.

        An entry to apply is loaded at once. The read of a follower's next entry ends in the next call.
        """
        log, leadership = self.node.raft.log, self.node.raft.leadership
        if wanted := log.wanted_from_disk:
            log.stored.unread.entries += self._stored_at(wanted.start)
        finished, self._fetching = self._fetching, []
        for term, follower, index in finished:
            if term == self.node.leading_term and (entries := self._stored_at(index)):
                leadership.entries_read(follower, entries)
            elif term == self.node.leading_term and index >= log.oldest_index:
                leadership.entries_unreadable(index)
        if leadership:
            for follower in sorted(leadership.entries_wanted & leadership.progress.keys()):
                if (index := leadership.progress[follower].next_index) < log.first_index:
                    self._fetching.append((self.node.term, follower, index))
            leadership.entries_wanted.clear()

    def _stored_at(self, index: int) -> list[Entry]:
        return [entry for entry in self.entries if entry.index == index]

    def log(self) -> list[tuple[int, int, bytes]]:
        """Index, term and data of what is in the log."""
        log = self.node.raft.log
        entries = log.slice(log.first_index, log.last_index + 1, 1 << 40)
        return [(entry.index, entry.term, entry.data) for entry in entries]

    def _write(self, ready: Ready) -> None:
        if ready.snapshot:
            self.snapshot, self.entries, self.applied_index = ready.snapshot, [], ready.snapshot.index
            self.to_apply.clear()
            self.cell.note(f"{self.id} installs the snapshot of {ready.snapshot.index}")
        if ready.entries:
            keep = ready.entries[0].index - self.snapshot.index - 1
            self.entries = [*self.entries[:keep], *ready.entries]
        self.hard_state = ready.hard_state

    def _note_reads(self, ready: Ready) -> None:
        self.reads += ready.reads
        self.failed_reads += ready.failed_reads
        for context in ready.reads:
            self.cell.note(f"{self.id} serves read {context} at {self.node.applied_index}")
            self.cell.observer.serves(self, context)
        for context in ready.failed_reads:
            self.cell.note(f"{self.id} fails read {context}")
        self.pending_reads.difference_update(ready.reads, ready.failed_reads)


class Cell:
    """The members of a cluster, and the network between them.

    `transit` holds the undelivered messages, oldest first. `notes` describes what happened, for a scenario's trace.
    """

    def __init__(
        self, voters: Iterable[int] = (1, 2, 3), learners: Iterable[int] = (), options: Options | None = None
    ) -> None:
        self.transit: list[Message] = []
        self.all_sent: list[Message] = []
        self.notes: list[str] = []
        self.members: dict[int, Member] = {}
        self.observer = Observer()
        self._options = options or Options()
        self._states: dict[int, tuple[object, ...]] = {}
        configuration = Configuration.of(voters, learners)
        for member in sorted(configuration.members):
            self.add(member, configuration)

    def __getitem__(self, member: int) -> Node:
        return self.members[member].node

    def add(
        self,
        member: int,
        configuration: Configuration | None = None,
        entries: Iterable[Entry] = (),
        hard_state: HardState | None = None,
        snapshot: Snapshot | None = None,
    ) -> Member:
        """Start a member. Without a configuration, it waits to join."""
        first = snapshot or Snapshot(0, 0, configuration or Configuration())
        stored = StoredLog(first, list(entries))
        return self.adopt(Member(self, member, stored, hard_state or HardState(), self._options))

    def adopt(self, member: Member) -> Member:
        """Make an existing member a part of this cluster, in place of any with its id."""
        member.cell = self
        self.members[member.id] = member
        self._states[member.id] = self._state(member)
        return member

    @property
    def leader(self) -> Member | None:
        """The leader of the greatest term."""
        leaders = [member for member in self.members.values() if member.node.role is Role.LEADER]
        return max(leaders, key=lambda member: member.node.term, default=None)

    def elect(self, member: int) -> Node:
        """Have a member win an election at peace."""
        for other in self.members.values():
            other.node.forget_leader()
        self.do(member, lambda node: node.campaign())
        self.settle()
        assert self[member].role is Role.LEADER
        return self[member]

    def do(self, member: int, action: Callable[[Node], object]) -> None:
        """Call a node, and do what it then wants done."""
        action(self[member])
        self.members[member].pump()

    def propose(self, member: int, *commands: bytes) -> None:
        self.do(member, lambda node: node.propose(commands))

    def step(self, message: Message) -> None:
        """Hand a message to its receiver, whether or not anybody sent it."""
        self.do(message.to, lambda node: node.step(message))

    def tick(self, member: int, count: int = 1) -> None:
        for _ in range(count):
            self.do(member, lambda node: node.tick())

    def take(self, which: Filter = everything) -> list[Message]:
        """Take messages out of the network."""
        taken = [message for message in self.transit if which(message)]
        self.transit = [message for message in self.transit if not which(message)]
        return taken

    def deliver(self, which: Filter = everything, more: bool = False) -> None:
        """Deliver the messages in transit, and with `more` also those that they cause."""
        for _ in range(MAX_ROUNDS):
            messages = self.take(lambda message: which(message) and message.to in self.members)
            for message in messages:
                self.step(message)
            if not (more and messages):
                return
        require(False, "liveness", "the messages do not end")

    def settle(self, which: Filter = everything) -> None:
        """Deliver until nothing is under way."""
        self.deliver(which, more=True)

    # Notes, for scenarios

    def note(self, text: str) -> None:
        self.notes.append(text)

    def sent(self, member: Member, messages: Iterable[Message]) -> None:
        for message in messages:
            self.transit.append(message)
            self.all_sent.append(message)
            self.note(describe(message))
            self.observer.sends(member, message)

    def note_state(self, member: Member) -> None:
        """Note what changed."""
        self._note_change(member, self._states[member.id], self._state(member))
        self.observer.changed(member)

    def _note_change(self, member: Member, before: tuple[object, ...], after: tuple[object, ...]) -> None:
        self._states[member.id] = after
        role, term, leader, commit, configuration = after
        if before[:3] != after[:3]:
            follows = f" of {leader}" if leader not in (NOBODY, member.id) else ""
            self.note(f"{member.id} is {role}{follows} in term {term}")
        if before[3] != commit:
            self.note(f"{member.id} commits {commit}")
        if before[4] != configuration:
            self.note(f"{member.id} has {configuration}")

    @staticmethod
    def _state(member: Member) -> tuple[object, ...]:
        node = member.node
        return (node.role.value, node.term, node.leader, node.committed_index, node.configuration)


def describe_entry(entry: Entry) -> str:
    name = entry.data.decode() if entry.kind is EntryKind.COMMAND else entry.kind.name.lower()
    return f"{entry.index}/{entry.term} {name}"


def describe(message: Message) -> str:
    """One line: who to whom, what, and what is not zero or false."""
    fields = message._asdict()
    parts = [f"{fields.pop('sender')}->{fields.pop('to')} {type(message).__name__}"]
    for name, value in fields.items():
        if name == "entries":
            value = "[" + ", ".join(describe_entry(entry) for entry in value) + "]" if value else ""
        elif name == "snapshot":
            value = f"({value.index}/{value.term} {value.configuration})"
        if value is True:
            parts.append(name)
        elif value:
            parts.append(f"{name}={value}")
    return " ".join(parts)
