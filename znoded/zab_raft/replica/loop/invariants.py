"""Safety checks on the Raft core's state and outgoing messages. They are always on, and precede all output."""

from __future__ import annotations

from znoded.zab_raft.core.errors import InvariantBroken
from znoded.zab_raft.core.messages import AppendResponse, Message, VoteResponse
from znoded.zab_raft.core.node import Node, Ready


class Invariants:
    """Checks Raft's safety invariants, and raises InvariantBroken, which stops the member, on a violation.

    Durability is tracked from the log thread's reports, independently of the core.
    """

    def __init__(self, node: Node) -> None:
        self._raft = node.raft
        self._seen = self._durable = node.term, node.raft.vote
        self._committed_index = node.committed_index
        self._durable_index = node.last_index

    def stored(self, ready: Ready) -> None:
        """Record the term, vote and last index of a Ready that the log thread has made durable."""
        self._durable, self._durable_index = ready.hard_state[:2], ready.log_end[0]

    def check_state(self) -> None:
        """Check that checkpoint <= applied <= committed <= last index, and that term, vote and commit never go back."""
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
        """Check that an outgoing message acknowledges no entry and grants no vote that is not yet durable.

        A message of an earlier term is exempt, because a later leader may have replaced its entries.
        """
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
