"""This member's pending proposals: each is kept until it is applied, whoever leads meanwhile."""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import accumulate

#: Bounds the unapplied proposals that the leader was given. It is below the link's buffer, or the proposals that waited
#: for a leader would break each new connection to it.
GIVEN_BYTES_LIMIT = 16 << 20


@dataclass(frozen=True, slots=True)
class ChangeRequest:
    """A change of the members that a client asked for. What comes to be applied is what a leader made of it."""

    command: bytes

    def __len__(self) -> int:
        """Its size in bytes, as of a command."""
        return len(self.command)


#: A command of the state machine, or a change of the members.
Proposal = bytes | ChangeRequest


def first_within(proposals: list[Proposal], limit_bytes: int) -> list[Proposal]:
    """The first proposals, up to and including the one with which they reach the limit."""
    if sum(map(len, proposals)) < limit_bytes:
        return proposals
    return proposals[: bisect_left(list(accumulate(map(len, proposals))), limit_bytes) + 1]


class OwnProposals:
    """In the order in which they were proposed, of which the first are with the leader already.

    Handing one over twice does no harm: the state machine refuses a repetition.
    """

    def __init__(self, original: Callable[[bytes], bytes], stamp_bytes: int = 0) -> None:
        """`original` tells which request for a change a leader made a command of.

        A leader may replace the first `stamp_bytes` of a command with its own time.
        """
        self._original = original
        self._stamp_bytes = stamp_bytes
        self._ahead: deque[bytes] = deque()  # went into the log ahead of `_proposals`
        self._proposals: list[Proposal] = []
        #: How many the leader was not given yet.
        self.to_give = 0
        self._given_bytes = 0
        self.size_bytes = self.applied_count = 0

    def __len__(self) -> int:
        return len(self._proposals) + len(self._ahead)

    def add(self, proposals: Sequence[Proposal]) -> None:
        """More was proposed."""
        self._proposals += proposals
        self.to_give += len(proposals)
        self.size_bytes += sum(map(len, proposals))

    def add_ahead(self, commands: Sequence[bytes]) -> None:
        """This member leads, and has put these into its log ahead of all that waits."""
        self._ahead += commands
        self.size_bytes += sum(map(len, commands))

    def take(self) -> list[Proposal]:
        """What the leader was not given yet, as far as it has room; it counts as given from now on."""
        room_bytes = GIVEN_BYTES_LIMIT - self._given_bytes
        if room_bytes <= 0 or not self.to_give:
            return []
        taken = self._proposals[-self.to_give :]
        size_bytes = self.size_bytes - self._given_bytes - sum(map(len, self._ahead))
        if size_bytes > room_bytes:
            taken = first_within(taken, room_bytes)
            size_bytes = sum(map(len, taken))
        self._given_bytes += size_bytes
        self.to_give -= len(taken)
        return taken

    def give_again(self) -> None:
        """The leader is another one, or what was given to it may be lost."""
        self._proposals += self._ahead
        self._ahead.clear()
        self.to_give = len(self._proposals)
        self._given_bytes = 0

    def applied(self, commands: Sequence[bytes]) -> None:
        """These were applied, wherever they were proposed; own ones among them are done."""
        if self._ahead:
            self._applied_ahead(commands)
        proposals = self._proposals
        if not proposals:
            return
        if proposals[: len(commands)] == commands:  # all are own ones, which is found without a loop in Python
            self._forget(len(commands))
            return
        done = 0
        head = proposals[0]
        for command in commands:
            if command == head or self._is_made_of(command, head):
                done += 1
                if done == len(proposals):
                    break
                head = proposals[done]
        self._forget(done)

    def _forget(self, count: int) -> None:
        """Drop the first `count` proposals, which are applied. An earlier leader may have committed some of them."""
        proposals = self._proposals
        given = len(proposals) - self.to_give
        size_bytes = sum(map(len, proposals[:count]))
        self.size_bytes -= size_bytes
        if count <= given:
            self._given_bytes -= size_bytes
        else:
            self._given_bytes = 0
            self.to_give -= count - given
        del proposals[:count]
        self.applied_count += count

    def _is_made_of(self, command: bytes, proposal: Proposal) -> bool:
        if type(proposal) is ChangeRequest:
            command, proposal = self._original(command), proposal.command
        assert isinstance(proposal, bytes)
        return len(command) == len(proposal) and command.endswith(proposal[self._stamp_bytes :])

    def _applied_ahead(self, commands: Sequence[bytes]) -> None:
        for command in commands:
            if self._ahead and command == self._ahead[0]:
                self.size_bytes -= len(self._ahead.popleft())
