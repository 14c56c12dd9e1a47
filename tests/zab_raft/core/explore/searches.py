"""The searches of `make explore`.

Each of `SMALL` aims at one danger, with few events, and also runs in CI. Most have a wide twin in `LARGE`: the
same start, followed by any one or two events of any kind. The other large searches allow longer runs of some kinds.
"""

from __future__ import annotations

from dataclasses import replace

from tests.zab_raft.core.explore import starts as s
from tests.zab_raft.core.explore.bounds import MEMBER_KINDS, NETWORK_KINDS, Bounds
from tests.zab_raft.core.explore.search import Search

DEPOSED_READ = "read at a deposed member"

ELECTIONS = [
    Search("rivals", s.RIVALS, Bounds({}), "rival candidates, refused vote, commit"),
    Search("crashed-voter", s.CANDIDATES, Bounds({"crashes": 1}), "refused vote, commit"),
    Search("split-of-four", s.CANDIDATES_OF_FOUR, Bounds({}, cut="1->4 2->3"), "rival candidates"),
    Search("unaware-voter", s.CANDIDATES_AND_LEARNER, Bounds({}), "election among different configurations"),
    Search("slow-disks", s.SLOW_DISKS, Bounds({"crashes": 1}), "lost vote, lost entry, commit ahead of the disk"),
    Search("one-voter", s.ONE_VOTER, Bounds({"elections": 2, "crashes": 1, "proposals": 1, "reads": 1}), "lost entry"),
    Search("late-votes", s.LATE_VOTES, Bounds({}, cut="*->4"), "election"),
    Search("repeated-pre-votes", s.REPEATED_PRE_VOTES, Bounds({}, cut="*->3 *->5"), "election"),
    Search("lagging", s.LAGGING, Bounds({"elections": 1, "transfers": 1}, total=1), "refused vote, transfer"),
    Search("unsynced-voter", s.UNSYNCED_VOTER, Bounds({"elections at 3": 1}), "refused vote, replaced entry"),
    Search("longer-log", s.LONGER_LOG, Bounds({"elections at 1": 2}, cut="*->2"), "refused vote"),
    Search("late-transfer", s.LATE_TRANSFER, Bounds({}), "transfer, refused vote"),
    Search(
        "transfer-and-rival", f"{s.THREE}; transfer 1 3; restart 1", Bounds({"elections at 2": 1}), "rival candidates"
    ),
    Search("repeated-votes", s.VOTES_OF_FIVE, Bounds({"duplicates": 1}, cut="*->4 *->5"), "election"),
]
REPLICATION = [
    Search("figure-8", s.FIGURE_8, Bounds({"elections at 3": 1}), "old entry at a majority, replaced entry"),
    Search(
        "figure-8-of-five",
        s.FIGURE_8_OF_FIVE,
        Bounds({"elections at 5": 1}, cut="1->4 1->5 5->1 5->2"),
        "old entry at a majority, replaced entry",
    ),
    Search(
        "diverged",
        s.DIVERGED,
        Bounds({"ticks at 2": 1, "duplicates": 1, "elections at 3": 1}, total=2, cut="2->3"),
        "rejected append, replaced entry",
    ),
    Search("diverged-on-slow-disk", s.DIVERGED_ON_SLOW_DISK, Bounds({"crashes at 1": 1}), "lost entry, replaced entry"),
    Search("replaced-on-slow-disk", s.REPLACED_ON_SLOW_DISK, Bounds({"crashes at 1": 1}), "lost entry, replaced entry"),
    Search(
        "probed-disk", f"{s.CANDIDATES}; hold 3", Bounds({"disk_probes": 1, "crashes at 3": 1}, cut="3->*"), "lost vote"
    ),
    Search("pipeline", s.PIPELINE, Bounds({"proposals": 2, "duplicates": 1, "reorderings": 1}), "rejected append"),
    Search("stale-responses", s.STALE_RESPONSES, Bounds({}, cut="1->2 1->5"), "commit"),
    Search("stale-request", s.STALE_REQUEST, Bounds({"reorderings": 1}, cut="*->4 *->5"), "replaced entry"),
    Search("two-streams", s.TWO_STREAMS, Bounds({}, cut="2->*"), "replaced entry"),
    Search("rewritten", s.REWRITTEN, Bounds({"ticks at 1": 1}, cut="*->3 *->4 *->5"), "replaced entry"),
    Search("later-commit", s.LATER_COMMIT, Bounds({"reorderings": 1}), "commit from a later term"),
]
READS = [
    Search("deposed", s.DEPOSED, Bounds({"reads at 1": 2}), f"{DEPOSED_READ}, failed read"),
    Search("deposed-in-round", s.DEPOSED_IN_A_ROUND, Bounds({"reads at 1": 1, "waiting_reads at 1": 1}), "served read"),
    Search("deposed-of-five", s.DEPOSED_OF_FIVE, Bounds({"reads at 1,2": 1}, cut="*->4 *->5"), DEPOSED_READ),
    Search(
        "deposed-of-five-in-round",
        s.DEPOSED_OF_FIVE_IN_A_ROUND,
        Bounds({"reads at 1,2": 1}, cut="*->3 *->4 *->5"),
        f"{DEPOSED_READ}, served read",
    ),
    Search(
        "deposed-with-learners", s.DEPOSED_WITH_LEARNERS, Bounds({"reads at 1,4": 1}, cut="*->2 *->3"), DEPOSED_READ
    ),
    Search("deposed-after-growth", s.DEPOSED_AFTER_GROWTH, Bounds({"reads at 1,2": 1}, cut="*->4 *->5"), DEPOSED_READ),
    *(
        Search(name, s.deposed_in_joint(steps), Bounds({"reads at 1,4": 1}, cut="*->2 *->3"), DEPOSED_READ)
        for name, steps in (("deposed-in-joint", "-2 -3 +4 +5 joint"), ("deposed-in-demotion", "~2 ~3 +4 +5"))
    ),
    Search(
        "deposed-over-time",
        s.DEPOSED,
        Bounds({"ticks at 1": 4, "reads at 1": 1, "waiting_reads at 1": 1}, cut="1->*"),
        f"{DEPOSED_READ}, step down",
    ),
    Search("deposed-alone", s.DEPOSED_IN_JOINT_ALONE, Bounds({"reads at 1": 1}, cut="*->2 *->3"), DEPOSED_READ),
    Search("deposed-by-transfer", s.DEPOSED_BY_TRANSFER, Bounds({"reads at 1": 1}), DEPOSED_READ),
    Search(
        "read-rounds",
        f"{s.idle('1,2')}; stall 1",
        Bounds({"reads": 3, "proposals": 1}),
        "forwarded read, served read",
    ),
    Search("new-leader", s.NEW_LEADER, Bounds({"reads": 1}), "forwarded read, served read"),
    Search("slow-leader", s.SLOW_LEADER, Bounds({"proposals": 1, "reads": 1}), "commit ahead of the disk, served read"),
    Search("step-down", s.UNHEARD, Bounds({"ticks at 1": 1, "reads at 3": 1}), "step down, failed read"),
    Search(
        "late-index",
        s.LATE_READ_INDEX,
        Bounds({"reads at 3": 1, "waiting_reads at 3": 1, "duplicates": 1}),
        "forwarded read",
    ),
    Search("late-index-after-restart", s.LATE_READ_INDEX_AFTER_RESTART, Bounds({"reads at 3": 1}), "forwarded read"),
    Search("late-index-after-failure", s.LATE_INDEX_OF_FAILED_READ, Bounds({"reads at 3": 1}), "forwarded read"),
    Search("late-waiting-index", s.LATE_INDEX_OF_WAITING_READ, Bounds({"reads at 3": 1}, cut="3->1"), "served read"),
    Search("late-request", s.LATE_READ_REQUEST, Bounds({"reads at 1": 1}), DEPOSED_READ),
    Search(
        "delayed-notices",
        f"{s.THREE}; delay_notices 1 2,3",
        Bounds({"proposals": 1, "reads at 3": 1, "changes": 1}, total=2, steps=("-3",)),
        "forwarded read, change",
    ),
    Search("urgent", s.THREE_BY_ONE, Bounds({"urgents": 1, "reads": 1}, cut="1->3"), "forwarded read, served read"),
    Search("lost-urgent", s.LOST_URGENT, Bounds({}, cut="3->1"), "failed read, replaced entry"),
]
MEMBERSHIP = [
    Search("learner", s.TWO_AND_LEARNER, Bounds({"proposals": 1, "elections": 1, "transfers": 1}), "transfer"),
    Search(
        "changes",
        f"{s.TWO_AND_LEARNER}; hold 2",
        Bounds({"changes": 2}, steps=("+3", "-3", "-1", "~2 +3", "-1 -2")),
        "joint commit, refused change, step down",
    ),
    Search(
        "auto-leave",
        s.TWO_AND_LEARNER,
        Bounds({"changes": 1, "transfers": 1}, steps=("+3 -1", "+3 -2")),
        "joint commit",
    ),
    Search(
        "unsafe-change",
        s.THREE_AND_LEARNER,
        Bounds({"changes": 1}, steps=("-3", "-2 -3 simple", "-3 +4 simple")),
        "refused change",
    ),
    Search("last-voter", s.LAST_VOTER, Bounds({"elections at 2": 2, "crashes at 2": 1}), "election, lost vote"),
    Search(
        "joint",
        s.JOINT,
        Bounds({"proposals": 1, "changes": 1}, total=1, steps=("leave", "-4 -5")),
        "joint commit, refused change",
    ),
    Search("joint-election", f"{s.JOINT}; restart 1", Bounds({"elections at 2,4": 1}, cut="*->1"), "joint election"),
    Search("demotion", s.DEMOTION, Bounds({"elections at 4": 1}, cut="*->3"), "joint election, change"),
    Search("late-votes-in-joint", s.LATE_VOTES_IN_JOINT, Bounds({}, cut="*->1"), "joint election"),
    Search("joint-left", s.JOINT_LEFT, Bounds({"elections at 2,3": 1}, cut="*->1"), "joint election, change"),
    Search(
        "promotion",
        s.PROMOTION,
        Bounds({"elections": 1, "transfers": 1}, total=1),
        "election among different configurations",
    ),
    Search("two-changes", s.TWO_CHANGES, Bounds({"elections at 3": 1}, cut="3->*"), "change"),
    Search(
        "inherited-change",
        s.INHERITED_CHANGE,
        Bounds({"changes at 2": 1}, steps=("-3", "+4 -3"), cut="*->1 *->4"),
        "refused change",
    ),
    Search(
        "joining", s.JOINING, Bounds({"ticks at 1": 1, "compactions at 1": 1, "proposals": 1}), "installed snapshot"
    ),
]
STORAGE = [
    Search(
        "snapshot",
        f"{s.SNAPSHOT}; hold 3; batch 3",
        Bounds({"duplicates": 1, "reports": 1, "ticks at 1": 1}, cut="*->2"),
        "installed snapshot",
    ),
    Search(
        "snapshot-with-changes",
        s.SNAPSHOT_WITH_CHANGES,
        Bounds({"elections at 3": 1, "checkpoints at 3": 1}, cut="*->2 *->4"),
        "installed snapshot, change",
    ),
    Search(
        "snapshot-over-diverged",
        s.SNAPSHOT_OVER_DIVERGED,
        Bounds({"ticks at 2": 1, "reports": 1, "duplicates": 1}),
        "installed snapshot, replaced entry",
    ),
    Search(
        "snapshot-within-log",
        s.SNAPSHOT_WITHIN_LOG,
        Bounds({"reports": 1, "ticks at 1": 1, "losses": 1}, cut="*->2"),
        "received snapshot",
    ),
    Search(
        "snapshot-and-late-ack", s.SNAPSHOT_AND_LATE_ACK, Bounds({"ticks at 1": 1}, cut="*->2"), "installed snapshot"
    ),
    Search(
        "snapshot-and-append", s.SNAPSHOT_BEHIND_APPEND, Bounds({"reorderings": 2}, cut="3->*"), "installed snapshot"
    ),
    Search("snapshot-of-change", s.SNAPSHOT_OF_LOGGED_CHANGE, Bounds({}, cut="*->2 *->4"), "received snapshot, change"),
    Search(
        "snapshot-after-rejection",
        s.SNAPSHOT_AFTER_REJECTION,
        Bounds({"reads at 3": 1, "replays": 1}, cut="*->2"),
        "installed snapshot, forwarded read",
    ),
    Search("two-snapshots", s.TWO_SNAPSHOTS, Bounds({"reorderings": 1}, cut="*->2 *->4"), "installed snapshot, change"),
    Search("evicted", s.EVICTED, Bounds({"ticks at 1": 1, "reports": 1}, cut="*->2"), "read from disk"),
    Search("evicted-at-once", s.EVICTED_AT_ONCE, Bounds({"ticks at 1": 1}, cut="*->2"), "read from disk"),
    Search(
        "partly-loaded",
        s.PARTLY_LOADED,
        Bounds({"ticks at 2": 1, "crashes at 1": 1}, cut="*->3"),
        "read from disk, replaced entry",
    ),
    Search(
        "repair",
        f"{s.LAGGING}; discard 2",
        Bounds({"elections": 1, "ticks at 1": 1, "compactions at 1": 1}),
        "refused vote, repair",
    ),
    Search(
        "half-repaired",
        s.DISCARDED,
        Bounds({"elections at 2,3": 1, "ticks at 1": 1, "reports": 1}, cut="1,3"),
        "below the floor, repair",
    ),
    Search(
        "repair-and-longer-log", f"{s.LONGER_LOG}; discard 3", Bounds({"elections at 1": 2}, cut="*->2"), "refused vote"
    ),
    Search("repair-and-transfer", f"{s.LATE_TRANSFER}; discard 2", Bounds({}), "transfer, refused vote"),
    Search("repair-in-pair", s.DISCARDED_IN_PAIR, Bounds({"elections at 3": 1, "lost_leaders": 1}), "refused vote"),
    Search("repair-too-early", s.DISCARDED_TOO_EARLY, Bounds({"elections": 2}), "refused vote", can_recover=False),
]
REPLAYS = [
    Search("history", s.HISTORY, Bounds({"replays": 1, "reads at 1": 1}, cut="1->*"), DEPOSED_READ),
    Search("history-of-reelection", s.HISTORY_OF_REELECTION, Bounds({"replays": 1}), "received snapshot"),
    Search("history-of-five", s.HISTORY_OF_FIVE, Bounds({"replays": 1}, cut="*->4 *->5"), "received snapshot"),
]
SMALL = ELECTIONS + REPLICATION + READS + MEMBERSHIP + STORAGE + REPLAYS


