"""A leader that cannot checkpoint hands over: its log only grows, and it has no snapshot for a member that needs one.

The next leader may be no better off. So each member waits longer with every leadership that it gave up, and long
unless a member waits for a snapshot: leadership does not go round when no member can checkpoint.
"""

from __future__ import annotations

from collections.abc import Callable

from znoded.zab_raft.core.node import Node
from znoded.zab_raft.replica.event_log import EventLog
from znoded.zab_raft.storage.checkpointer import Checkpointer

#: All in election timeouts. Work that does not advance for so long hangs.
HUNG_ELECTIONS = 20
#: From the failure to the first try, by default past the next checkpoint; and between two tries.
TRY_ELECTIONS = 8
#: How long it leads before it gives up a second leadership, if a member waits and if none does. Doubled each time.
URGENT_PAUSE_ELECTIONS = 30
PAUSE_ELECTIONS = 600


class CheckpointWatchdog:
    """`hand_over()` may do nothing, as when no other member is fit to lead."""

    def __init__(
        self, election_ticks: int, checkpointer: Checkpointer, events: EventLog, hand_over: Callable[[], None]
    ) -> None:
        #: This member's checkpoints fail or hang, whether or not it leads.
        self.cannot_checkpoint = False
        self._election_ticks = election_ticks
        self._checkpointer = checkpointer
        self._events = events
        self._hand_over = hand_over
        self._steps: int | None = None
        self._hung_ticks = 0
        self._good_ticks = 0
        self._bad_ticks = 0  # as the leader of this term
        self._tried_term = 0
        self._given_up = 0

    def tick(self, node: Node) -> None:
        if self._tried_term not in (0, node.leading_term):
            self._tried_term = self._bad_ticks = 0
            self._given_up += 1
        self.cannot_checkpoint = self._hangs() or self._checkpointer.has_failed
        self._good_ticks = 0 if self.cannot_checkpoint else self._good_ticks + 1
        if self._good_ticks >= PAUSE_ELECTIONS * self._election_ticks:
            self._tried_term = self._given_up = 0
        self._bad_ticks = self._bad_ticks + 1 if self.cannot_checkpoint and node.leading_term else 0
        is_due = self._bad_ticks >= self._pause_elections(node) * self._election_ticks
        if is_due and self._bad_ticks % (TRY_ELECTIONS * self._election_ticks) == 0:
            if not self._tried_term:
                self._events.cannot_checkpoint()
            self._tried_term = node.leading_term
            self._hand_over()

    def _hangs(self) -> bool:
        before, self._steps = self._steps, self._checkpointer.steps
        self._hung_ticks = self._hung_ticks + 1 if self._steps is not None and self._steps == before else 0
        return self._hung_ticks >= HUNG_ELECTIONS * self._election_ticks

    def _pause_elections(self, node: Node) -> int:
        if not self._given_up:
            return TRY_ELECTIONS
        is_urgent = node.checkpoint_wanted or any(
            progress.is_catching_up and not progress.is_silent and progress.match_index + 1 < node.raft.log.oldest_index
            for progress in node.progress.values()
        )
        return (URGENT_PAUSE_ELECTIONS if is_urgent else PAUSE_ELECTIONS) << (self._given_up - 1)
