"""Applies committed entries: commands to the state machine, membership changes, and the first entry of each term."""

from __future__ import annotations

from collections.abc import Sequence

from znoded.zab_raft.core.conf_change import ConfChange
from znoded.zab_raft.core.messages import NOBODY, Entry, EntryKind
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.leadership.elections import Elections
from znoded.zab_raft.replica.loop.proposals import Proposals
from znoded.zab_raft.replica.machine import Application
from znoded.zab_raft.replica.members.tracker import MembershipTracker
from znoded.zab_raft.replica.recovery.digests import Digests
from znoded.zab_raft.storage.checkpointer import Checkpointer

#: Commands up to this cost never wait for a checkpoint, so that sessions and reads keep working.
NEVER_HELD_BYTES = 64 << 10
_COMMAND = EntryKind.COMMAND  # cached, since every write needs it


class Applier:
    """Applies committed entries, and notifies the Raft core and the components that wait for them."""

    def __init__(
        self,
        driver: Driver,
        application: Application,
        proposals: Proposals,
        *,
        members: MembershipTracker,
        elections: Elections,
        digests: Digests,
        checkpointer: Checkpointer,
    ) -> None:
        self._driver = driver
        self._machine, self._costs = application.machine, application.costs
        self._proposals = proposals
        self._members = members
        self._elections = elections
        self._digests = digests
        self._checkpointer = checkpointer
        self._held_index = 0

    def admit(self, committed: Sequence[Entry]) -> int:
        """Return how many of the committed entries may be applied now.

        An entry that removes a member waits until that member has been sent the commit. A command that changes much
        data waits while a large checkpoint is being stored, because the old and the new data would both be in memory.
        Delaying proposals is not enough for that: it does not cover log replay, catch-up or session closes.
        """
        if self._proposals.removal_notice.holds():
            return 0
        free_bytes = self._checkpointer.free_bytes
        if free_bytes is None:
            self._held_index = 0
            return len(committed)
        for count, entry in enumerate(committed):
            if entry.index == self._held_index:
                return count
            cost_bytes = self._costs.of(entry.data) if entry.kind is _COMMAND else 0
            free_bytes -= cost_bytes
            if free_bytes < 0 and cost_bytes > NEVER_HELD_BYTES:
                self._held_index = entry.index
                return count
        return len(committed)

    def apply(self, node: Node, committed: Sequence[Entry]) -> None:
        for entries in self._digests.split(committed):
            self._apply(node, entries)
            self._digests.applied(node)

    def state_replaced(self) -> None:
        """Refresh the membership and resend pending proposals after a snapshot has replaced the state."""
        self._members.configuration_changed()
        self._proposals.own.resend()  # the snapshot may already include some of them

    def work_ahead(self) -> None:
        """Let the state machine do deferred work, such as packing its history, while a batch waits for the disk."""
        if not self._driver.failed:
            self._driver.guarded(self._machine.work_ahead)

    def _apply(self, node: Node, entries: Sequence[Entry]) -> None:
        """Apply entries in order, passing consecutive commands to the state machine as one batch."""
        first, run = entries[0].index, []
        for entry in entries:
            if entry.kind is _COMMAND:
                run.append(entry.data)
                continue
            self._apply_commands(node, first, run)
            first, run = entry.index + 1, []
            if entry.kind is EntryKind.CONFIGURATION:
                self._apply_change(node, entry)
            else:
                self._members.note_term(entry)
                node.applied(entry.index)
                self._elections.term_started(node, entry.term)
        self._apply_commands(node, first, run)
        self._checkpointer.on_applied()
        if self._checkpointer.is_behind:
            self._proposals.throttle.pace()
        if self._proposals.throttle.count:
            self._proposals.release()

    def _apply_commands(self, node: Node, first_index: int, commands: list[bytes]) -> None:
        if commands:
            self._members.note_command(first_index, commands[0])
            self._proposals.own.applied(commands)  # first, to free capacity for the answered clients' next writes
            self._machine.apply_batch(first_index, commands)
            node.applied(first_index + len(commands) - 1)

    def _apply_change(self, node: Node, entry: Entry) -> None:
        change = ConfChange.decode(entry.data)
        self._members.bind(change)
        leader_was_voter = node.leader in node.configuration.all_voters
        own_address = self._members.addresses.get(node.id)
        if change.context:
            self._apply_commands(node, entry.index, [change.context])
        else:
            node.applied(entry.index)
        self._members.configuration_changed()
        self._members.note_move(own_address)
        if leader_was_voter and node.leader not in (NOBODY, *node.configuration.all_voters):
            self._elections.replace_leader(node)
        self._driver.wake()  # the new quorum may have committed the entries that the next batch waits for
