"""Queues of linearizable reads that wait for a quorum to confirm the leader (ReadIndex, Raft thesis 6.4).

Reads are confirmed in rounds of heartbeats: while one round is in flight, new reads collect for the next. The leader
numbers its rounds (`position`). Responses are matched by that number and never by a caller's id, so a late or duplicate
response cannot confirm a newer read.

A read with `can_wait` starts no round. It joins the next one, at the latest with the leader's regular heartbeat.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from znoded.zab_raft.core import quorum
from znoded.zab_raft.core.errors import InvariantBroken
from znoded.zab_raft.core.messages import CAN_WAIT


class Read(NamedTuple):
    """A pending read: the member `origin` that requested it, and that member's id for it, `context`."""

    origin: int
    context: int


class ReadQueue:
    """The leader's pending reads: one batch whose heartbeat round is in flight, and one that collects new reads."""

    def __init__(self, max_waiting: int) -> None:
        self.position = 0
        #: The read index of the round in flight.
        self.index = 0
        self._max_waiting = max_waiting
        self._in_flight: list[Read] = []
        self._collecting: list[Read] = []
        self._is_due = False
        self._acknowledged: dict[int, int] = {}

    @property
    def in_flight(self) -> bool:
        return bool(self._in_flight)

    @property
    def full(self) -> bool:
        return len(self._collecting) >= self._max_waiting

    @property
    def is_idle(self) -> bool:
        return not self._in_flight and not self._is_due

    @property
    def waiting(self) -> list[Read]:
        """All reads that are not confirmed yet."""
        return self._in_flight + self._collecting

    def add(self, read: Read, can_wait: bool = False) -> None:
        self._collecting.append(read)
        self._is_due |= not can_wait

    def end_wait(self) -> None:
        """Make the queued reads due for confirmation, including those that chose to wait for the next heartbeat."""
        self._is_due = bool(self._collecting)

    def begin_round(self, index: int) -> bool:
        """Start a heartbeat round to confirm the queued reads at read index `index`. False if busy or none is due."""
        if self._in_flight or not self._is_due:
            return False
        self._in_flight, self._collecting, self._is_due = self._collecting, [], False
        self.index = index
        self.position += 1
        return True

    def acknowledge(self, member: int, position: int) -> None:
        """Record that `member` answered the heartbeat of the read round numbered `position`."""
        if position > self.position:
            raise InvariantBroken(f"member {member} confirmed round {position}, the last is {self.position}")
        self._acknowledged[member] = max(position, self._acknowledged.get(member, 0))

    def confirmed(self, voters: Collection[int], outgoing: Collection[int], leader: int) -> tuple[int, list[Read]]:
        """Finish the round in flight if a quorum has acknowledged it. Return (read index, reads), or else (0, [])."""
        self._acknowledged[leader] = self.position
        if not self._in_flight or quorum.joint_committed(voters, outgoing, self._acknowledged) < self.position:
            return 0, []
        reads, self._in_flight = self._in_flight, []
        return self.index, reads


class ForwardedReads:
    """A follower's pending reads: one batch whose request to the leader is in flight, and one that collects new reads.

    Request ids count up from `first_request`. It must be fresh, so that no response from before a restart matches.
    """

    def __init__(self, first_request: int, max_waiting: int) -> None:
        self.request = first_request
        self._max_waiting = max_waiting
        self._in_flight: list[int] = []
        self._collecting: list[int] = []
        self._is_due = False

    @property
    def in_flight(self) -> bool:
        return bool(self._in_flight)

    @property
    def full(self) -> bool:
        return len(self._collecting) >= self._max_waiting

    def add(self, context: int, can_wait: bool = False) -> None:
        self._collecting.append(context)
        self._is_due |= not can_wait

    def begin_request(self) -> bool:
        """Batch the queued reads into a new read-index request, and return whether there is one to send.

        Only one request is in flight at a time. But if that one is waiting for the leader's next heartbeat (CAN_WAIT)
        and a new read cannot wait, the new request replaces it and takes over its reads.
        """
        if not self._collecting or (self._in_flight and not (self._is_due and self.request & CAN_WAIT)):
            return False
        self.request = (self.request & ~CAN_WAIT) + 1 + (0 if self._is_due else CAN_WAIT)
        self._in_flight, self._collecting, self._is_due = self._in_flight + self._collecting, [], False
        return True

    def answered(self, request: int) -> list[int]:
        """Remove and return the ids of the reads that the leader's response to `request` covers; none if stale."""
        if request != self.request:
            return []
        contexts, self._in_flight = self._in_flight, []
        return contexts

    def take_all(self) -> list[int]:
        """Remove all pending reads, and return the ids that their callers gave them."""
        contexts = self._in_flight + self._collecting
        self._in_flight, self._collecting, self._is_due = [], [], False
        return contexts
