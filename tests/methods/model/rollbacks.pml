/* Rolled-back data directories among three voters (replica/members/rollbacks.py).
 *
 * A rollback takes back the term and the vote as well as the log, so this model has terms, uncommitted entries and
 * leaders that do not know that they are deposed. An election and a commit are each one step of two members.
 * docs/internals/raft.md lists what is left out; checks.py sets the bounds and the switches.
 */

#define N 3
#ifndef ENTRIES
#define ENTRIES 3 /* of all leaders together, 7 at most; each election appends one */
#endif
#ifndef RESTORED
#define RESTORED 0 /* who is copied once, at any time, and later rolled back to the copy */
#endif
#ifndef RESTARTS
#define RESTARTS 0 /* without a rollback */
#endif

/* With NOTICES a leader remembers what its followers stored, and one member may stop for good before the rollback.
 *
 * ---- Switches: each takes one rule out, and a check must then fail. ----
 *
 * NO_FLOOR          a member votes by its own log alone
 * FLOOR_IS_AN_INDEX the term of the committed entry is not compared
 * FLOOR_IS_LOG_END  uncommitted entries of the others count too
 * KEEPS_OLD_TERM    a member does not enter the term of the committed entry
 * ALWAYS_NEW_ID     a follower gives up its raft id although the leader has no quorum without it
 * LEADER_WINS       a member that conflicts with the leader takes the leader's log
 *
 * These drop an assumption instead:
 *
 * ANY_TERM          a rollback may take back a term of which no commit is known
 * UNSEEN            a rolled-back member may reach nobody. Writes are then lost, and only the files are checked
 */

#define ARGUMENTS " m=%d p=%d term=%d end=%d\n", m, p, dir[m].term, dir[m].end
#include "common.pml"

/* ---- All entries that were ever appended, as a tree. A log is named by its last entry; the empty one is 0. ---- */

typedef Entry {
    byte term;
    byte index;
    byte history /* this entry and those before it, as a mask */
}
Entry entry[ENTRIES + 1];
byte last;

#define INCLUDES(a, entries) ((entry[a].history & (entries)) == (entries))
#define HAS(a, b) INCLUDES(a, entry[b].history)
#define RANK(a) (8 * entry[a].term + entry[a].index)

typedef Directory {
    byte term; /* in which it has voted, or never will */
    byte end;
    byte commit
}
Directory dir[N], copy[N];
byte retired; /* those that have given up their raft ids */

/* What a process forgets when it stops. */
byte leaders;
byte floor[N];     /* what another member had committed at its start */
byte match[N * N]; /* of a leader and a follower */

/* What the operator and the clients know. */
byte acknowledged, copied, restored, stopped, restarts;

byte m, p; /* the arguments of an action; 0 between actions */
hidden byte no_acknowledged_write_is_lost, commits_form_one_history, committed_entries_are_kept, a_quorum_can_elect;

#define THIRD (3 - m - p)
#define BOTH(set) (IN(set, m) && IN(set, p))
#define VOTERS (ALL & ~stopped & ~retired)
#define CONFLICT (!HAS(dir[m].commit, dir[p].commit) && !HAS(dir[p].commit, dir[m].commit))

#ifdef UNSEEN
#define CHECK_LEADER(invariant) skip
#else
#define CHECK_LEADER(invariant) CHECK(invariant, INCLUDES(dir[m].end, acknowledged))
#endif

/* ---- Elections (core/raft.py) ---- */

#if defined(NO_FLOOR)
#define REACHES_FLOOR(a) true
#elif defined(FLOOR_IS_AN_INDEX)
#define REACHES_FLOOR(a) (entry[dir[m].end].index >= entry[floor[a]].index)
#else
#define REACHES_FLOOR(a) (RANK(dir[m].end) >= RANK(floor[a]))
#endif
#define UP_TO_DATE (RANK(dir[m].end) >= RANK(dir[p].end))
#define MAY_WIN (BOTH(VOTERS) && !CONFLICT && UP_TO_DATE && REACHES_FLOOR(m) && REACHES_FLOOR(p))

inline follow(a, new_term) {
    dir[a].term = new_term;
    leaders = leaders & ~BIT(a);
    match[N * a] = 0; match[N * a + 1] = 0; match[N * a + 2] = 0
}

inline append() {
    last++;
    entry[last].term = dir[m].term;
    entry[last].index = entry[dir[m].end].index + 1;
    entry[last].history = entry[dir[m].end].history | BIT(last);
    dir[m].end = last
}

inline elect() {
    dir[m].term++; follow(p, dir[m].term);
    leaders = leaders | BIT(m);
    REACHED(elected);
    CHECK_LEADER(no_acknowledged_write_is_lost);
    append()
}

