"""Turns a change of the member list (the *membership*) into Raft configuration changes, and reports status. Pure.

A new voter joins as a learner, since a voter without data only weakens the cluster. The leader promotes it when it has
caught up. The membership lists it as a voter from the start.

A voter leaves in two log entries. The first demotes the leaving voters to learners, in a joint change if there are
several. The second carries the client's reconfig and changes the membership. The remaining voters commit it, and
thereby learn durably that the demotion is committed. So once the client has its response, or the membership shows the
change, they no longer need the removed voters, even after a crash. If the request is lost in between, the membership
still lists the demoted members as voters, and they are promoted again.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass

from znoded.zab_raft.core.conf_change import ChangeKind, ConfChange, Step, StepKind
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.progress import Mode, Progress
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import Role
from znoded.zab_raft.peers.bootstrap import NO_INCARNATIONS

#: The largest lag at which a member counts as caught up: it receives the rest before a commit has to wait for it.
CAUGHT_UP_ENTRIES = 1_000


def change(membership: Membership, configuration: Configuration, context: bytes) -> ConfChange:
    """Return the Raft change from a non-joint `configuration` to `membership`. New voters are added as learners."""
    removed = configuration.members - membership.members.keys()
    demoted = configuration.voters - removed - membership.voters
    added = membership.members.keys() - configuration.members
    steps = (
        *(Step(StepKind.REMOVE, raft_id) for raft_id in sorted(removed)),
        *(Step(StepKind.ADD_LEARNER, raft_id) for raft_id in sorted(demoted | added)),
    )
    voters_changed = len(configuration.voters & (removed | demoted))
    if voters_changed > 1:
        return ConfChange(ChangeKind.ENTER_JOINT, steps, auto_leave=True, context=context)
    return ConfChange(ChangeKind.SIMPLE, steps, context=context)


def demotion(before: Configuration, after: Configuration) -> ConfChange | None:
    """Return the change that first demotes the voters missing from `after` to learners; None if there are none."""
    steps = [Step(StepKind.ADD_LEARNER, raft_id) for raft_id in sorted(before.voters - after.voters)]
    return ConfChange.of(*steps) if steps else None


def promotion(membership: Membership, configuration: Configuration, synced: Collection[int]) -> ConfChange | None:
    """Return a change that promotes one caught-up learner that the membership lists as a voter, or None."""
    if configuration.joint:
        return None
    due = configuration.learners & membership.voters & frozenset(synced)
    return ConfChange.of(Step(StepKind.ADD_VOTER, min(due))) if due else None


def synced(progress: Mapping[int, Progress], committed_index: int, connected: Callable[[int], bool]) -> frozenset[int]:
    """Return the raft ids of the connected, caught-up members. `connected` is also called with the leader's own id."""
    return frozenset(
        member for member, each in progress.items() if connected(member) and not _why_not_synced(each, committed_index)
    )


def keeps_quorum(after: Configuration, synced: Collection[int], before: Membership, wanted: Membership) -> bool:
    """Return whether the caught-up members (`synced`) form a quorum of the new Raft configuration `after`.

    A member whose address differs between `before` and `wanted` is unreachable until it restarts. So it does not count,
    unless it is the only voter.
    """
    moving = {
        raft_id
        for raft_id in before.members.keys() & wanted.members.keys()
        if before.members[raft_id].peer != wanted.members[raft_id].peer and after.all_voters != {raft_id}
    }
    return after.is_quorum(set(synced) - moving)


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """The status of one member, as shown to operators.

    Only the leader knows `match_index` and `lag_entries`, and only for members that it has reached since its election.
    `phase` is a word such as "joining", "voter" or "leaving". `blocks` says why the member is not caught up, or what
    its removal waits for. `incarnation` is its data directory's id in hex. `blocks` and `incarnation` may be empty.
    """

    number: int
    raft_id: int
    role: str
    phase: str
    peer: str
    client: str
    leads: bool
    connected: bool
    match_index: int | None
    lag_entries: int | None
    blocks: str
    incarnation: str = ""
    #: The zone and priority that the member reports; `priority` is None if it has not reported.
    zone: str = ""
    priority: int | None = None
    #: Why the member is unfit to lead, such as "its fsyncs take 250 ms, and those of a quorum 2 ms"; empty if fit.
    unfit: str = ""


