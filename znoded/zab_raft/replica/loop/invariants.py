"""What must hold between the core, the disk and the other members. Always checked, once for each Ready."""

from __future__ import annotations

from znoded.zab_raft.core.errors import InvariantBroken
from znoded.zab_raft.core.messages import AppendResponse, Message, VoteResponse
from znoded.zab_raft.core.node import Node, Ready


class Invariants:
    """Raises InvariantBroken, which stops the member. What is durable is known from the log thread, not the core."""

    def __init__(self, node: Node) -> None:
        self._raft = node.raft
        self._seen = self._durable = node.term, node.raft.vote
        self._committed_index = node.committed_index
        self._durable_index = node.last_index

    def stored(self, ready: Ready) -> None:
        """The log thread has made this Ready durable."""
        self._durable, self._durable_index = ready.hard_state[:2], ready.log_end[0]

    def check_state(self) -> None:
        """Before anything of a Ready is sent, stored or applied."""
        raft, log, (term, vote) = self._raft, self._raft.log, self._seen
        if (
            not log.stored.snapshot.index
            <= log.durably_applied
            <= log.applied
            <= log.handed_out
            <= log.committed
            <= log.last_index
        ):
            raise self._broken("the indexes are out of order")
        if log.durably_applied > self._durable_index:
            raise self._broken("an entry counts as durable before it is")
        if log.committed < self._committed_index:
            raise self._broken(f"the commit index went back from {self._committed_index}")
        if raft.term < term or (raft.term == term and vote and raft.vote != vote):
            raise self._broken(f"term {term} or its vote for raft id {vote} was taken back")
        self._seen, self._committed_index = (raft.term, raft.vote), log.committed

    def check_promise(self, message: Message) -> None:
        """Before a message is sent. One of an earlier term is void: a later leader may have replaced its entries."""
        if type(message) is AppendResponse and not message.rejected:
            if (message.term, message.index) > (self._durable[0], self._durable_index):
                raise self._broken(f"index {message.index} is acknowledged before it is durable")
        elif type(message) is VoteResponse and message.granted and not message.pre_vote:
            is_void = message.term < self._durable[0]
            if not is_void and (message.term, message.to) != self._durable:
                raise self._broken(f"the vote of term {message.term} is sent before it is durable")

    def _broken(self, what: str) -> InvariantBroken:
        log = self._raft.log
        return InvariantBroken(
            f"replica invariant violated, which is a bug in znoded: {what} (term {self._raft.term}, checkpoint "
            f"{log.stored.snapshot.index}, applied {log.applied}, committed {log.committed}, durable "
            f"{self._durable_index}, last {log.last_index})"
        )
