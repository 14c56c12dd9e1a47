"""This member's pending proposals. Each is kept until it is applied, so that it can be resent to a new leader."""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import accumulate

#: The limit on proposals sent to the leader and not yet applied. It is below the link's buffer size, or the backlog
#: from a leaderless period would break each new connection to the leader.
MAX_IN_FLIGHT_BYTES = 16 << 20


@dataclass(frozen=True, slots=True)
class ChangeRequest:
    """A client's request for a membership change. The leader rewrites it into the command that is applied."""

    command: bytes

    def __len__(self) -> int:
        """Return the size of the request in bytes."""
        return len(self.command)


#: A state machine command, or a request for a membership change.
Proposal = bytes | ChangeRequest


def first_within(proposals: list[Proposal], limit_bytes: int) -> list[Proposal]:
    """Return the shortest prefix of `proposals` that reaches `limit_bytes`, or all of them if none does."""
    if sum(map(len, proposals)) < limit_bytes:
        return proposals
    return proposals[: bisect_left(list(accumulate(map(len, proposals))), limit_bytes) + 1]


class OwnProposals:
    """The queue of this member's unapplied proposals: first those sent to the leader, then the unsent ones.

    Sending a proposal twice is safe, because the state machine rejects duplicates.
    """

    def __init__(self, original: Callable[[bytes], bytes], stamp_bytes: int = 0) -> None:
        """Create an empty queue. The arguments serve to recognise a proposal that the leader changed before applying.

        `original` undoes the rewriting of a membership change. The first `stamp_bytes` may hold the leader's time.
        """
        self._original = original
        self._stamp_bytes = stamp_bytes
        self._ahead: deque[bytes] = deque()  # entered the log ahead of `_proposals`
        self._proposals: list[Proposal] = []
        #: The number of proposals not yet sent to the leader.
        self.unsent = 0
        self._in_flight_bytes = 0
        self.size_bytes = self.applied_count = 0

    def __len__(self) -> int:
        return len(self._proposals) + len(self._ahead)

    def add(self, proposals: Sequence[Proposal]) -> None:
        """Queue proposals to be sent to the leader."""
        self._proposals += proposals
        self.unsent += len(proposals)
        self.size_bytes += sum(map(len, proposals))

    def add_ahead(self, commands: Sequence[bytes]) -> None:
        """Remember commands that this leader put straight into its log, to resend them if the leader changes."""
        self._ahead += commands
        self.size_bytes += sum(map(len, commands))

    def take(self) -> list[Proposal]:
        """Return as many unsent proposals as the in-flight limit allows, and mark them as sent."""
        free_bytes = MAX_IN_FLIGHT_BYTES - self._in_flight_bytes
        if free_bytes <= 0 or not self.unsent:
            return []
        taken = self._proposals[-self.unsent :]
        size_bytes = self.size_bytes - self._in_flight_bytes - sum(map(len, self._ahead))
        if size_bytes > free_bytes:
            taken = first_within(taken, free_bytes)
            size_bytes = sum(map(len, taken))
        self._in_flight_bytes += size_bytes
        self.unsent -= len(taken)
        return taken

    def resend(self) -> None:
        """Mark all pending proposals as unsent, because the leader changed or may have lost them."""
        self._proposals += self._ahead
        self._ahead.clear()
        self.unsent = len(self._proposals)
        self._in_flight_bytes = 0

    def applied(self, commands: Sequence[bytes]) -> None:
        """Remove this member's proposals that are among the applied `commands`, which may come from any member."""
        if self._ahead:
            self._applied_ahead(commands)
        proposals = self._proposals
        if not proposals:
            return
        if proposals[: len(commands)] == commands:  # fast path without a Python loop: all were proposed here
            self._forget(len(commands))
            return
        done = 0
        head = proposals[0]
        for command in commands:
            if command == head or self._matches(command, head):
                done += 1
                if done == len(proposals):
                    break
                head = proposals[done]
        self._forget(done)

    def _forget(self, count: int) -> None:
        """Remove the first `count` proposals, which were applied, even those that are waiting to be resent."""
        proposals = self._proposals
        sent = len(proposals) - self.unsent
        size_bytes = sum(map(len, proposals[:count]))
        self.size_bytes -= size_bytes
        if count <= sent:
            self._in_flight_bytes -= size_bytes
        else:
            self._in_flight_bytes = 0
            self.unsent -= count - sent
        del proposals[:count]
        self.applied_count += count

    def _matches(self, command: bytes, proposal: Proposal) -> bool:
        if type(proposal) is ChangeRequest:
            command, proposal = self._original(command), proposal.command
        assert isinstance(proposal, bytes)
        return len(command) == len(proposal) and command.endswith(proposal[self._stamp_bytes :])

    def _applied_ahead(self, commands: Sequence[bytes]) -> None:
        for command in commands:
            if self._ahead and command == self._ahead[0]:
                self.size_bytes -= len(self._ahead.popleft())
