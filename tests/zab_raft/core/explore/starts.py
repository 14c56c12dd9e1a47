"""The states in which the searches begin. Real commands lead to each, so each is reachable.

A start is a script of the scenario language on one line. Entries are named INDEX/TERM.
"""

from __future__ import annotations


def fresh(members: str) -> str:
    """Return the start of a new cluster. With these short timeouts, two ticks begin an election."""
    return f"cell {members} election_ticks=2 snapshot_ticks=2"


def idle(members: str) -> str:
    """Return the start of a cluster in which 1 leads term 1, and every member has applied entry 1/1."""
    return f"{fresh(members)}; campaign 1; settle"


THREE, FOUR, FIVE = idle("1,2,3"), idle("1,2,3,4"), idle("1,2,3,4,5")
#: In these, an append carries one entry.
THREE_BY_ONE, FIVE_BY_ONE = idle("1,2,3 message_bytes=1"), idle("1,2,3,4,5 message_bytes=1")
TWO_AND_LEARNER, THREE_AND_LEARNER = idle("1,2 learners 3"), idle("1,2,3 learners 4")
THREE_AND_LEARNERS = idle("1,2,3 learners 4,5")

# Elections

RIVALS = f"{fresh('1,2,3')}; campaign 1; campaign 2"
#: 1 and 2 are both candidates in term 1, and their vote requests to 3 are in transit.
CANDIDATES = f"{RIVALS}; deliver 1->3 2->3; deliver 3->1 3->2; drop 1,2"
#: 1 and 2 are both candidates in term 1, among four voters.
CANDIDATES_OF_FOUR = f"{fresh('1,2,3,4')}; campaign 1; campaign 2; deliver; deliver; drop 1,2"
#: As CANDIDATES, but in term 2, and 3 does not know yet that it has become a voter.
CANDIDATES_AND_LEARNER = (
    f"{TWO_AND_LEARNER}; change 1 +3; settle 1,2; drop; tick 1 4; drop; forget 3; campaign 1; campaign 2;"
    "deliver 1->3 2->3; deliver 3->1 3->2; drop 1,2"
)
SLOW_DISKS = f"{fresh('1,2,3')}; hold 1; hold 2; hold 3; campaign 1"
ONE_VOTER = f"{fresh('1')}; hold 1; stall 1"
#: 2 has a slow disk, and entry 2/1 is in transit to it. 3 will not get that entry.
UNSYNCED_VOTER = f"{THREE}; hold 2; propose 1 a; drop 1->3"
#: 1 has restarted with a longer log than the others, but they have committed entries of a later term.
LONGER_LOG = f"{THREE}; propose 1 a b c; drop; elect 2 3; settle 2,3; drop; restart 1"
#: The election of 1 has timed out, and its vote requests and those of its next pre-vote are in transit.
LATE_VOTES = f"{fresh('1,2,3,4')}; campaign 1; deliver; deliver; tick 1 2"
#: 1 is a candidate among five voters, and its vote requests are in transit.
VOTES_OF_FIVE = f"{fresh('1,2,3,4,5')}; campaign 1; deliver; deliver"
#: The election of 1 has timed out twice, and 3 has granted the first new pre-vote. The requests to 2 and 4 are late.
REPEATED_PRE_VOTES = (
    f"{VOTES_OF_FIVE}; drop *->3 *->5; campaign 1; deliver 1->3; deliver 3->1;campaign 1; drop *->3 *->5"
)

# Replication

