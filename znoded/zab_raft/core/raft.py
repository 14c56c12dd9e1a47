"""Raft's terms, elections and follower logic. The leader's logic is in `leadership.py`.

Every message enters through `Raft.step`, which checks its term first (Raft paper 5.1).
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import Any

from znoded.zab_raft.core.conf_change import ConfChange, after_change
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.errors import InvariantBroken, Reason, Refused
from znoded.zab_raft.core.leadership import Leadership
from znoded.zab_raft.core.log import RaftLog
from znoded.zab_raft.core.messages import (
    CAN_WAIT,
    NO_FLOOR,
    NOBODY,
    AppendRequest,
    AppendResponse,
    Entry,
    HardState,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
    LogEnd,
    Message,
    Partner,
    ReadRequest,
    ReadResponse,
    Snapshot,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
    changes_among,
)
from znoded.zab_raft.core.options import Options
from znoded.zab_raft.core.pace import Pace
from znoded.zab_raft.core.quorum import Tally, VoteResult
from znoded.zab_raft.core.read_queue import ForwardedReads, Read
from znoded.zab_raft.core.stored import StoredLog

REQUEST_IDS = 1 << 62


class Role(Enum):
    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class Raft:
    """One member's Raft state and message handlers. See `Node` for the arguments.

    Outgoing messages go to two outboxes. `messages` may be sent at once, and `messages_after_sync` only when the
    current term, vote and log are durable.
    """

    def __init__(
        self,
        member: int,
        stored: StoredLog,
        hard_state: HardState,
        *,
        options: Options,
        random_below: Callable[[int], int],
        floor: LogEnd,
        partner: Partner | None,
    ) -> None:
        self.id = member
        self.floor = floor
        self._partner = partner
        self.options = options
        self.log = RaftLog(stored, hard_state.commit)
        self.configuration = stored.snapshot.configuration
        self.term = hard_state.term
        self.vote = hard_state.vote
        self._durable_vote = hard_state.term, hard_state.vote
        self.leader = NOBODY
        self.leadership: Leadership | None = None
        self.tally: Tally | None = None
        #: Set when the role, the term, the leader or the target of a transfer may have changed. The driver clears it.
        self.has_election_news = True
        self.messages: list[Message] = []
        self.messages_after_sync: list[Message] = []
        self.confirmed_reads: list[tuple[int, int]] = []
        self.failed_reads: list[int] = []
        self.pace = Pace(options.election_ticks)
        #: The highest index at which a leader has confirmed a read of this member.
        self.confirmed_index = 0
        #: While the driver sets this, the member neither votes nor campaigns.
        self.abstains = False
        self.known_commit = NO_FLOOR
        #: The members whose committed entries conflict with ours, each with the index. Their messages are ignored.
        self.conflicts: dict[int, int] = {}
        self._random_below = random_below
        self._forwarded = ForwardedReads(random_below(REQUEST_IDS), options.reads)
        self._acknowledged_index = 0  # the highest index acknowledged to the current leader
        self._election_elapsed = 0
        self._request_elapsed = 0
        self._storing_vote_ticks = 0
        self._randomize_timeout()
        self.configuration.check()
        self.log.check_changes()
        if self.log.last_term > self.term:
            raise InvariantBroken(f"the log ends in term {self.log.last_term}, the member is in term {self.term}")
        self._handlers: dict[type[Any], Callable[[Any], None]] = {
            AppendRequest: self._on_append,
            AppendResponse: self._on_append_response,
            Heartbeat: self._on_heartbeat,
            HeartbeatResponse: self._on_heartbeat_response,
            VoteRequest: self._on_vote_request,
            VoteResponse: self._on_vote_response,
            InstallSnapshot: self._on_snapshot,
            TimeoutNow: self._on_timeout_now,
            ReadRequest: self._on_read_request,
            ReadResponse: self._on_read_response,
        }

    @property
    def role(self) -> Role:
        if self.leadership:
            return Role.LEADER
        if self.tally:
            return Role.PRE_CANDIDATE if self.tally.pre_vote else Role.CANDIDATE
        return Role.FOLLOWER

    @property
    def is_below_floor(self) -> bool:
        """Whether this member discarded a damaged log, and its new durable log has not reached that one's end yet."""
        stored = self.log.stored
        return (stored.term(stored.last_index) or 0, stored.last_index) < self.floor

    @property
    def lacks_known_commit(self) -> bool:
        """Whether the log ends before an entry that a peer has reported as committed."""
        return (self.log.last_term, self.log.last_index) < self.known_commit

    # Inputs

    def step(self, message: Message) -> None:
        """Check the term of an incoming message, and dispatch it to its handler."""
        if message.to != self.id or self.configuration.has_left(message.sender) or message.sender in self.conflicts:
            return
        if message.term > self.term:
            if not self._enter_term_of(message):
                return
        elif message.term < self.term:
            self._reply_to_stale(message)
            return
        self._handlers[type(message)](message)

    def tick(self) -> None:
        """Advance the timers by one tick, and campaign if the election timeout has expired."""
        self._storing_vote_ticks += self._is_storing_vote
        if self.leader != NOBODY:
            self.pace.tick(self.log.committed, self.log.last_index)
        if self.leadership:
            self.leadership.tick()
            return
        self._election_elapsed += 1
        if self._election_elapsed >= self._election_timeout:
            self.campaign()
            if not self.tally:
                self.become_follower(self.term, NOBODY)  # a member that may not campaign must still forget the leader
                self._tell_partner_of_commit()
        self._repeat_read_request()

    def campaign(self) -> None:
        """Start a pre-vote, which leads to an election if it succeeds. Do nothing if this member is not eligible."""
        if self._may_campaign():
            self._begin_pre_vote()

    def forget_leader(self) -> None:
        """Forget a leader that is known to be gone, so that this follower stops ignoring vote requests."""
        if not self.leadership and not self.tally:
            self.become_follower(self.term, NOBODY)

    def note_commit(self, entry: LogEnd) -> None:
        """Record that a peer committed `entry`, to reject candidates that lack it and leaders from before its term."""
        self.known_commit = entry
        if entry.term > self.term:
            self.become_follower(entry.term, NOBODY)

    def read_index(self, context: int, can_wait: bool) -> None:
        """Request a read index: locally on the leader, and from the leader on a follower. Raises Refused."""
        if self.leadership:
            self.leadership.read_index(Read(self.id, context), can_wait)
        elif self.leader == NOBODY:
            raise Refused(Reason.NO_LEADER)
        elif self._forwarded.full:
            raise Refused(Reason.READS_FULL)
        else:
            self._forwarded.add(context, can_wait)
            self._request_reads()

    def stored(self, term: int, vote: int, last_index: int, last_term: int) -> None:
        """Handle a completed disk write, which stored this term and vote and the log up to this entry.

        If the term has changed since the write began, no entry is marked as durable. Even with the same index and term,
        the entry may have been replaced and received again meanwhile, by writes that are still in flight.
        """
        was_storing, self._durable_vote = self._is_storing_vote, (term, vote)
        if term != self.term:
            return
        self.log.stable_to(last_index, last_term)
        if was_storing and not self._is_storing_vote:
            self._vote_stored()
        if self.leadership:
            self.leadership.stored()
        elif self.tally and not self.tally.pre_vote:
            self._count_vote(self.id, granted=True)

    def apply_change(self, entry: Entry) -> None:
        """Put the configuration change in a committed entry into effect."""
        try:
            self._reconfigure(after_change(self.configuration, ConfChange.decode(entry.data)))
        except (Refused, ValueError) as error:
            raise InvariantBroken(f"the change at {entry.index} cannot be made here: {error}") from error

    def applied(self) -> None:
        """Handle an advance of the applied index: a leader may now be able to leave a joint configuration."""
        if self.leadership:
            self.leadership.leave_joint()

    # Used by `Leadership`

    def send(self, message: Message) -> None:
        self.messages.append(message)

    def refuse_read(self, request: ReadRequest) -> None:
        self.send(ReadResponse(self.id, request.sender, self.term, request.request, 0, refused=True))

    def become_follower(self, term: int, leader: int) -> None:
        """Become a follower of `leader`, which may be NOBODY, and fail all unconfirmed reads."""
        if term < self.term:
            raise InvariantBroken(f"from term {self.term} back to {term}")
        if term > self.term:
            self.term = term
            self.vote = NOBODY
        self._fail_reads()
        self.pace.interrupt()
        self.leadership = None
        self.tally = None
        self.has_election_news = True
        self.leader = leader
        self._acknowledged_index = 0
        self._election_elapsed = 0
        self._randomize_timeout()

    # Messages from other terms

    def _enter_term_of(self, message: Message) -> bool:
        """Adopt a message's higher term, except for a pre-vote. Return False if the message must be ignored."""
        if type(message) is VoteRequest:
            if not message.transfer and self._has_live_leader:
                return False
            if message.pre_vote:
                return True
        elif type(message) is VoteResponse and message.pre_vote and message.granted:
            return True
        from_leader = isinstance(message, AppendRequest | Heartbeat | InstallSnapshot)
        self.become_follower(message.term, message.sender if from_leader else NOBODY)
        return True

    def _reply_to_stale(self, message: Message) -> None:
        """Respond with the current term to a leader or pre-candidate of an older term.

        The sender might never learn the term otherwise: pre-votes change no term, and members with a live leader ignore
        vote requests.
        """
        if isinstance(message, AppendRequest | Heartbeat | InstallSnapshot):
            self.messages_after_sync.append(AppendResponse(self.id, message.sender, self.term, 0))
        elif type(message) is VoteRequest and message.pre_vote:
            self._reply_to_vote(message, granted=False)

    @property
    def _has_live_leader(self) -> bool:
        return self.leader != NOBODY and (
            self.leadership is not None or self._election_elapsed < self.options.election_ticks
        )

    # Elections

    def _may_campaign(self) -> bool:
        """Return whether this member may start an election.

        It may not while a committed configuration change is unapplied, because it would count the wrong voters. Nor may
        it until its term is durable: it would keep raising the term without sending vote requests, and would ignore the
        leaders elected meanwhile.
        """
        if self.leadership or self.id not in self.configuration.all_voters or self.log.unstable.snapshot:
            return False
        if self.is_below_floor or self.abstains or self.lacks_known_commit:
            return False
        if self._is_storing_vote:
            return False
        return not any(self.log.changes(self.log.applied + 1, self.log.committed + 1))

    @property
    def _is_storing_vote(self) -> bool:
        """Whether the current term or vote is not durable yet."""
        return self._durable_vote != (self.term, self.vote)

    @property
    def _awaits_result(self) -> bool:
        """Whether this member has voted, and is still storing its vote or giving others time to store theirs."""
        return self.vote != NOBODY and (self._is_storing_vote or self._election_elapsed < 0)

    def _vote_stored(self) -> None:
        """Restart the election timer once the vote is durable, since only now is the vote or vote request sent."""
        whole_ticks, self._storing_vote_ticks = max(0, self._storing_vote_ticks - 1), 0
        if self.leader == NOBODY and self.vote != NOBODY:
            self._election_elapsed = -self.pace.vote_stored(whole_ticks)

    def _begin_pre_vote(self) -> None:
        election = self.tally.election if self.tally and self.tally.pre_vote else self.tally
        self.become_follower(self.term, NOBODY)
        self.tally = Tally(pre_vote=True, election=election)
        self._request_votes(self.messages, self.term + 1, transfer=False)
        self._count_vote(self.id, granted=True)

    def _begin_election(self, transfer: bool) -> None:
        """Become a candidate in the next term. The own vote counts, and vote requests are sent, once it is durable.

        If the requests were sent earlier, a crash could lose the vote or the advertised entries while the responses are
        still in flight.
        """
        self.become_follower(self.term + 1, NOBODY)
        self.vote = self.id
        self.tally = Tally(pre_vote=False)
        self._request_votes(self.messages_after_sync, self.term, transfer)

    def _request_votes(self, outbox: list[Message], term: int, transfer: bool) -> None:
        log = self.log
        pre_vote = term > self.term
        last, committed = (log.last_index, log.last_term), (log.committed, self._committed_term)
        outbox += [
            VoteRequest(self.id, voter, term, pre_vote, transfer, *last, *committed)
            for voter in sorted(self.configuration.all_voters - {self.id})
        ]

    def _tell_partner_of_commit(self) -> None:
        """While under repair, tell the other of two voters what was committed, in a pre-vote that is never counted.

        That voter may have stored its promotion without knowing that it is committed. Then it would never campaign.
        """
        if self._partner and self.is_below_floor:
            member, committed = self._partner
            last = self.log.last_index, self.log.last_term
            self.send(VoteRequest(self.id, member, self.term + 1, True, False, *last, committed.index, committed.term))

    def _on_vote_request(self, request: VoteRequest) -> None:
        # Learners respond too: a learner may not know yet that it was promoted, and the quorum may need its vote.
        self._learn_commit(request.commit_index, request.commit_term)
        if request.pre_vote and self._awaits_result:
            return  # a new term would depose the winner of the election in progress
        free = self.vote == request.sender or (self.vote == NOBODY and self.leader == NOBODY)
        ahead = request.pre_vote and request.term > self.term
        granted = (free or ahead) and self.log.is_up_to_date(request.last_index, request.last_term)
        floor = max(self._floor_for(request.sender), self.known_commit)
        if self.abstains or (request.last_term, request.last_index) < floor:
            granted = False
        if granted and not request.pre_vote:
            self.vote = request.sender
            self._election_elapsed = 0
        self._reply_to_vote(request, granted)

    def _floor_for(self, candidate: int) -> LogEnd:
        """Return how far a candidate's log must reach to get this member's vote, after it discarded a damaged log.

        That is normally the end of the discarded log. In a cluster of two, every commit needed the other voter, so that
        voter only has to reach an entry that was committed while the two were the only voters.
        """
        if self._partner and self._partner.member == candidate:
            return min(self.floor, self._partner.committed)
        return self.floor

    def _reply_to_vote(self, request: VoteRequest, granted: bool) -> None:
        """Queue a vote response. Only a granted pre-vote, which promises nothing, is sent without waiting for the disk.

        If it waited for a slow write, it might arrive only after this member had begun its own campaign.
        """
        outbox = self.messages if request.pre_vote and granted else self.messages_after_sync
        outbox.append(
            VoteResponse(
                self.id,
                request.sender,
                request.term if granted else self.term,
                request.pre_vote,
                granted,
                self.log.committed,
                self._committed_term,
            )
        )

    def _on_vote_response(self, response: VoteResponse) -> None:
        self._learn_commit(response.commit_index, response.commit_term)
        if self.tally is None:
            return
        if response.granted and response.term != self.term + response.pre_vote:
            return
        if response.pre_vote == self.tally.pre_vote:
            self._count_vote(response.sender, response.granted)
        elif election := self.tally.election:
            election.record(response.sender, response.granted)
            if election.result(self.configuration) is VoteResult.WON:
                self._become_leader()

    def _count_vote(self, voter: int, granted: bool) -> None:
        if self.tally is None:
            return
        self.tally.record(voter, granted)
        result = self.tally.result(self.configuration)
        if result is VoteResult.LOST:
            self.become_follower(self.term, NOBODY)
        elif result is VoteResult.WON and self.tally.pre_vote:
            self._begin_election(transfer=False)
        elif result is VoteResult.WON:
            self._become_leader()

    def _become_leader(self) -> None:
        self.become_follower(self.term, self.id)
        self.leadership = Leadership(self)
        self.leadership.begin()

    def _learn_commit(self, index: int, term: int) -> None:
        """Advance the commit index to another member's last committed entry, if this log has that entry.

        Otherwise a joint configuration could fail to elect anyone, because its old and new voters know of different
        commits. If a configuration change becomes committed, any campaign of this member is abandoned.
        """
        if self.leadership or index <= self.log.committed or not self.log.matches(index, term):
            return
        first_new = self.log.committed + 1
        self.log.commit_to(index)
        if self.tally and any(self.log.changes(first_new, index + 1)):
            self.become_follower(self.term, NOBODY)

    @property
    def _committed_term(self) -> int:
        return self.log.term(self.log.committed) or 0

    def _on_timeout_now(self, message: TimeoutNow) -> None:
        if message.sender == self.leader and self._may_campaign():
            self._begin_election(transfer=True)

    # Messages from the leader

    def _follow(self, leader: int) -> None:
        """Accept the sender of a message as this term's leader, and reset the election timer."""
        if self.leadership or self.leader not in (NOBODY, leader):
            raise InvariantBroken(f"{self.leader} and {leader} both lead term {self.term}")
        if self.leader == NOBODY:
            self.become_follower(self.term, leader)
        self._election_elapsed = 0

    def _on_append(self, request: AppendRequest) -> None:
        self._follow(request.sender)
        if not self.configuration.voters or self._was_discarded(request.previous_index):
            self._reply_to_append(request, request.previous_index, rejected=True, blank=True)
            return
        committed = self.log.committed
        if request.previous_index <= committed:
            known = request.entries[: committed - request.previous_index]
            index, term = (
                (known[-1].index, known[-1].term) if known else (request.previous_index, request.previous_term)
            )
            if self._contradicts_commit(index, term, request.commit):
                return  # usually from a leader that does not know yet that it is deposed
            if request.previous_index < committed:
                self._reply_to_append(request, committed if self._committed_term == request.term else index)
                return
        last_index = self.log.try_append(request.previous_index, request.previous_term, request.entries, request.commit)
        if last_index is None:
            self._reject(request)
            return
        if not request.entries and last_index <= self._acknowledged_index and self.log.committed > committed:
            return  # a commit notice needs no response; if the earlier one was lost, the leader's retry gets one
        if changes_among(request.entries):
            self.log.check_changes()
        self._acknowledged_index = max(self._acknowledged_index, last_index)
        self._reply_to_append(request, last_index)

    def _contradicts_commit(self, index: int, term: int, leader_commit: int) -> bool:
        """Return whether the leader's entry (`index`, `term`) is incompatible with this member's committed entries.

        If both entries are committed, some data directory was rolled back, and the leader is added to `conflicts`.
        """
        if index > self.log.committed:
            contradicts = term < self._committed_term
        else:
            own_term = self.log.term(index)
            contradicts = term > self._committed_term if own_term is None else term != own_term
        if contradicts and index <= leader_commit:
            self.conflicts[self.leader] = min(index, self.log.committed)
        return contradicts

    def _was_discarded(self, index: int) -> bool:
        """Return whether this member lost the entry `index` when it discarded a damaged log, and still lacks it.

        The leader may have recorded that entry as replicated here, and would then never resend it. So this member must
        ask for a snapshot, and must not commit up to `index`.
        """
        return self.log.last_index < index <= self.floor.index and self.is_below_floor

    def _reject(self, request: AppendRequest) -> None:
        hint_index, hint_term = self.log.last_possible_match(
            min(request.previous_index, self.log.last_index), request.previous_term
        )
        self._reply_to_append(
            request, request.previous_index, rejected=True, hint_index=hint_index, hint_term=hint_term
        )

    def _reply_to_append(self, request: AppendRequest | InstallSnapshot, index: int, **rejection: Any) -> None:
        self.messages_after_sync.append(AppendResponse(self.id, request.sender, self.term, index, **rejection))

    def _on_heartbeat(self, heartbeat: Heartbeat) -> None:
        self._follow(heartbeat.sender)
        if not self._was_discarded(heartbeat.commit):
            self.log.commit_to(heartbeat.commit)
        self.send(HeartbeatResponse(self.id, heartbeat.sender, self.term, heartbeat.position))

    def _on_snapshot(self, message: InstallSnapshot) -> None:
        self._follow(message.sender)
        snapshot = message.snapshot
        if self._contradicts_commit(snapshot.index, snapshot.term, leader_commit=snapshot.index):
            return
        if snapshot.index > self.log.committed and self.id in snapshot.configuration.members:
            self._restore(snapshot)
        self._reply_to_append(message, self.log.committed)

    def _restore(self, snapshot: Snapshot) -> None:
        if self.configuration.members and self.log.matches(snapshot.index, snapshot.term):
            self.log.commit_to(snapshot.index)  # the log already covers the snapshot; keep the later entries
            return
        self.log.restore(snapshot)
        self._reconfigure(snapshot.configuration)

    def _reconfigure(self, configuration: Configuration) -> None:
        configuration.check()
        self.configuration = configuration
        if self.leadership:
            self.leadership.reconfigured()

    # Messages for the leader

    def _on_append_response(self, response: AppendResponse) -> None:
        if self.leadership:
            self.leadership.on_append_response(response)

    def _on_heartbeat_response(self, response: HeartbeatResponse) -> None:
        if self.leadership:
            self.leadership.on_heartbeat_response(response)

    def _on_read_request(self, request: ReadRequest) -> None:
        if self.leadership:
            self.leadership.on_read_request(request)
        else:
            self.refuse_read(request)

    # Reads forwarded to the leader

    def _request_reads(self) -> None:
        if self._forwarded.begin_request():
            self._request_elapsed = -2 * self.options.heartbeat_ticks if self._forwarded.request & CAN_WAIT else 0
            self._send_read_request()

    def _send_read_request(self) -> None:
        self.send(ReadRequest(self.id, self.leader, self.term, self._forwarded.request))

    def _repeat_read_request(self) -> None:
        """Resend an unanswered read request every heartbeat interval. A response to any copy is equally valid."""
        self._request_elapsed += 1
        if self._forwarded.in_flight and self._request_elapsed >= self.options.heartbeat_ticks:
            self._request_elapsed = 0
            self._send_read_request()

    def _on_read_response(self, response: ReadResponse) -> None:
        if response.sender != self.leader:
            return
        contexts = self._forwarded.answered(response.request)
        if response.refused:
            self.failed_reads += contexts
        else:
            self.confirmed_index = max(self.confirmed_index, response.index)
            self.confirmed_reads += [(context, response.index) for context in contexts]
        self._request_reads()

    def _fail_reads(self) -> None:
        self.failed_reads += self._forwarded.take_all()
        if self.leadership:
            waiting = self.leadership.reads_waiting()
            self.failed_reads += [read.context for read in waiting if read.origin == self.id]

    def _randomize_timeout(self) -> None:
        self._election_timeout = self.options.election_ticks + self._random_below(self.options.election_ticks)
