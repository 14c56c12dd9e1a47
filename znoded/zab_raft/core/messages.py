"""Raft's messages, log entries and persistent state, all as plain named tuples.

Member ids are positive. Every message begins with its sender, its receiver and a term.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import IntEnum
from itertools import count, repeat
from typing import NamedTuple

from znoded.zab_raft.core.configuration import Configuration

#: The member id that means "no vote cast" or "no leader known".
NOBODY = 0

#: The assumed size of an entry apart from its data, in a message or in the log. Used only for size limits.
ENTRY_OVERHEAD_BYTES = 32


class EntryKind(IntEnum):
    """The type of a log entry's payload."""

    #: A command for the state machine.
    COMMAND = 0
    #: A `conf_change.ConfChange`, encoded.
    CONFIGURATION = 1
    #: The empty entry that a leader appends at the start of its term.
    TERM_START = 2


class Entry(NamedTuple):
    """A Raft log entry. Two entries with the same index and term are equal."""

    index: int  # type: ignore[assignment]  # the field takes the place of tuple.index, here and below
    term: int
    kind: EntryKind
    data: bytes


_CONFIGURATION = EntryKind.CONFIGURATION  # cached: the enum lookup would dominate the cost per entry


class HardState(NamedTuple):
    """A member's persistent Raft state: its current term, its vote in that term, and its commit index."""

    term: int = 0
    vote: int = NOBODY
    commit: int = 0


class LogEnd(NamedTuple):
    """The term and index of a log's last entry. The greater value is the more up-to-date log (Raft paper 5.4.1)."""

    term: int = 0
    index: int = 0  # type: ignore[assignment]


#: The floor of a member that has discarded no log. See `Node` for floors.
NO_FLOOR = LogEnd()


class Partner(NamedTuple):
    """The other voter in a cluster of two, where a commit needs both voters.

    `committed` is an entry that was committed while these two were the only voters, so both store all later commits.
    """

    member: int
    committed: LogEnd


class Snapshot(NamedTuple):
    """The metadata of a snapshot: the index and term of its last applied entry, and the configuration at that index.

    The driver stores and transfers the snapshot's data; the core never sees it.
    """

    index: int  # type: ignore[assignment]
    term: int
    configuration: Configuration


class AppendRequest(NamedTuple):
    """Raft's AppendEntries: zero or more entries that follow `previous_index`, and the leader's commit index."""

    sender: int
    to: int
    term: int
    previous_index: int
    previous_term: int
    entries: tuple[Entry, ...]
    commit: int


class AppendResponse(NamedTuple):
    """A follower's response to an append: its log matches the leader's and is durable up to `index`.

    If `rejected`, the logs differ at `index`, and (`hint_index`, `hint_term`) is the last entry that may match. `blank`
    means that the follower needs a snapshot, because it has no configuration yet or has discarded its log.
    """

    sender: int
    to: int
    term: int
    index: int  # type: ignore[assignment]
    rejected: bool = False
    hint_index: int = 0
    hint_term: int = 0
    blank: bool = False


class Heartbeat(NamedTuple):
    """A leader's heartbeat. `commit` is capped at the receiver's match index.

    `position` is a counter that the follower echoes, so the leader knows which linearizable reads are confirmed.
    """

    sender: int
    to: int
    term: int
    commit: int
    position: int


class HeartbeatResponse(NamedTuple):
    """A follower's response to a heartbeat. It echoes the counter `position`, which tells which reads it confirms."""

    sender: int
    to: int
    term: int
    position: int


class VoteRequest(NamedTuple):
    """A request for a vote in `term`. With `pre_vote`, it only asks whether the vote would be granted.

    (`last_index`, `last_term`) is the candidate's last entry, and (`commit_index`, `commit_term`) its last committed
    entry. `transfer` means that the election is part of a leadership transfer.
    """

    sender: int
    to: int
    term: int
    pre_vote: bool
    transfer: bool
    last_index: int
    last_term: int
    commit_index: int
    commit_term: int


class VoteResponse(NamedTuple):
    """The response to a `VoteRequest`. `term` is the request's term if granted, otherwise the sender's own.

    (`commit_index`, `commit_term`) is the sender's last committed entry.
    """

    sender: int
    to: int
    term: int
    pre_vote: bool
    granted: bool
    commit_index: int
    commit_term: int


class InstallSnapshot(NamedTuple):
    """A snapshot for a follower that needs compacted entries. Pass it to `Node.step` only once its data has arrived."""

    sender: int
    to: int
    term: int
    snapshot: Snapshot


class TimeoutNow(NamedTuple):
    """The leader's order to start an election at once, which completes a leadership transfer."""

    sender: int
    to: int
    term: int


#: A flag bit in `ReadRequest.request`: the read can wait for the next heartbeat.
CAN_WAIT = 1 << 63


class ReadRequest(NamedTuple):
    """A follower's request to the leader for a read index. `request` is an id that the follower chooses."""

    sender: int
    to: int
    term: int
    request: int


class ReadResponse(NamedTuple):
    """The leader's response to a `ReadRequest`. Unless `refused`, the read may be served once `index` is applied."""

    sender: int
    to: int
    term: int
    request: int
    index: int  # type: ignore[assignment]
    refused: bool


Message = (
    AppendRequest
    | AppendResponse
    | Heartbeat
    | HeartbeatResponse
    | VoteRequest
    | VoteResponse
    | InstallSnapshot
    | TimeoutNow
    | ReadRequest
    | ReadResponse
)


def entries_of(first_index: int, term: int, kind: EntryKind, data: Iterable[bytes]) -> list[Entry]:
    """Return consecutive entries of one term and kind, one for each item of `data`."""
    return entries_from_rows(zip(count(first_index), repeat(term), repeat(kind), data))


def entries_from_rows(rows: Iterable[tuple[int, int, EntryKind, bytes]]) -> list[Entry]:
    """Convert plain tuples to entries. This runs for every write, and is twice as fast as calling `Entry`."""
    return list(map(tuple.__new__, repeat(Entry), rows))


def changes_among(entries: Iterable[Entry]) -> list[Entry]:
    """Return the entries that are configuration changes."""
    return [entry for entry in entries if entry.kind is _CONFIGURATION]


def size_bytes(entries: Sequence[Entry]) -> int:
    """Return the size of the entries as limits count it: their data plus a fixed overhead for each."""
    total_bytes = len(entries) * ENTRY_OVERHEAD_BYTES
    for entry in entries:
        total_bytes += len(entry.data)
    return total_bytes
