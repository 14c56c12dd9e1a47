"""How the members of a cluster change, as pure functions: the way of the Raft core from one membership to the next.

A member that is to vote joins as a learner, since a voter that has nothing yet only weakens the cluster. The leader
promotes it when it has caught up; until then the membership already calls it a voter.

A voter leaves as a learner, too. First the voters that go are demoted, in one joint change if it is more than one; the
membership stays as it is. Only the next entry has the client's command. A majority of the remaining voters commits that
entry, and stores with it that the demotion is committed. So once the client has its answer, or the membership shows the
change, those voters need the others no more, even after a crash. If the request is lost in between, the membership
still calls the demoted members voters, and they are promoted again.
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

#: A member that lacks no more than this has caught up: it gets the rest before anybody waits for it.
CAUGHT_UP_ENTRIES = 1_000


def change(membership: Membership, configuration: Configuration, context: bytes) -> ConfChange:
    """The change from a configuration that is not joint to `membership`, without the later promotions."""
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
    """What has to be applied before a change that leads to `after` is proposed; None if no voter goes."""
    steps = [Step(StepKind.ADD_LEARNER, raft_id) for raft_id in sorted(before.voters - after.voters)]
    return ConfChange.of(*steps) if steps else None


def promotion(membership: Membership, configuration: Configuration, synced: Collection[int]) -> ConfChange | None:
    """The next promotion that is due: of one learner that is to vote and has caught up."""
    if configuration.joint:
        return None
    due = configuration.learners & membership.voters & frozenset(synced)
    return ConfChange.of(Step(StepKind.ADD_VOTER, min(due))) if due else None


def synced(progress: Mapping[int, Progress], committed_index: int, connected: Callable[[int], bool]) -> frozenset[int]:
    """The members that a leader finds connected and up to date. `connected` is asked of itself too."""
    return frozenset(
        member for member, each in progress.items() if connected(member) and not _lacks(each, committed_index)
    )


def keeps_quorum(after: Configuration, synced: Collection[int], before: Membership, wanted: Membership) -> bool:
    """Whether the cluster goes on behind a change to this configuration and to the `wanted` membership.

    Nobody reaches a member that moves until it is started at its new address; a voter that is alone needs nobody.
    """
    moving = {
        raft_id
        for raft_id in before.members.keys() & wanted.members.keys()
        if before.members[raft_id].peer != wanted.members[raft_id].peer and after.deciders != {raft_id}
    }
    return after.is_quorum(set(synced) - moving)


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """One member as an operator sees it.

    `match_index` and `lag_entries` are known at the leader only, and not of a member that is away since its election.
    `phase` says how far it is on its way to its role, `blocks` what it, or a change that waits for it, lacks; empty if
    nothing. `incarnation` is that of the data directory which the raft id is bound to, in hexadecimal; empty if none.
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
    #: As the member itself reports them; `priority` is None if it has not reported.
    zone: str = ""
    priority: int | None = None
    #: Why it is unfit, such as "its fsyncs take 250 ms, and those of a quorum 2 ms"; empty if it is fit.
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
    """All members in the order of their numbers, those that are leaving last.

    `leader` is a raft id; `progress` is empty at a member that does not lead. `connected` is asked of itself too.
    `link_fault` says what is wrong with the network to a connected member.
    """
    leaving = {raft_id: membership.former[raft_id] for raft_id in configuration.members & membership.former.keys()}
    listed = sorted(membership.members.items(), key=lambda item: item[1].number)
    # A leader begins with a match of 0 for everybody, which says nothing of a member that is not there to answer.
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
    return link_fault if progress is None else _lacks(progress, committed_index, link_fault)


def _lacks(progress: Progress, committed_index: int, link_fault: str = "") -> str:
    """Why a member that is connected cannot be counted on; empty if it can. The disk is the last suspect."""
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
    # However few entries a member lacks that has none of them: a whole state may be on its way to it.
    is_behind = lag > CAUGHT_UP_ENTRIES or (lag and not progress.match_index)
    return f"catching up: {lag} entries behind{cause}" if is_behind else ""


def _lag(progress: Progress, committed_index: int) -> int:
    """Of what is committed: what is on its way to all of them is load, and no lag."""
    return max(0, committed_index - progress.match_index)
