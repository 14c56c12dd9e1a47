"""Members compare digests (hashes) of their state at equal log indexes. One that differs is repaired from the leader.

Every few seconds the leader starts a round by naming the last index of its log. That request travels ahead of all later
entries, so no member has applied past it. Each member computes its digest when it reaches the index and sends it to all
others. A round that is lost is made up for by the next one.

The digest of a majority of the voters is the right one. Without a majority, a member that differs from the leader stops
serving but keeps voting. It discards its state only once the leader declares the right digest in a `Verdict`.
These rules make all members end up with the same state:

- A verdict against a member counts only in the term of the leader that gave it, so two members never repair each other.
- A leader stands by its verdict, even if late digests make a majority against it: others may have acted on it.
- The leader has only one voter at a time discard its state.
- The leader verifies its checkpoint before it declares its own digest right, since damage gives a wrong digest.
- A sole voter is its own majority, so it verifies its checkpoint whenever a proxy or an observer disagrees with it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import cast

from twisted.logger import Logger
from twisted.python.failure import Failure

from znoded.common.feature_level import Level
from znoded.zab_raft.core.messages import NOBODY, Entry
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.errors import StateDiverged
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.wire import Digest, DigestRequest, FrameKind, Verdict
from znoded.zab_raft.replica.checkpoints.checkpoints import Checkpoints
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.machine import Application
from znoded.zab_raft.replica.members.tracker import MembershipTracker
from znoded.zab_raft.replica.recovery.repair import REPAIRED_AT_NEXT_START

_log = Logger()

#: The interval between comparison rounds, in election timeouts.
INTERVAL_ELECTIONS = 5
#: Election timeouts to wait for a majority after a mismatch. The verdict is sent one election timeout later, when the
#: alarm is committed, because the repair may cost the cluster its quorum.
MAJORITY_TIMEOUT_ELECTIONS = 2
#: The number of rounds whose digests are kept, so that a lagging member can still compare.
ROUNDS_KEPT = 4


@dataclass
class _Round:
    """The comparison of the members' digests at one log index."""

    #: Raft id -> digest.
    values: dict[int, int] = field(default_factory=dict)
    verdict: Verdict | None = None
    mismatch_ticks: int = 0
    #: At the leader, without a majority: whether it has begun to verify its checkpoint, and found it sound.
    is_verifying: bool = False
    is_verified: bool = False
    #: The members that an alarm was raised for.
    reported: set[int] = field(default_factory=set)

    @property
    def has_mismatch(self) -> bool:
        return len(set(self.values.values())) > 1

    def majority(self, node: Node) -> int | None:
        voters = node.configuration.voters
        votes = Counter(self.values[voter] for voter in voters if voter in self.values)
        return next((value for value, count in votes.items() if 2 * count > len(voters)), None)

    def right_value(self, node: Node) -> int | None:
        """Return the hash of the correct state: as ruled by the current leader, else the majority's, else None."""
        return self.verdict.value if self.verdict and self.verdict.term == node.term else self.majority(node)


@dataclass
class DigestStatus:
    """The results of comparing this member's state digests with those of the other members."""

    #: This member's latest digest and its log index; both 0 before the first round.
    value: int = 0
    index: int = 0
    #: How many digests of other members differed from this member's.
    mismatches: int = 0
    #: Why this member must not serve; empty if it may.
    doubt: str = ""
    #: The digest that this member's was compared with.
    expected: Digest = Digest(0, 0)