#: Entry 2/1 is committed, but 3 lacks it, and 2 does not know that it is committed.
LAGGING = f"{THREE}; propose 1 a; deliver 1->2; deliver 2->1; drop"
PIPELINE = f"{idle('1,2 message_bytes=1')}; hold 2"
#: Every queue and window is full with one item.
TIGHT_LIMITS = idle("1,2,3 reads=1 tail_bytes=1 applying_bytes=1 ahead_bytes=1 window_messages=1")
#: Figure 8 of the Raft paper, with three voters. 1 leads term 3, and is the only member with 2/1. 3 has 2/2.
FIGURE_8 = (
    f"{THREE_BY_ONE}; propose 1 a; drop; elect 3 2; drop; restart 1; elect 1 2; deliver 1->3 VoteRequest; drop 3->*"
)
#: Figure 8 as in the paper, before its step (c). 1 leads term 3, 1 and 2 have 2/1, and 5 has 2/2.
FIGURE_8_OF_FIVE = (
    f"{FIVE_BY_ONE}; propose 1 a; deliver 1->2; drop; elect 5 3,4; drop; restart 1; elect 1 2,3; restart 5;"
    "deliver VoteRequest; drop VoteResponse; settle 1,2"
)
#: 1 has three entries of term 1, in whose place 2 has committed three of term 2.
DIVERGED = f"{THREE_BY_ONE}; propose 1 a b c; drop; elect 2 3; propose 2 d e; settle 2,3; drop"
#: The disk of 1 is still writing 2/1 and 3/1, and the appends of term 2 that replace them are in transit.
DIVERGED_ON_SLOW_DISK = f"{THREE}; hold 1; propose 1 a; propose 1 b; drop; elect 2 3; settle 2,3; drop 1->* 3->*"
#: As DIVERGED_ON_SLOW_DISK, but with one entry of each term.
REPLACED_ON_SLOW_DISK = f"{THREE}; hold 1; propose 1 a; drop; elect 2 3; settle 2,3; drop 1->* 3->*"
#: 1 leads again in term 3, with other entries. An acknowledgement and a heartbeat response of term 1 are in transit.
STALE_RESPONSES = (
    f"{FIVE}; propose 1 a b; read 1 1; deliver 1->2; drop 1->*; elect 5 3,4; settle 1,3,4,5; drop *->2; elect 1 3,4;"
    "drop 1->2 *->5"
)
#: 1 leads again in term 3. 2 is still in term 1 with other entries, and a heartbeat of that term is in transit to it.
STALE_REQUEST = (
    f"{FIVE}; propose 1 a b; deliver 1->2; drop; tick 1; drop *->3 *->4 *->5; elect 5 3,4; settle 1,3,4,5;"
    "elect 1 3,4; drop 5->2 *->5 VoteRequest; drop 5->2 *->5"
)
#: The order to campaign is in transit to 3. The transfer has timed out, and 1 and 2 have committed another entry.
LATE_TRANSFER = (
    f"{THREE}; transfer 1 3; tick 1; settle 1,2; tick 1; settle 1,2; propose 1 a; settle 1,2;"
    "drop Heartbeat AppendRequest"
)
#: Appends of the leaders of terms 1 and 2 are in transit to 2. The second leader keeps 2/1, and replaces what follows.
TWO_STREAMS = (
    f"{FIVE}; propose 1 a; settle 1,3,4,5; propose 1 b; propose 1 c; drop *->3 *->4 *->5; elect 5 3,4;"
    "drop VoteRequest; settle 3,4,5; drop *->1; hold 2; batch 2"
)
#: The disk of 2 is still writing 2/1, and then 2/2 in its place. The leader of term 3 is about to send 2/1 again.
REWRITTEN = (
    f"{FIVE_BY_ONE}; hold 2; propose 1 a; deliver 1->2; drop; elect 5 3,4; deliver 5->2 AppendRequest; drop;"
    "restart 1; elect 1 3,4; settle 1,3; drop; tick 1; settle 1,2; drop *->3 *->4 *->5"
)
#: 2 is in term 1 and has 2/1. In transit to it are an append of 2/2, and a pre-vote that says that 2/1 is committed.
LATER_COMMIT = (
    f"{FIVE_BY_ONE}; propose 1 a; deliver 1->2; drop; elect 5 3,4; drop VoteRequest; drop 5->1 5->3 5->4; restart 1;"
    "elect 1 3,4; settle 1,3,4; deliver 1->5 AppendRequest; deliver 5->1; deliver 1->5 AppendRequest; drop 1->* *->1;"
    "campaign 5; drop *->1 *->3 *->4"
)

# Reads