def statuses(
    membership: Membership,
    configuration: Configuration,
    progress: Mapping[int, Progress],
    committed_index: int,
    leader: int,
    connected: Callable[[int], bool],
    link_fault: Callable[[int], str] = lambda raft_id: "",
    bindings: Mapping[int, bytes] = NO_INCARNATIONS,
) -> list[MemberStatus]:
    """Return the status of every member, sorted by number, with leaving members last.

    `leader` is a raft id, and `progress` is empty except at the leader. By raft id, `connected` says if a member (even
    this one) is reachable, `link_fault` describes any network problem, and `bindings` has data directory ids.
    """
    leaving = {raft_id: membership.former[raft_id] for raft_id in configuration.members & membership.former.keys()}
    listed = sorted(membership.members.items(), key=lambda item: item[1].number)
    # A new leader starts every match index at 0, which says nothing about a disconnected member.
    known = {raft_id: each for raft_id, each in progress.items() if each.match_index or connected(raft_id)}
    return [
        MemberStatus(
            number=member.number,
            raft_id=raft_id,
            role="voter" if member.role is Role.VOTER else "learner",
            phase=(phase := _phase(membership, configuration, raft_id)),
            peer=member.peer,
            client=member.client,
            leads=raft_id == leader,
            connected=connected(raft_id),
            match_index=known[raft_id].match_index if raft_id in known else None,
            lag_entries=_lag(known[raft_id], committed_index) if raft_id in known else None,
            blocks=_blocks(phase, connected(raft_id), link_fault(raft_id), known.get(raft_id), committed_index),
            incarnation=bindings.get(raft_id, b"").hex(),
        )
        for raft_id, member in (*listed, *leaving.items())
    ]


def _phase(membership: Membership, configuration: Configuration, raft_id: int) -> str:
    if raft_id not in membership.members:
        return "leaving"
    if raft_id in configuration.voters:
        return "voter"
    if raft_id in configuration.learners_next:
        return "becoming a learner"
    return "joining" if raft_id in membership.voters else "learner"


def _blocks(phase: str, connected: bool, link_fault: str, progress: Progress | None, committed_index: int) -> str:
    if phase == "leaving":
        return "the change completes when a majority of both the old and the new voters have stored it"
    if not connected:
        detail = "it becomes a voter once it is connected and has caught up" if phase == "joining" else link_fault
        return f"not connected: {detail}" if detail else "not connected"
    return link_fault if progress is None else _why_not_synced(progress, committed_index, link_fault)


def _why_not_synced(progress: Progress, committed_index: int, link_fault: str = "") -> str:
    """Return why a connected member is not caught up, or "" if it is. Blames its disk only if the network is fine."""
    cause = link_fault and f": {link_fault}"
    if progress.mode is Mode.SNAPSHOT:
        return f"receiving a snapshot{cause}"
    if progress.is_silent:
        return f"connected, but not responding{cause}"
    if progress.is_stalled:
        if progress.is_patchy:
            return f"answers only now and then{cause or ': check the network from it, and its load'}"
        return f"answers, but stores nothing{cause or ': its disk may hang or be full'}"
    lag = _lag(progress, committed_index)
    # A member with no matched entries is behind however small its lag: it may still need a snapshot.
    is_behind = lag > CAUGHT_UP_ENTRIES or (lag and not progress.match_index)
    return f"catching up: {lag} entries behind{cause}" if is_behind else ""


def _lag(progress: Progress, committed_index: int) -> int:
    """Return how many committed entries a member lacks. Uncommitted entries in flight are load, not lag."""
    return max(0, committed_index - progress.match_index)