class Digests:
    """Periodically compares state digests with the other members, and keeps `status` up to date."""

    def __init__(
        self,
        status: DigestStatus,
        application: Application,
        driver: Driver,
        peers: Peers,
        members: MembershipTracker,
        checkpoints: Checkpoints,
    ) -> None:
        self._status = status
        self._machine = application.machine
        self._listener = application.digests
        self._on_diverged = application.on_diverged
        self._driver = driver
        self._peers = peers
        self._members = members
        self._checkpoints = checkpoints
        self._ticks = 0
        self._due_index = 0
        self._is_computing = False
        self._rounds: dict[int, _Round] = {}
        self._logged: set[int] = set()
        self._settled: Digest | None = None
        self._evidence: str | None = None  # where the diverged state was saved; empty while it is being copied
        # At the leader: the term and index of its last request, and the voter that it has sent to repair.
        self._last_request = (0, 0)
        self._in_repair = NOBODY
        self._differences_verified = 0

    def tick(self, node: Node, leads: bool) -> None:
        """Follow up on state hashes that differ between members. At the leader, also start periodic comparisons.

        Raises StateDiverged if this member's state is the wrong one.
        """
        latest = self._rounds.get(self._status.index)
        if latest is not None and (self._status.doubt or latest.has_mismatch):
            latest.mismatch_ticks += latest.has_mismatch
            if leads and self._last_request == (node.term, self._status.index):
                self._decide(node, latest)
            elif leads and self._last_request[0] != node.term:
                self._start_round(node)
            self._evaluate(node, self._status.index)
        if leads:
            self._ticks += 1
            if self._ticks >= INTERVAL_ELECTIONS * node.raft.options.election_ticks:
                self._start_round(node)

    # ---- computing

    def _start_round(self, node: Node) -> None:
        self._ticks = 0
        if self._machine.level < Level.ONE_ENGINE or not (
            _others(node) or self._listener.has_proxies or self._status.doubt
        ):
            return
        if self._last_request[0] != node.term:
            self._in_repair = NOBODY
        differences = self._status.mismatches + self._listener.diverged_proxies
        if len(node.configuration.voters) == 1 and self._differences_verified != differences:
            self._differences_verified = differences
            # This runs in the same thread as this round's digest, and so finishes first.
            self._checkpoints.checkpointer.verify().addErrback(self._failed)
        self._last_request = (node.term, node.last_index)
        request = DigestRequest(node.last_index)
        for raft_id in _others(node):
            self._peers.send(raft_id, FrameKind.DIGEST_REQUEST, request)
        self.received(node, node.id, request)

    def received(self, node: Node, raft_id: int, record: Digest | DigestRequest | Verdict) -> None:
        """Take a peer's state hash, or the leader's request for one or ruling on one. Raises StateDiverged."""
        if isinstance(record, Digest):
            self._add(node, raft_id, record)
        elif isinstance(record, DigestRequest):
            self._due_index = record.at
            self.applied(node)
        elif record.term == node.term:
            self._round(record.at).verdict = record
            self._evaluate(node, record.at)

    def split(self, entries: Sequence[Entry]) -> Iterable[Sequence[Entry]]:
        """Split entries after the index at which the state must be hashed, if any. Call `applied` after each part."""
        count = self._due_index - entries[0].index + 1
        return (entries[:count], entries[count:]) if 0 < count < len(entries) else (entries,)

    def applied(self, node: Node) -> None:
        """Start hashing the state machine if it has just reached the log index at which the leader asked for that."""
        index = self._due_index
        if index and index == node.applied_index and not self._is_computing:
            self._due_index = 0
            if computing := self._checkpoints.digest(self._machine):
                self._is_computing = True
                self._listener.digest_begun(index)
                computing.addCallback(self._digest_computed, node, index).addErrback(self._failed)

    def _failed(self, failure: Failure) -> None:
        self._driver.fail(cast(BaseException, failure.value))

    def _digest_computed(self, value: int | None, node: Node, index: int) -> None:
        self._is_computing = False
        if value is not None:
            self._status.index, self._status.value = digest = Digest(index, value)
            self._settled = None
            for raft_id in _others(node):
                self._peers.send(raft_id, FrameKind.DIGEST, digest)
            self._add(node, node.id, digest)

    # ---- comparing

    def _round(self, index: int) -> _Round:
        found = self._rounds.setdefault(index, _Round())
        if len(self._rounds) > ROUNDS_KEPT:
            del self._rounds[min(self._rounds.keys() - {self._status.index})]
        return found

    def _add(self, node: Node, raft_id: int, digest: Digest) -> None:
        values = self._round(digest.at).values
        is_new = values.get(raft_id) != digest.value
        values[raft_id] = digest.value
        if is_new and node.id in values:
            for other in sorted(values.keys() - {node.id}) if raft_id == node.id else (raft_id,):
                self._compare(digest.at, values[node.id], other, values[other])
        self._evaluate(node, digest.at)

    def _compare(self, index: int, own: int, raft_id: int, value: int) -> None:
        if value == own:
            self._logged.discard(raft_id)
            if raft_id == self._in_repair:
                self._in_repair = NOBODY
            return
        self._status.mismatches += 1
        if raft_id not in self._logged:
            self._logged.add(raft_id)
            _log.error(
                "state digest mismatch at log index {index}: this member has {own:016x}, member {member} has "
                "{value:016x}; a member that differs from the majority, or without one from the leader, stops serving",
                index=index,
                own=own,
                member=self._members.number(raft_id),
                value=value,
            )

    def _evaluate(self, node: Node, index: int) -> None:
        """Compare the members' state hashes at `index`. Report those that are wrong; stop serving if this one is."""
        known = self._rounds.get(index)
        if known is None or node.id not in known.values:
            return
        right = known.right_value(node)
        presumed = known.values.get(node.leader) if right is None else right
        if presumed is None:
            return
        if right is not None or known.mismatch_ticks >= MAJORITY_TIMEOUT_ELECTIONS * node.raft.options.election_ticks:
            self._report(node, index, known, presumed)
        if index != self._status.index or (right is None and node.leader == node.id):
            return
        self._status.expected = Digest(index, presumed)
        whose = "a majority of the voters has" if presumed == known.majority(node) else "the leader has"
        finding = f"its digest at log index {index} is {self._status.value:016x}, and {whose} {presumed:016x}"
        doubt = f"the state of this member differs from the cluster's: {finding}"
        self._status.doubt = "" if self._status.value == presumed else doubt
        if right is None:
            return
        if self._settled != self._status.expected:
            self._settled = self._status.expected
            self._listener.digest_settled(index, right)
        if self._status.doubt and not (known.verdict and known.verdict.value == self._status.value):
            self._give_up(finding)

    def _report(self, node: Node, index: int, known: _Round, right: int) -> None:
        for raft_id, value in sorted(known.values.items()):
            if value != right and raft_id in node.configuration.members - known.reported:
                known.reported.add(raft_id)
                self._on_diverged(self._members.number(raft_id), index)

    def _give_up(self, finding: str) -> None:
        """Give up this member's state, which differs from the cluster's as `finding` describes.

        The first call starts saving a copy for diagnosis. A call after the copy is saved raises StateDiverged. That
        call never comes if a new leader has meanwhile found this member's state to be right.
        """
        if self._evidence:
            raise StateDiverged(
                f"the state of this member has diverged: {finding}; {self._evidence}; {REPAIRED_AT_NEXT_START}"
            )
        if self._evidence is None:
            self._evidence = ""
            self._checkpoints.keep_evidence().addCallbacks(self._evidence_kept, self._failed)

    def _evidence_kept(self, where: str) -> None:
        self._evidence = where

    # ---- the leader's verdict

    def _decide(self, node: Node, latest: _Round) -> None:
        """At the leader, rule which state hash is right after a mismatch: the majority's, or else the leader's own.

        No new comparison starts before that. The ruling is repeated every election timeout, in case it is lost.
        """
        if not latest.has_mismatch:
            return
        election_ticks = node.raft.options.election_ticks
        overdue_ticks = latest.mismatch_ticks - (MAJORITY_TIMEOUT_ELECTIONS + 1) * election_ticks
        right = latest.right_value(node)
        if right is None and not latest.is_verifying:
            latest.is_verifying = True
            self._checkpoints.checkpointer.verify().addCallback(self._checkpoint_verified, node, latest).addErrback(
                self._failed
            )
        if overdue_ticks < 0 or (right is None and not latest.is_verified):
            self._ticks = min(self._ticks, (INTERVAL_ELECTIONS - 1) * election_ticks)
        elif overdue_ticks % election_ticks == 0:
            latest.verdict = Verdict(node.term, self._status.index, self._status.value if right is None else right)
            self._announce(node, latest, latest.verdict)

    def _checkpoint_verified(self, is_sound: bool, node: Node, latest: _Round) -> None:
        """Record whether the leader's checkpoint is intact; if not, restart the comparison of state hashes.

        If no hash has a majority, the leader's hash is taken as correct, but only after this check has passed.
        """
        latest.is_verifying = latest.is_verified = is_sound
        if not is_sound and node.leader == node.id:
            latest.mismatch_ticks = 0
            self._start_round(node)

    def _announce(self, node: Node, latest: _Round, verdict: Verdict) -> None:
        voters = node.configuration.all_voters
        for raft_id in _others(node):
            if raft_id not in voters or latest.values.get(raft_id) == verdict.value:
                self._peers.send(raft_id, FrameKind.DIGEST_VERDICT, verdict)
            elif raft_id in latest.values and (self._in_repair == raft_id or self._in_repair not in voters):
                is_sent = self._peers.send(raft_id, FrameKind.DIGEST_VERDICT, verdict)
                self._in_repair = raft_id if is_sent else self._in_repair


def _others(node: Node) -> list[int]:
    return sorted(node.configuration.members - {node.id})