#: 2 has committed an entry in term 2, and 1 still takes itself for the leader.
DEPOSED = f"{THREE}; elect 2 3; settle 2,3; drop"
#: The same, and the responses to an earlier read round of 1 are in transit.
DEPOSED_IN_A_ROUND = f"{THREE}; read 1 1; deliver; elect 2 3; settle 2,3; drop 2->1 VoteRequest AppendRequest"
#: 1 is deposed, but 2 still follows it.
DEPOSED_OF_FIVE = f"{FIVE}; elect 3 4,5; settle 3,4,5; drop"
#: The same, and the responses of 3 and 4 to an earlier read round of 1 are in transit.
DEPOSED_OF_FIVE_IN_A_ROUND = (
    f"{FIVE}; read 1 1; deliver 1->3 1->4; elect 3 4,5; settle 3,4,5; drop VoteRequest AppendRequest Heartbeat"
)
DEPOSED_WITH_LEARNERS = f"{THREE_AND_LEARNERS}; elect 2 3; settle 2,3; drop"
#: 1 is deposed, but 2 still follows it. The two were a quorum until the cluster grew to five voters.
DEPOSED_AFTER_GROWTH = f"{THREE_AND_LEARNERS}; change 1 +4 +5; settle; elect 3 4,5; settle 3,4,5; drop"
#: 2 has just won term 2, and 3 follows it. Neither knows that 2/1 is committed.
NEW_LEADER = f"{LAGGING}; elect 2 3; deliver 2->3; drop *->1"
SLOW_LEADER = f"{THREE}; hold 1; stall 1"
#: 1 has heard from no follower for so long that its next tick makes it step down.
UNHEARD = f"{LAGGING}; tick 1 3; drop"
#: A read at 1 waits for an urgent command that only 1 has, and its round is answered. 2 has just won term 2.
LOST_URGENT = f"{THREE}; urgent 1 a; drop; read 1 1; deliver; elect 2 3"
#: The response to a read of 3 is in transit. Since then, 1 and 2 have committed another entry.
LATE_READ_INDEX = f"{THREE}; read 3 1; deliver; propose 1 a; settle 1,2; drop 1->3 AppendRequest"

#: The same, and 3 has restarted and has found its leader again.
LATE_READ_INDEX_AFTER_RESTART = f"{LATE_READ_INDEX}; restart 3; tick 1; deliver Heartbeat; drop HeartbeatResponse"
#: As LATE_READ_INDEX, and 3 has forgotten its leader, which has failed the read, and has found it again.
LATE_INDEX_OF_FAILED_READ = f"{LATE_READ_INDEX}; forget 3; tick 1; deliver Heartbeat; drop HeartbeatResponse"
#: As LATE_READ_INDEX among five voters, but the read could wait, and a heartbeat has confirmed it.
LATE_INDEX_OF_WAITING_READ = (
    f"{FIVE}; read 3 1 wait; deliver; tick 1; deliver; deliver; propose 1 a; settle 1,2,4,5; drop AppendRequest"
)
#: 1 is deposed, and a read request that 3 sent before is in transit to it.
LATE_READ_REQUEST = f"{THREE}; read 3 1; elect 2 3; settle 2,3; drop *->1 VoteRequest AppendRequest"

#: 1 has handed the leadership to 2, which has committed an entry. 1 has not heard of that.
DEPOSED_BY_TRANSFER = f"{THREE}; transfer 1 2; deliver; settle 2,3; drop"

# Membership


def deposed_in_joint(steps: str) -> str:
    """Return a start in which 1, 4 and 5 have applied a joint change. 2 and 3 have not, and have elected 2."""
    return (
        f"{THREE_AND_LEARNERS}; stall 2; stall 3; change 1 {steps}; deliver; deliver; drop *->2 *->3; settle;"
        "elect 2 3; settle 2,3; drop"
    )