/* Any two that run can elect the better log, unless that has lost entries, or one waits for an id that it can get. */
inline check_progress() {
    CHECK(a_quorum_can_elect, MAY_WIN || !BOTH(~stopped) || !UP_TO_DATE ||
        (restored && !INCLUDES(dir[m].end, acknowledged)) || (retired && COUNT(VOTERS) == 2))
}

/* ---- Replication from the leader m to p ---- */

#define LEADS (IN(leaders, m) && BOTH(VOTERS) && dir[m].term >= dir[p].term)
#define LOST_TAIL (!HAS(dir[p].end, match[N * m + p]))

#ifdef LEADER_WINS
#define ACCEPTS (HAS(dir[m].end, dir[p].commit) || CONFLICT)
#else
#define ACCEPTS HAS(dir[m].end, dir[p].commit)
#endif
#ifdef ALWAYS_NEW_ID
#define MAY_RETIRE true
#else
#define MAY_RETIRE IN(VOTERS, THIRD) /* the third may be cut off just now, so p may always keep its id instead */
#endif

/* p hears of this commit only with the next step. */
inline replicate() {
    if :: LOST_TAIL -> REACHED(catches_up_under_its_id) :: else -> REACHED(committed) fi;
    CHECK(committed_entries_are_kept, HAS(dir[m].end, dir[p].commit));
    CHECK_LEADER(commits_form_one_history);
    follow(p, dir[m].term);
    dir[p].end = dir[m].end;
    dir[p].commit = (HAS(dir[m].commit, dir[p].commit) -> dir[m].commit : dir[p].commit);
    dir[m].commit = dir[m].end;
    acknowledged = acknowledged | entry[dir[m].end].history;
#ifdef NOTICES
    match[N * m + p] = dir[m].end;
    if :: IN(retired, THIRD) -> assign(dir[THIRD], dir[m]); retired = 0; REACHED(gets_a_new_id) :: else fi;
#endif
    skip
}

/* ---- Starts. m reaches only p: a further answer could only raise its floor. ---- */

inline assign(to, from) {
    to.term = from.term; to.end = from.end; to.commit = from.commit
}

inline start() {
    follow(m, dir[m].term);
#if defined(FLOOR_IS_LOG_END)
    floor[m] = dir[p].end;
#elif !defined(UNSEEN)
    floor[m] = dir[p].commit;
#endif
#ifndef KEEPS_OLD_TERM
    /* The code leaves the vote free, but no candidate of that term reaches the floor. */
    dir[m].term = (entry[floor[m]].term > dir[m].term -> entry[floor[m]].term : dir[m].term);
#endif
    skip
}

/* Assumed: p knows all that is committed, and the copy or that commit gives m its term back. */
#define KNOWS_COMMITS (BOTH(VOTERS) && INCLUDES(dir[p].commit, acknowledged))
#if defined(UNSEEN)
#define MAY_ROLL_BACK true
#elif defined(ANY_TERM)
#define MAY_ROLL_BACK KNOWS_COMMITS
#else
#define MAY_ROLL_BACK (KNOWS_COMMITS && (copy[m].term == dir[m].term || entry[dir[p].commit].term >= dir[m].term))
#endif

inline roll_back() {
    restored = restored | BIT(m);
    assign(dir[m], copy[m]);
    copy[m].term = 0; copy[m].end = 0; copy[m].commit = 0;
    start();
    REACHED(rolled_back)
}

/* ---- Every action, by any two members, in any order ---- */

active proctype protocol() {
    do
    :: atomic {
        if :: m = 0 :: m = 1 :: m = 2 fi;
        if :: p = (m + 1) % N :: p = (m + 2) % N fi;
        if
        :: d_step { last < ENTRIES && !IN(leaders, m) && dir[m].term >= dir[p].term && MAY_WIN -> elect() }
        :: d_step { last < ENTRIES && IN(leaders & VOTERS, m) -> append(); REACHED(appended) }
        :: d_step { dir[p].term > dir[m].term && BOTH(VOTERS) && !CONFLICT -> follow(m, dir[p].term); REACHED(later_term) }
        :: d_step { LEADS && ACCEPTS -> replicate() }
        :: d_step { IN(RESTORED & ~copied, m) -> copied = copied | BIT(m); assign(copy[m], dir[m]); REACHED(copied) }
        :: d_step { IN(copied & ~restored, m) && MAY_ROLL_BACK -> roll_back() }
        :: d_step { restarts < RESTARTS -> restarts++; start(); REACHED(restarted) }
#ifdef NOTICES
        :: d_step { LEADS && LOST_TAIL && MAY_RETIRE -> retired = BIT(p); follow(p, 0); REACHED(gives_up_its_id) }
        :: d_step { !stopped && !restored -> stopped = BIT(m); follow(m, dir[m].term); REACHED(stops_for_good) }
#endif
#ifdef UNSEEN
        :: d_step { if :: CONFLICT -> REACHED(commits_conflict) :: else fi }
#else
        :: d_step { check_progress() }
#endif
        fi;
        m = 0; p = 0
    }
    od
}
