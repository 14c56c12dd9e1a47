"""The leader's replication state and flow control for each follower."""

from __future__ import annotations

from enum import Enum

from znoded.zab_raft.core.errors import InvariantBroken
from znoded.zab_raft.core.inflights import Inflights


class Mode(Enum):
    #: Send one append at a time, to find the index at which the logs match.
    PROBE = "probe"
    #: Pipeline appends without waiting for responses, as far as the window allows.
    REPLICATE = "replicate"
    #: Send no appends while a snapshot is in flight.
    SNAPSHOT = "snapshot"


class Progress:
    """The leader's view of one member's replication progress.

    `match_index` is the last entry that the member is known to store, `next_index` the next entry to send, and
    `sent_commit` the highest commit index sent. Always `match_index < next_index`; no response lowers `match_index`.
    """

    def __init__(self, next_index: int, window: Inflights, recently_active: bool) -> None:
        self.match_index = 0
        self.next_index = next_index
        self.sent_commit = 0
        self.mode = Mode.PROBE
        self.paused = False
        #: Whether the next heartbeat response may trigger a resend. Set once per heartbeat interval.
        self.may_retry = True
        #: The first entry of the last probe that carried entries.
        self._probed_index = 0
        self.pending_snapshot = 0
        self.snapshot_ticks = 0
        #: The last snapshot failed, so the member counts in no quorum check until it gets one or takes entries again.
        self.has_lost_snapshot = False
        #: The member needed a snapshot or entries from disk, and has not yet reached the entries in memory.
        self.is_catching_up = False
        #: The member has acknowledged nothing since it was sent a snapshot. Loading the snapshot has no time limit.
        self._is_installing = False
        #: How long the member has lagged without making progress.
        self.idle_ticks = 0
        self.recently_active = recently_active
        #: The member has not responded for a whole election timeout, although its connection may be open.
        self.is_silent = False
        #: The member has lagged for a whole election timeout without acknowledging a new entry.
        self.is_stalled = False
        #: The member answered fewer than half of the heartbeats during the last election timeout.
        self.is_patchy = False
        self._answered_heartbeats = 0
        self._was_lagging = False
        self.window = window

    @property
    def needed_index(self) -> int:
        """The index of the first entry that the leader may still have to send to this member."""
        return self.match_index + 1 if self.mode is Mode.REPLICATE else self.next_index

    @property
    def may_send(self) -> bool:
        return self.mode is not Mode.SNAPSHOT and not self.paused

    @property
    def takes_entries(self) -> bool:
        """Whether the next append may carry entries: not if the window is full or the same probe may be in transit."""
        return not self.window.full and not (self.mode is Mode.PROBE and self._probed_index == self.next_index)

    def mark_active(self) -> None:
        """Record that the member has just responded."""
        self.recently_active = True
        self.is_silent = False
        if self._is_installing:
            self.idle_ticks = 0

    def update_health(self, last_index: int, heartbeats: int) -> None:
        """Record if the member missed most `heartbeats` in the last election timeout, or lagged without progress."""
        self.is_patchy, self._answered_heartbeats = 2 * self._answered_heartbeats < heartbeats, 0
        self.is_stalled = self._was_lagging
        self._was_lagging = self.match_index < last_index

    def heartbeat_answered(self) -> bool:
        """Record a heartbeat response, and return whether the leader may resend appends that might be lost.

        This is True once per heartbeat interval. A member that was paused answers many heartbeats at once, and must not
        get an append for each.
        """
        if not self.may_retry:
            return False
        self._answered_heartbeats += 1
        self.may_retry = self.paused = False
        return True

    def become_probe(self) -> None:
        """Switch to probing, starting after the match index, or after a snapshot that the member may have received."""
        arrived = self.pending_snapshot if self.mode is Mode.SNAPSHOT else 0
        self._become(Mode.PROBE, max(self.match_index, arrived) + 1)

    def become_replicate(self) -> None:
        self.has_lost_snapshot = False
        self._become(Mode.REPLICATE, self.match_index + 1)

    def become_snapshot(self, index: int) -> None:
        self._become(Mode.SNAPSHOT, index + 1)
        self.pending_snapshot = index
        self.is_catching_up = self._is_installing = True
        self.idle_ticks = 0

    def snapshot_failed(self) -> None:
        """Record that the snapshot transfer failed or timed out, and go back to probing."""
        self.pending_snapshot = 0
        self._is_installing = False
        self.has_lost_snapshot = True
        self.become_probe()

    def sent(self, last_index: int, size_bytes: int, commit: int) -> None:
        """Record that an append up to `last_index` was sent. `size_bytes` is 0 if it has no entries."""
        if self.mode is Mode.SNAPSHOT:
            raise InvariantBroken("an append was sent while a snapshot is under way")
        if self.mode is Mode.PROBE:
            self.paused = True
            if size_bytes:
                self._probed_index = self.next_index
        else:
            if size_bytes:
                self.next_index = last_index + 1
                self.window.add(last_index, size_bytes)
            self.paused = self.window.full
        self.sent_commit = max(self.sent_commit, min(commit, last_index))

    def acknowledged(self, index: int) -> bool:
        """Record that the member's log matches up to `index`. Return False if that was already known."""
        if index <= self.match_index:
            return False
        self.match_index = index
        self.is_stalled = self._was_lagging = self._is_installing = self.has_lost_snapshot = False
        self.idle_ticks = 0
        self.next_index = max(self.next_index, index + 1)
        self.paused = False
        return True

    def rejected(self, index: int, hint_index: int) -> bool:
        """Lower `next_index` after the member rejected an append at `index`. Return False if the rejection is stale."""
        if self.mode is Mode.REPLICATE:
            if index <= self.match_index:
                return False
            self.next_index = self.match_index + 1
        else:
            if self.mode is Mode.SNAPSHOT or self.next_index - 1 != index:
                return False
            self.next_index = max(min(index, hint_index + 1), self.match_index + 1)
            self.paused = False
        self.sent_commit = min(self.sent_commit, self.next_index - 1)
        return True

    def lacks_commit(self, commit: int) -> bool:
        """Return whether an append, even an empty one, would advance the member's commit index."""
        return self.sent_commit < min(commit, self.next_index - 1)

    def check(self) -> None:
        if self.match_index >= self.next_index:
            raise InvariantBroken(f"matched up to {self.match_index}, but {self.next_index} is to be sent next")

    def _become(self, mode: Mode, next_index: int) -> None:
        self.mode = mode
        self.next_index = next_index
        self.paused = False
        self.pending_snapshot = 0
        self.snapshot_ticks = 0
        self._probed_index = 0
        self.window.clear()
        self.sent_commit = min(self.sent_commit, next_index - 1)

    def __str__(self) -> str:
        paused = " paused" if self.paused else ""
        return f"{self.mode.value}{paused} match={self.match_index} next={self.next_index} in_flight={len(self.window)}"