#: 2 and 3 are becoming learners, and 4 and 5 voters. The joint configuration is in effect, and its end is proposed.
DEMOTION = f"{THREE_AND_LEARNERS}; change 1 ~2 ~3 +4 +5; deliver; deliver; deliver; drop; restart 1"
#: The voters are changing from 1, 2 and 3 to 1, 4 and 5. The leader leaves this joint configuration only when told to.
JOINT = f"{THREE_AND_LEARNERS}; change 1 +4 +5 -2 -3 joint; settle"
#: The election of 4 in that joint configuration has timed out, and its vote requests are in transit.
LATE_VOTES_IN_JOINT = f"{JOINT}; restart 1; forget 2; forget 3; forget 5; campaign 4; deliver; deliver; campaign 4"
#: The voters have changed from 1, 2 and 3 to 3, 4 and 5. Only 1 knows that this is committed, and it has stepped down.
JOINT_LEFT = (
    f"{THREE_AND_LEARNERS}; change 1 +4 +5 -1 -2 joint; settle; change 1 leave; deliver 1->2 1->3 1->4; deliver *->1;"
    "drop"
)
#: As `deposed_in_joint`, but 1 is the only new voter.
DEPOSED_IN_JOINT_ALONE = (
    f"{THREE}; stall 2; stall 3; change 1 -2 -3 joint; deliver; deliver; drop; elect 2 3; settle 2,3; drop"
)
#: The appends of two changes and of their commits are in transit to 3, whose disk and state machine are slow.
TWO_CHANGES = f"{THREE_AND_LEARNER}; hold 3; stall 3; change 1 +4; settle 1,2,4; change 1 -2; settle 1,2,4"
#: The promotion of 4 is committed. 2 stores it without knowing that, 3 knows but has not applied it, and 4 lacks it.
PROMOTION = f"{THREE_AND_LEARNER}; stall 3; change 1 +4; deliver 1->2 1->3; deliver *->1; deliver 1->3; drop"
#: 2 has just won term 2, with the uncommitted start of a joint configuration in its log. It applies slowly.
INHERITED_CHANGE = f"{THREE_AND_LEARNER}; stall 2; change 1 +4 -1; deliver 1->2; drop; elect 2 3; drop *->1 *->4"
#: 2 has just become the only voter, and its disk is still writing an entry of the removed leader.
LAST_VOTER = f"{TWO_AND_LEARNER}; hold 2; change 1 -1; propose 1 a; deliver; sync 2 1; settle"
#: 3 has been added as a learner, and has no configuration yet.
JOINING = f"{idle('1,2')}; join 3; change 1 ~3; settle 1,2"

# Snapshots and the log's storage

