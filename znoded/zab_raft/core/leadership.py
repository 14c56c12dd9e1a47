"""The leader's side of Raft: replication, commitment, read confirmation and leadership transfer."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from znoded.zab_raft.core import quorum
from znoded.zab_raft.core.conf_change import LEAVE_JOINT, ConfChange, after_change
from znoded.zab_raft.core.errors import InvariantBroken, Reason, Refused
from znoded.zab_raft.core.inflights import Inflights
from znoded.zab_raft.core.messages import (
    CAN_WAIT,
    NOBODY,
    AppendRequest,
    AppendResponse,
    Entry,
    EntryKind,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
    ReadRequest,
    ReadResponse,
    TimeoutNow,
    entries_of,
    size_bytes,
)
from znoded.zab_raft.core.pace import LATENCY_FACTOR
from znoded.zab_raft.core.progress import Mode, Progress
from znoded.zab_raft.core.read_queue import Read, ReadQueue

if TYPE_CHECKING:
    from znoded.zab_raft.core.raft import Raft

UNLIMITED = 1 << 62


class Leadership:
    """The state and logic of a leader for one term. It is discarded when the leader steps down."""

    def __init__(self, raft: Raft) -> None:
        self.transferee = NOBODY
        self.checkpoint_wanted = False
        #: Followers whose next entries are only on disk. The driver pops each id, reads, and calls `entries_read`.
        self.entries_wanted: set[int] = set()
        self.progress: dict[int, Progress] = {}
        #: Whether a follower may have to be told of a new commit index. See `send_commit_notices`.
        self.is_commit_notice_due = False
        self._raft = raft
        self._log = raft.log
        self._options = raft.options
        self._reads = ReadQueue(raft.options.reads)
        self._read_floor = 0
        #: The members that form a quorum with the leader alone, as any follower does among three voters.
        self._quorum_partners: set[int] = set()
        self._tail = Inflights(UNLIMITED, raft.options.tail_bytes)
        self._pending_change = raft.log.last_index
        self._term_start = raft.log.last_index + 1
        self._notices_delayed: Collection[int] = ()
        self._heartbeat_elapsed = 0
        self._check_elapsed = -raft.pace.slack_ticks  # a follower may need a disk write before its first response
        self._transfer_elapsed = self._transfer_commit_ticks = self._transfer_slack_ticks = 0

    def begin(self) -> None:
        """Append and replicate the term's first entry. Entries of earlier terms can only be committed through it."""
        self._sync_members(recently_active=False)
        self._append(EntryKind.TERM_START, [b""])
        self._replicate()

    # Calls from the driver

    def propose(self, commands: Sequence[bytes], *, is_urgent: bool = False) -> int:
        """Append and replicate commands, and return the first log index. Raises Refused. See `Node.propose`."""
        self._check_proposable()
        if self._tail.full and not is_urgent:
            raise Refused(Reason.TAIL_FULL, f"{self._tail.bytes} bytes")
        index = self._append(EntryKind.COMMAND, commands)
        if is_urgent:
            self._read_floor = self._log.last_index
        self._replicate()
        return index

    def propose_change(self, change: ConfChange) -> int:
        """Append and replicate a configuration change, and return its log index. Raises Refused."""
        self._check_proposable()
        if not self._committed_in_term:
            raise Refused(Reason.NO_COMMIT_IN_TERM)
        if self._pending_change > self._log.applied:
            raise Refused(Reason.CHANGE_PENDING, f"at {self._pending_change}, applied is {self._log.applied}")
        after_change(self._raft.configuration, change)
        index = self._append(EntryKind.CONFIGURATION, [change.encode()])
        self._pending_change = index
        self._replicate()
        return index

    def read_index(self, read: Read, can_wait: bool) -> None:
        """Queue a linearizable read until a quorum confirms this leader. Raises Refused. See `Node.read_index`."""
        if self._reads.full:
            raise Refused(Reason.READS_FULL)
        self._reads.add(read, can_wait)
        self._begin_reads()

    def delay_commit_notices(self, members: Collection[int]) -> None:
        """Set the members that are sent no extra message for a new commit index; it reaches them with other traffic."""
        self._notices_delayed = members
        self.is_commit_notice_due = True

    def transfer(self, target: int, probe: bytes) -> None:
        """Start transferring leadership to a voter, which has an election timeout to catch up. Raises Refused.

        If commits were slow recently, the leader first proposes the no-op command `probe` and measures how long it
        takes to commit. If that is slow too, the voter gets more time.
        """
        if target == self._raft.id or target not in self._raft.configuration.voters:
            raise Refused(Reason.BAD_TARGET, f"{target} is no other voter of {self._raft.configuration}")
        if target == self.transferee:
            return
        if probe and self._raft.pace.slack_ticks and not self.progress[target].is_silent:
            self._append(EntryKind.COMMAND, [probe])
            self._replicate()
        self._transfer_to(target)
        self._transfer_elapsed = self._transfer_commit_ticks = self._transfer_slack_ticks = 0
        if not self._finish_transfer(target):
            self._send_append(target, even_if_empty=True)

    def snapshot_progressed(self, member: int) -> None:
        """Record that a follower received a snapshot chunk: mark it active, and restart the snapshot's timeout."""
        progress = self.progress.get(member)
        if progress is not None:
            progress.mark_active()
            progress.snapshot_ticks = 0

    def snapshot_in_progress(self, member: int) -> None:
        """Restart the timeout of a follower's snapshot, because the driver is still preparing or sending it."""
        progress = self.progress.get(member)
        if progress is not None:
            progress.snapshot_ticks = progress.idle_ticks = 0

    def snapshot_finished(self, member: int, delivered: bool) -> None:
        """Handle the end of a snapshot transfer, successful or not: go back to probing the follower."""
        progress = self.progress.get(member)
        if progress is None or progress.mode is not Mode.SNAPSHOT:
            return
        if delivered:
            progress.mark_active()
            progress.has_lost_snapshot = False
            progress.become_probe()
        else:
            progress.snapshot_failed()
        progress.paused = True  # until the follower responds, if only to a heartbeat

    def unreachable(self, member: int) -> None:
        """Go back to probing a follower, because the latest messages to it may be lost."""
        progress = self.progress.get(member)
        if progress is not None and progress.mode is Mode.REPLICATE:
            progress.become_probe()

    def forget_match(self, member: int) -> None:
        """Reset a follower's match index and probe its log again, as a new leader would."""
        progress = self.progress.get(member)
        if progress is not None:
            self.unreachable(member)
            progress.match_index = 0

    def entries_read(self, member: int, entries: Sequence[Entry]) -> None:
        """Send a follower the entries that the driver read from disk for it. Drop them if it needs others by now."""
        progress = self.progress.get(member)
        if progress is None:
            return
        first, last = entries[0], entries[-1]
        is_next = first.index == progress.next_index >= self._log.oldest_index
        if is_next and progress.may_send and progress.takes_entries:
            if not self._log.matches(last.index, last.term):
                raise InvariantBroken(f"entry {last.index} of term {last.term} was read, and is none of this log")
            self._send_entries(member, progress, self._log.term(first.index - 1) or 0, entries)
        self._fill_window(member)

    def entries_unreadable(self, index: int) -> None:
        """Handle a failed disk read of entry `index`: followers that need it, or an older entry, get a snapshot."""
        self._log.stored.forget_to(index)
        self._replicate()

    def reads_waiting(self) -> list[Read]:
        return self._reads.waiting

    # Timers

    def tick(self) -> None:
        """Advance the leader's timers: check the quorum, time out snapshots and transfers, and send heartbeats."""
        if self._check_elapsed < 0 and self._committed_in_term:
            self._check_elapsed = 0  # the first responses have arrived
        self._check_elapsed += 1
        if self._check_elapsed >= self._options.election_ticks:
            self._check_elapsed = 0
            if not self._quorum_is_active():
                self._raft.become_follower(self._raft.term, NOBODY)
                return
            heartbeats = self._options.election_ticks // self._options.heartbeat_ticks
            for progress in self.progress.values():
                progress.update_health(self._log.last_index, heartbeats)
        self._check_followers()
        self._check_transfer()
        self.leave_joint()
        self._heartbeat_elapsed += 1
        if self._heartbeat_elapsed >= self._options.heartbeat_ticks:
            self._heartbeat_elapsed = 0
            for progress in self.progress.values():
                progress.may_retry = True
            self._reads.end_wait()
            if not self._begin_reads():
                self._send_heartbeats()

    # Messages from followers

    def on_append_response(self, response: AppendResponse) -> None:
        progress = self.progress.get(response.sender)
        if progress is None:
            return
        progress.mark_active()
        if response.rejected:
            self._on_rejection(progress, response)
        else:
            self._on_acknowledgement(progress, response)

    def on_heartbeat_response(self, response: HeartbeatResponse) -> None:
        progress = self.progress.get(response.sender)
        if progress is None:
            return
        progress.mark_active()
        may_retry = progress.heartbeat_answered()
        if (
            progress.mode is Mode.PROBE
            or (may_retry and progress.match_index < self._log.last_index)
            or progress.lacks_commit(self._log.committed)
        ):
            self._send_append(response.sender, even_if_empty=True)
        self._reads.acknowledge(response.sender, response.position)
        self._confirm_reads()

    def on_read_request(self, request: ReadRequest) -> None:
        """Handle a follower's request for a read index. Respond at once if the follower and the leader form a quorum.

        Like a heartbeat response, the request proves that its sender was in this term after the read arrived. That
        holds only for the sender's own reads, since other reads may have arrived later.
        """
        index = self._log.committed
        if request.sender in self._quorum_partners and self._committed_in_term and self._read_floor <= index:
            self._send_read_response(request.sender, request.request, index)
            if self.progress[request.sender].mode is Mode.PROBE:
                self._send_heartbeats()  # the follower may lack entries for the read; its response triggers an append
            return
        try:
            self.read_index(Read(request.sender, request.request), can_wait=request.request >= CAN_WAIT)
        except Refused:
            self._raft.refuse_read(request)

    # Local events

    def stored(self) -> None:
        """Count the leader's own newly durable entries towards the quorum, and commit them if possible."""
        progress = self.progress.get(self._raft.id)
        if progress is not None and progress.acknowledged(self._log.stable_index):
            self._advance_commit()

    def reconfigured(self) -> None:
        """Adapt replication and quorums to a new configuration. Step down if this member is no longer a voter."""
        configuration = self._raft.configuration
        if self._raft.id not in configuration.all_voters:
            self._raft.become_follower(self._raft.term, NOBODY)
            return
        self._sync_members(recently_active=True)
        if self.transferee not in configuration.voters:
            self._transfer_to(NOBODY)
        if not self._advance_commit():
            self._probe()
        self._confirm_reads()

    def send_commit_notices(self) -> None:
        """Send an append, empty if necessary, to each follower whose commit index it would advance.

        This runs once per batch of output, so the commit index usually travels with the next entries. The notice for a
        configuration change is never delayed: after applying the change, the leader may stop sending to that follower.
        """
        self.is_commit_notice_due = False
        delayed = self._notices_delayed if self._pending_change <= self._log.applied else ()
        for member, progress in self.progress.items():
            if member != self._raft.id and member not in delayed and progress.lacks_commit(self._log.committed):
                self._send_append(member, even_if_empty=True)

    def leave_joint(self) -> None:
        """Propose leaving an `auto_leave` joint configuration, unless a configuration change is still unapplied."""
        if not self._raft.configuration.auto_leave or self.transferee or not self._committed_in_term:
            return
        if self._pending_change <= self._log.applied:
            self.propose_change(LEAVE_JOINT)

    # Commit

    @property
    def _committed_in_term(self) -> bool:
        return self._log.committed >= self._term_start

    def _advance_commit(self) -> bool:
        """Commit up to the last entry of this term that a quorum stores (Raft paper 5.4.2). Return True on progress."""
        configuration = self._raft.configuration
        stored = {member: progress.match_index for member, progress in self.progress.items()}
        index = quorum.joint_committed(configuration.voters, configuration.outgoing, stored)
        if index <= self._log.committed or not self._log.matches(index, self._raft.term):
            return False
        self._log.commit_to(index)
        self._tail.free_to(index)
        self.is_commit_notice_due = True
        if not self._reads.is_idle:
            self._confirm_reads()
            self._begin_reads()
        return True

    # Replication

    def _append(self, kind: EntryKind, data: Sequence[bytes]) -> int:
        first = self._log.last_index + 1
        entries = entries_of(first, self._raft.term, kind, data)
        self._log.append(entries)
        self._tail.add(entries[-1].index, sum(map(len, data)))
        return first

    def _replicate(self) -> None:
        """Send new entries to every follower whose flow-control window allows it."""
        for member in self.progress:
            if member != self._raft.id:
                self._fill_window(member)

    def _probe(self) -> None:
        """Send an append to every follower whose match index is unknown, such as a new member."""
        for member, progress in self.progress.items():
            if progress.mode is Mode.PROBE:
                self._send_append(member, even_if_empty=True)

    def _fill_window(self, member: int) -> None:
        progress, last_index = self.progress[member], self._log.last_index
        while progress.next_index <= last_index and self._send_append(member, even_if_empty=False):
            pass

    def _send_append(self, member: int, even_if_empty: bool) -> bool:
        """Send a follower its next entries, or a snapshot if they are compacted. Return whether anything was sent."""
        progress = self.progress[member]
        if member == self._raft.id or not progress.may_send:
            return False
        previous_index = progress.next_index - 1
        previous_term = self._log.term(previous_index)
        if previous_term is None:
            return self._send_snapshot(member, progress)
        entries: list[Entry] = []
        if previous_index < self._log.last_index and progress.takes_entries:
            if progress.next_index >= self._log.stored.first_index:
                entries = self._log.slice(progress.next_index, self._log.last_index + 1, self._options.message_bytes)
            elif progress.mode is Mode.REPLICATE:
                progress.is_catching_up = True
                self.entries_wanted.add(member)
        if not entries and not even_if_empty:
            return False
        self._send_entries(member, progress, previous_term, entries)
        return True

    def _send_entries(self, member: int, progress: Progress, previous_term: int, entries: Sequence[Entry]) -> None:
        previous_index = progress.next_index - 1
        self._raft.send(
            AppendRequest(
                self._raft.id,
                member,
                self._raft.term,
                previous_index,
                previous_term,
                tuple(entries),
                self._log.committed,
            )
        )
        progress.sent(previous_index + len(entries), size_bytes(entries), self._log.committed)

    def _send_snapshot(self, member: int, progress: Progress) -> bool:
        """Send the newest snapshot to a recently active follower, and return whether it was sent.

        If it ends before the follower's match index or the leader's log, or does not list the follower, request a new
        checkpoint instead. Ending at the match index is fine, as a damaged follower may have discarded its log.
        """
        snapshot = self._log.stored.snapshot
        if not progress.recently_active:
            return False
        min_index = max(progress.match_index, self._log.oldest_index - 1, 1)
        if member not in snapshot.configuration.members or snapshot.index < min_index:
            self.checkpoint_wanted = True
            return False
        progress.become_snapshot(snapshot.index)
        self._raft.send(InstallSnapshot(self._raft.id, member, self._raft.term, snapshot))
        return True

    def _on_rejection(self, progress: Progress, response: AppendResponse) -> None:
        if response.blank:
            if progress.mode is not Mode.SNAPSHOT:
                self._send_snapshot(response.sender, progress)
            return
        hint_index = response.hint_index
        if response.hint_term:
            hint_index, _ = self._log.last_possible_match(hint_index, response.hint_term)
        if progress.rejected(response.index, hint_index):
            if progress.mode is Mode.REPLICATE:
                progress.become_probe()
            self._send_append(response.sender, even_if_empty=True)

    def _on_acknowledgement(self, progress: Progress, response: AppendResponse) -> None:
        if response.index > self._log.last_index:
            raise InvariantBroken(f"member {response.sender} stores up to {response.index}, beyond this leader's log")
        advanced = progress.acknowledged(response.index)
        if not advanced and not (progress.mode is Mode.PROBE and response.index == progress.match_index):
            return
        if progress.mode is Mode.PROBE:
            progress.become_replicate()
        elif progress.mode is Mode.SNAPSHOT:
            # The follower need not reach the snapshot's index: it is enough that our log has its next entry.
            if progress.match_index + 1 >= self._log.oldest_index:
                progress.become_replicate()
        else:
            progress.window.free_to(response.index)
        progress.check()
        if response.index > self._log.committed:
            self._advance_commit()
        self.is_commit_notice_due = True
        self._fill_window(response.sender)
        if self._finish_transfer(response.sender) and self._raft.pace.slack_ticks:
            self._transfer_elapsed = 0  # the transferee still has to store its vote

    def _sync_members(self, recently_active: bool) -> None:
        """Add and remove `Progress` objects to match the configuration.

        A member added during the term starts as `recently_active`, so that it does not fail the next quorum check.
        """
        members = self._raft.configuration.members
        self._quorum_partners = {
            member for member in members if self._raft.configuration.is_quorum((self._raft.id, member))
        }
        for gone in self.progress.keys() - members:
            del self.progress[gone]
        for new in sorted(members - self.progress.keys()):
            window = Inflights(self._options.window_messages, self._options.window_bytes)
            self.progress[new] = Progress(self._log.last_index + 1, window, recently_active)
            if new == self._raft.id:
                self.progress[new].acknowledged(self._log.stable_index)

    def _check_followers(self) -> None:
        for progress in self.progress.values():
            if progress.match_index < self._log.last_index:
                progress.idle_ticks += 1
            if progress.mode is Mode.REPLICATE and progress.match_index + 1 >= self._log.first_index:
                progress.is_catching_up = False
            if progress.mode is Mode.SNAPSHOT:
                progress.snapshot_ticks += 1
                if progress.snapshot_ticks >= self._options.snapshot_ticks:
                    progress.snapshot_failed()

    def _check_transfer(self) -> None:
        """Abort a leadership transfer after an election timeout, which is extended while the disks are slow."""
        self._transfer_elapsed += 1
        self._transfer_commit_ticks += self._log.committed < self._log.last_index
        # Writes overlap, so one commit may follow another sooner than any write takes.
        self._transfer_slack_ticks = max(self._transfer_slack_ticks, self._raft.pace.slack_ticks)
        slack_ticks = min(self._transfer_slack_ticks, LATENCY_FACTOR * self._transfer_commit_ticks)
        if self._transfer_elapsed >= self._options.election_ticks + slack_ticks:
            self._transfer_to(NOBODY)

    # Heartbeats and reads

    def _send_heartbeats(self) -> None:
        for member, progress in self.progress.items():
            if member != self._raft.id:
                commit = min(progress.match_index, self._log.committed)
                self._raft.send(Heartbeat(self._raft.id, member, self._raft.term, commit, self._reads.position))

    def _quorum_is_active(self) -> bool:
        """Return whether a quorum has responded since the last check, and reset the followers' activity flags.

        A follower whose snapshot failed does not count, so a leader that cannot bring its quorum up to date steps down.
        """
        active = {}
        for member, progress in self.progress.items():
            progress.is_silent = not progress.recently_active and member != self._raft.id
            active[member] = not (progress.is_silent or progress.has_lost_snapshot)
            progress.recently_active = False
        return self._raft.configuration.is_quorum(filter(active.get, active))

    def _begin_reads(self) -> bool:
        """Start a heartbeat round to confirm the queued reads, and return whether one started.

        No round starts before this term's first commit, because the commit index may be stale until then.
        """
        index = max(self._log.committed, self._read_floor)
        if has_begun := self._committed_in_term and self._reads.begin_round(index):
            self._send_heartbeats()
            self._confirm_reads()
        return has_begun

    def _confirm_reads(self) -> None:
        """Answer the pending reads once a quorum has acknowledged their heartbeats, and start on the next batch."""
        if not self._reads.in_flight:
            return
        if self._reads.index > self._log.committed:
            return
        configuration = self._raft.configuration
        index, reads = self._reads.confirmed(configuration.voters, configuration.outgoing, self._raft.id)
        for read in reads:
            if read.origin == self._raft.id:
                self._raft.confirmed_reads.append((read.context, index))
            else:
                self._send_read_response(read.origin, read.context, index)
        if reads:
            self._begin_reads()

    def _send_read_response(self, member: int, request: int, index: int) -> None:
        """Send a follower its read index. First send it the commit index, if that was held back to save messages."""
        if member in self._notices_delayed and member in self.progress and self.progress[member].lacks_commit(index):
            self._send_append(member, even_if_empty=True)
        self._raft.send(ReadResponse(self._raft.id, member, self._raft.term, request, index, False))

    # Proposals and leadership transfer

    def _check_proposable(self) -> None:
        if self.transferee:
            raise Refused(Reason.TRANSFERRING, f"to {self.transferee}")

    def _transfer_to(self, target: int) -> None:
        self._raft.has_election_news |= target != self.transferee
        self.transferee = target

    def _finish_transfer(self, member: int) -> bool:
        """Send TimeoutNow if `member` is the transferee and has the whole log. Return whether it was sent."""
        if member != self.transferee or self.progress[member].match_index != self._log.last_index:
            return False
        self._raft.send(TimeoutNow(self._raft.id, member, self._raft.term))
        return True