def anything(total: int, *without: str, steps: tuple[str, ...] = ("-1", "~2", "-3"), cut: str = "") -> Bounds:
    """Return bounds for `total` events of any kinds but `without`. Of elections and of transfers there is at most one.

    No log is discarded: together with a change of the voters, that can leave too few copies for any leader.
    """
    kinds = [kind for kind in (*NETWORK_KINDS, *MEMBER_KINDS) if kind not in ("discards", *without)]
    limits = {kind: 1 if kind in ("elections", "transfers") else total for kind in kinds}
    return Bounds(limits, total=total, steps=steps, cut=cut)


def wide_twin(search: Search, total: int) -> Search:
    """Return a search with the same start and cut links, and any `total` events."""
    without = ["changes"] if "discard" in search.start else []
    steps = search.bounds.steps or anything(total).steps
    bounds = anything(total, *without, steps=steps, cut=search.bounds.cut)
    return replace(search, name=f"{search.name}+{total}", bounds=bounds, reaches=f"{search.reaches}, ticks, crashes")


#: The small searches whose wide twin has one event, because two would give too many states.
ONE_EVENT = """
    late-votes-in-joint demotion deposed-in-demotion repair-and-transfer crashed-voter unaware-voter late-votes
    repeated-pre-votes unsynced-voter figure-8 figure-8-of-five diverged-on-slow-disk stale-responses stale-request
    late-waiting-index lost-urgent joint promotion replaced-on-slow-disk snapshot-and-append transfer-and-rival
    repeated-votes late-index-after-restart late-index-after-failure two-changes two-snapshots snapshot
"""
#: The small searches without a wide twin: it would be too large, or repeat another search.
NO_TWIN = """
    rivals slow-disks one-voter unsafe-change probed-disk two-streams later-commit deposed-over-time
"""
ASYNCHRONOUS_PAIR = f"{s.idle('1,2')}; hold 1; hold 2; stall 1; stall 2; batch 1; batch 2"
LONG_RUNS = [
    Search("first-election", s.RIVALS, Bounds({"proposals": 1, "ticks": 1}, total=1), "rival candidates, commit"),
    Search(
        "two-elections", s.THREE, Bounds({"elections at 2,3": 2, "proposals at 1": 1}), "two leaders, replaced entry"
    ),
    Search("slow-voter", f"{s.RIVALS}; hold 3", Bounds({"crashes at 3": 2}), "lost vote, lost entry"),
    Search(
        "slow-rivals",
        f"{s.CANDIDATES}; hold 1; hold 2; hold 3",
        Bounds({"crashes": 2, "proposals": 1}),
        "lost vote, lost entry",
    ),
    Search(
        "slow-failover",
        f"{s.THREE}; hold 1; hold 2; hold 3",
        Bounds({"elections at 2": 1, "proposals at 1": 1, "crashes": 1}),
        "lost vote, lost entry, replaced entry",
    ),
    Search(
        "lossy-network",
        s.THREE_BY_ONE,
        Bounds({"proposals": 2, "losses": 1, "duplicates": 1, "reorderings": 1, "ticks at 1": 1}, total=4),
        "losses, duplicates, reorderings, rejected append",
    ),
    Search(
        "tight-limits",
        f"{s.TIGHT_LIMITS}; hold 1; stall 1",
        Bounds({"proposals": 2, "reads at 1,2": 3}, cut="1->3"),
        "forwarded read, refused read",
    ),
    Search("timeouts", s.THREE, Bounds({"ticks": 3}), "election, two leaders"),
    Search("four-voters", s.FOUR, Bounds({"elections at 2": 1, "proposals": 1}), "two leaders, replaced entry"),
    Search("five-voters", s.FIVE, Bounds({"elections at 2": 1, "proposals": 1}, cut="*->5"), "two leaders, commit"),
    Search("figure-8-crashes", s.FIGURE_8, Bounds({"elections at 3": 1, "crashes": 1}), "replaced entry, step down"),
    Search(
        "snapshot-failover",
        f"{s.SNAPSHOT}; hold 3",
        Bounds({"elections": 1, "crashes at 3": 1, "compactions at 2": 1}),
        "installed snapshot, two leaders",
    ),
    Search(
        "repair-of-three",
        s.THREE,
        Bounds({"proposals": 1, "discards": 1, "elections": 1, "compactions at 1": 1}),
        "repair, election",
    ),
    Search(
        "repair-of-two",
        s.idle("1,2"),
        Bounds({"proposals": 2, "discards": 1, "elections": 1, "compactions": 1, "ticks": 1}),
        "repair, election",
    ),
    Search("one-voter+4", s.ONE_VOTER, anything(4, steps=()), "lost vote, lost entry, served read"),
    Search("two-voters+3", s.idle("1,2"), anything(3, steps=("-1", "~2")), "transfer, change, served read"),
    Search("asynchronous-pair+2", ASYNCHRONOUS_PAIR, anything(2, steps=("-1", "~2")), "transfer, change, lost entry"),
    Search("three-voters+2", s.THREE, anything(2), "transfer, change, two leaders, served read"),
    Search(
        "three-voters+3",
        s.THREE,
        anything(3, "elections", "transfers", "urgents", "checkpoints", "replays", "lost_leaders"),
        "change, forwarded read",
    ),
]
WIDE = [
    wide_twin(each, 1 if each.name in ONE_EVENT.split() else 2) for each in SMALL if each.name not in NO_TWIN.split()
]
LARGE = LONG_RUNS + WIDE