#: 3 lacks entries that the leader has compacted, and the snapshot is in transit. Entry 4 follows it.
SNAPSHOT = (
    f"{THREE}; propose 1 a b; settle 1,2; compact 1; propose 1 c; settle 1,2; drop; unreachable 1 3; tick 1;"
    "deliver; deliver"
)
#: 3 has rejected an append, and the snapshot that is in transit in return has all entries.
SNAPSHOT_AFTER_REJECTION = (
    f"{THREE}; propose 1 a; settle 1,2; drop; propose 1 b; deliver 1->3; settle 1,2; compact 1; drop 1->3; deliver;"
    "hold 3"
)
#: Of three changes, 3 has the first but has not applied it. The snapshot in transit to it ends with the second.
SNAPSHOT_WITH_CHANGES = (
    f"{THREE_AND_LEARNER}; stall 3; change 1 +4; settle; change 1 ~4; settle 1,2,4; compact 1; change 1 ~2;"
    "settle 1,2; drop; unreachable 1 3; tick 1; deliver 1->3; deliver 3->1; drop *->2 *->4; hold 3"
)
#: Two snapshots are in transit to 3, since the leader has given up the first. The second has a new learner.
TWO_SNAPSHOTS = (
    f"{SNAPSHOT}; join 4; change 1 ~4; settle 1,2; compact 1; lost 1 3; tick 1; deliver Heartbeat 1->3; deliver 3->1;"
    "drop *->2 *->4; hold 3; batch 3"
)
#: 1 has entries of term 1 beyond the end of the snapshot of 2, which leads term 2.
SNAPSHOT_OVER_DIVERGED = f"{THREE}; propose 1 a b c; drop; elect 2 3; propose 2 d; settle 2,3; drop; compact 2"
#: 3 has entries 2 and 3, but the leader has not heard so, and its snapshot of entry 2 is in transit.
SNAPSHOT_WITHIN_LOG = (
    f"{THREE}; propose 1 a; deliver 1->2; propose 1 b; deliver 1->3; deliver 2->1; compact 1; drop 1->*;"
    "unreachable 1 3; tick 1; deliver 1->3; deliver HeartbeatResponse; drop *->2"
)
#: The append of entry 4 and the notice of its commit are in transit to 3, and behind them the snapshot that it needs.
SNAPSHOT_BEHIND_APPEND = (
    f"{THREE}; propose 1 a b; settle 1,2; compact 1; drop; propose 1 c; settle 1,2; unreachable 1 3; tick 1;"
    "deliver Heartbeat; deliver HeartbeatResponse; drop *->2; hold 3; batch 3"
)
#: 3 has acknowledged entry 2, and that is still in transit. So is a snapshot of entry 3, which it lacks.
SNAPSHOT_AND_LATE_ACK = (
    f"{THREE}; propose 1 a; deliver 1->3; settle 1,2; propose 1 b; settle 1,2; compact 1; drop 1->3; unreachable 1 3;"
    "tick 1; deliver 1->3; deliver HeartbeatResponse; drop *->2"
)
#: 3 has, unapplied, the change that ends a snapshot which is in transit to it. The leader has applied one more change.
SNAPSHOT_OF_LOGGED_CHANGE = (
    f"{THREE_AND_LEARNER}; change 1 +4 joint; deliver 1->3; settle 1,2,4; compact 1; drop 1->3; change 1 leave;"
    "settle 1,2,4; drop 1->3; unreachable 1 3; tick 1; deliver 1->3; deliver HeartbeatResponse; drop *->2 *->4"
)
#: The leader keeps no applied entry in memory, and 3 needs entries of two terms.
EVICTED = (
    f"{idle('1,2,3 applied_bytes=1 message_bytes=1')}; propose 1 a; settle 1,2; restart 1; elect 1 2; settle 1,2; drop"
)
#: The leader keeps no applied entry in memory, and has yet to apply entries of three terms. 3 needs them.
EVICTED_AT_ONCE = (
    f"{idle('1,2,3 applied_bytes=1')}; stall 1; propose 1 a; settle 1,2; tick 1 4; drop; elect 1 2; settle 1,2;"
    "tick 1 4; drop; elect 1 2; settle 1,2; drop"
)
#: 2 has discarded its log, which ended with entry 3/1. 3 lacks that entry, and the snapshot of 1 ends before it.
DISCARDED = f"{THREE}; propose 1 a; settle; compact 1; propose 1 b; deliver 1->2; drop; discard 2; unreachable 1 2"
#: The voters are 1 and 2, and 2 has discarded its log. The removed 3 lacks the last entry, and would still campaign.
DISCARDED_IN_PAIR = f"{THREE}; change 1 -3; deliver; settle 1,2; drop; propose 1 a; settle 1,2; discard 2 1 2 1"
#: 1 has discarded its log just after the voters became 1 and 3. Only the removed 2 has that change, so none may lead.
DISCARDED_TOO_EARLY = f"{THREE}; change 1 -2; settle 1,2; drop; discard 1 3 2 1"
#: 1 has started with all but its last entry left on disk. Some are committed, and the leader has replaced the others.
PARTLY_LOADED = f"{DIVERGED}; lazy 1; restart 1"

# Long histories, for replays of old messages


def busy_term(start: str, others: str) -> str:
    """Return a start after which every type of message has been sent in term 1, and 1 still leads.

    `others` are the members but 3, which misses entries and gets a snapshot. The transfer to it times out.
    """
    return (
        f"{start}; read 1 1; read 2 1; read 3 1; settle; propose 1 a; settle {others}; drop; propose 1 b; deliver 1->3;"
        f"settle {others}; compact 1; settle; transfer 1 3; drop; tick 1; settle; tick 1; settle"
    )


#: After a busy term 1, 2 leads term 2, and 1 has not heard of it.
HISTORY = f"{busy_term(THREE, '1,2')}; elect 2 3; settle 2,3; drop"
#: After a busy term 1 and a short term 2, 1 leads again. 3 lacks the last entry.
HISTORY_OF_REELECTION = f"{HISTORY}; tick 2; settle; elect 1 3; settle; propose 1 c; settle 1,2; drop"
#: As HISTORY, among five voters, where 2 still follows 1 and has one more entry of it.
HISTORY_OF_FIVE = f"{busy_term(FIVE, '1,2,4,5')}; propose 1 c; deliver 1->2; drop; elect 3 4,5; settle 3,4,5; drop"
