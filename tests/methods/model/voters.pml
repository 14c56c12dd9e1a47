/* Who may vote: how a cluster is founded, joined, resized, repaired, healed and recovered.
 *
 * One process takes one atomic action at a time, for any member. No member is "down": an action names those who take
 * part, so every order of starts and every partition is covered. Raft is assumed, not checked: an election and a commit
 * are one step over a quorum. docs/internals/raft.md lists what is left out; checks.py sets the bounds and the switches.
 */

/* ---- Bounds. A set of members is a bit mask. ---- */

#ifndef N
#define N 3 /* machines, five at most */
#endif
#ifndef FOUNDERS
#define FOUNDERS ALL /* the voters in the configuration files, which are never edited */
#endif
#ifndef OBSERVERS
#define OBSERVERS 0 /* the other members in those files */
#endif
#ifndef ENTRIES
#define ENTRIES 10 /* room for the entries of all clusters, 14 at most; too little fails the check */
#endif
#ifndef WRITES
#define WRITES 1
#endif
#ifndef CHANGES
#define CHANGES 0 /* by the operator; bindings, promotions and the end of a joint change are free */
#endif
#ifndef WIPES
#define WIPES 0
#endif
#ifndef WIPED
#define WIPED ALL /* who may be wiped */
#endif
#ifndef DAMAGES
#define DAMAGES 0
#endif
#ifndef RECOVERIES
#define RECOVERIES 0
#endif
#ifndef LOSSES
#define LOSSES 0 /* a member finds that it cannot use its files, and keeps them */
#endif
#ifndef MOUNTS
#define MOUNTS 0 /* the last machine's volume is unmounted, or returns */
#endif

/* With HEALS the leader replaces members by itself. With TWIN a second process has the number of the last machine; with
 * SHARED_ADDRESS both answer at its address, and neither is ever cut off from the leader. With DEMOTES a voter may
 * become a learner first, as before its removal, and is promoted again if that does not follow. With
 * NEW_ADDRESS the leader may take the second process at its own address, whenever the first may be cut off. */

/* ---- Switches: each takes one rule out, and a check must then fail. ----
 *
 * NO_BINDINGS            a member knows only the incarnations that it has met; the founders have all met
 * GIVEN_UP_IS_FORGOTTEN  a member that was given up exits, and records nothing
 * REPAIR_BY_FILE         the configuration file says whether there is another voter
 * NO_FLOOR               a member under repair votes by what is left of its log
 * NO_PARTNER             the floor also holds between two voters
 * PARTNER_FROM_NOTHING   of two voters, the one under repair votes for any log
 * HIGHEST_SEED_WINS      seeds of different histories are compared by their zxids
 * STANDALONES_ARE_RANKED so are two directories that standalone servers ran on
 * LATE_SEED_JOINS        a seed that missed the founding is set aside unseen
 * NO_JUMP                zxids just continue after a restore or a recovery
 * ANY_ADDRESS            the leader takes a process that does not answer at the member's address
 * OLD_ADDRESS_RETURNS    the leader takes a process at the address that the member has left
 * EVICTS_CONNECTED       the leader replaces a member that is connected
 * SET_ASIDE_AT_ONCE      a member sets its files aside before a cluster has welcomed it
 * MEETING_IS_FORGOTTEN   an empty member that has met a cluster takes part in a bootstrap
 *
 * These two drop an assumption instead:
 *
 * FOUNDERS_ALL_WIPED     every voter in the files is wiped while later members still have the data
 * SURVIVOR_UNREACHABLE   old members start after a recovery and do not reach the survivor
 */

#define ARGUMENTS " m=%d p=%d set=%d head=%d\n", m, p, set, head
#include "common.pml"

/* ---- The committed entries of all clusters, in the order of their commits. Entry 0 is "no state". ---- */

typedef Entry {
    byte cluster;    /* named by its first entry */
    byte previous;
    short history;   /* the entries whose effect is in the state here, as a mask */
    byte zxid;
    byte members;
    byte voters;
    byte outgoing;   /* the old voters during a joint change */
    byte joining;    /* learners that are to be promoted */
    byte id[N];      /* raft ids, named by the entry that gave them out */
    byte binding[N]; /* incarnations; 0 is unbound */
    byte leader;     /* these two only if DAMAGES: who committed it, */
    byte settled     /* and the commit index when the term began or the configuration last changed */
}
Entry log[ENTRIES + 1];
byte last;

#define DECIDERS(k) (log[k].voters | log[k].outgoing)
#define MAJORITY(set, of) (2 * COUNT((set) & (of)) > COUNT(of))
#define QUORUM(set, k) (MAJORITY(set, log[k].voters) && (!log[k].outgoing || MAJORITY(set, log[k].outgoing)))
#define CLOCK (16 * last)

/* ---- The data directories. One with no cluster is blank, or a seed if it has a state. ---- */

#define RUNS 0
#define STOPPED 1  /* by the operator, for a recovery */
#define EXCLUDED 2 /* refuses to start */
#define REJOINS 3  /* knows of a cluster, and so may only join */

#define OLD_TERM 1
#define NEW_TERM 2

typedef Directory {
    byte incarnation;
    byte cluster;
    byte id;
    byte at;            /* its last committed entry */
    byte tail;          /* an uncommitted entry after that: 0, OLD_TERM or NEW_TERM */
    byte status;
    byte kept;          /* while it rejoins: the last committed entry in the files that it no longer uses */
    byte floor;         /* under repair: the END of its discarded log, */
    byte partner;       /* the other of two voters, as a set, */
    byte partner_floor  /* and the floor that holds for that one */
#ifdef NO_BINDINGS
    ; byte met[N]
#endif
}
Directory dir[N + 2]; /* then the last machine's other volume or process, and room for an exchange */

#define LAST (N - 1)
#define OTHER N

#define END(m) (2 * dir[m].at + (dir[m].tail != 0))
#define ACTIVE(m) (dir[m].cluster && dir[m].status == RUNS)
#define LISTED(k, m) (IN(log[k].members, m) && log[k].id[m] == dir[m].id)

/* ---- What the operator and the clients know, and the protocol does not. ---- */

byte current;      /* the cluster that the operator wants */
byte head;         /* its last entry */
short acknowledged;
byte survivors;    /* those that were recovered */
byte token;        /* the highest zxid that a client has seen */
bool pair_is_unsettled; /* a member was damaged before it had seen its present voters at work */
byte writes, changes, wipes, damages, recoveries, losses, mounts, replacements;
bool twin_holds_the_id; /* dir[LAST] is the process that was started second */

/* Who could win an election now, and the arguments of an action. All are 0 between actions. */
byte electable, m, p, set, before;

/* Scratch variables, which never live beyond one d_step. */
hidden byte i, j, k, view, votes, ok, best;
hidden byte no_acknowledged_write_is_lost, one_cluster_is_writable, tokens_only_grow;
hidden byte repair_does_not_deadlock, repair_follows_the_membership, newest_seed_is_kept;
hidden byte processes_do_not_take_turns, last_copy_is_kept, known_cluster_is_not_bootstrapped_again;

/* ---- The gate (peers/gate.py): whether a, which has applied entry k, accepts b. ---- */

#ifdef NO_BINDINGS
#define SAME_DIRECTORY(a, k, b) (!dir[a].met[b] || dir[a].met[b] == dir[b].incarnation)
#define NOTE(a, b) dir[a].met[b] = IN(WIPED, b) * dir[b].incarnation /* of the others there is only one */
#define MEET(a, b) NOTE(a, b); NOTE(b, a)
#else
#define SAME_DIRECTORY(a, k, b) (!log[k].binding[b] || log[k].binding[b] == dir[b].incarnation)
#define MEET(a, b) skip
#endif
#define ACCEPTS(a, k, b) (dir[b].id > k || (LISTED(k, b) && SAME_DIRECTORY(a, k, b)))
#define PEERS(a, b) (ACTIVE(a) && ACTIVE(b) && dir[a].cluster == dir[b].cluster)
#define LINKED(a, b) (PEERS(a, b) && ACCEPTS(a, dir[a].at, b) && ACCEPTS(b, dir[b].at, a))

/* ---- Elections (core/raft.py) and the invariants ---- */

#ifdef NO_FLOOR
#define FLOOR(voter, candidate) 0
#else
#define FLOOR(voter, candidate) (IN(dir[voter].partner, candidate) -> dir[voter].partner_floor : dir[voter].floor)
#endif

/* A member may not have applied its last entry, and then still has the configuration before it. */
#define LAGGING(m) (log[dir[m].at].previous -> log[dir[m].at].previous : dir[m].at)

/* Sets ok: whether i wins under the configuration of entry `view`. */
inline count_votes(lag) {
    votes = 0;
    EACH(j) {
        k = (lag -> LAGGING(j) : dir[j].at);
        votes = votes | (PEERS(i, j) && LISTED(view, j) && ACCEPTS(i, view, j) && ACCEPTS(j, k, i)
                         && END(i) >= END(j) && END(i) >= FLOOR(j, i)) << j
    }
    ok = IN(votes & DECIDERS(view), i) && QUORUM(votes, view)
}

inline check_elections() {
    EACH(i) {
        if
        :: ACTIVE(i) && dir[i].at && !dir[i].floor ->
            view = dir[i].at; count_votes(false); electable = electable | ok << i;
            if :: !ok -> count_votes(true) :: else fi;
            if :: !ok -> view = LAGGING(i); count_votes(true) :: else fi;
            CHECK(one_cluster_is_writable, !ok || dir[i].cluster == current);
            CHECK(no_acknowledged_write_is_lost, !ok || (log[dir[i].at].history & acknowledged) == acknowledged)
        :: else
        fi
    }
}

/* If every voter is there, one is under repair and another has every committed entry, somebody can be elected. */
inline check_repair() {
    votes = 0; best = 0; ok = 0;
    EACH(i) {
        if
        :: ACTIVE(i) && dir[i].cluster == current && IN(DECIDERS(head), i) && LISTED(head, i) ->
            votes = votes | BIT(i);
            best = best + (dir[i].floor != 0);
            ok = ok || (dir[i].at == head && !dir[i].floor)
        :: else
        fi
    }
    if
    :: votes == DECIDERS(head) && best == 1 && ok && !log[head].outgoing &&
       !(COUNT(votes) == 2 && pair_is_unsettled) ->
        CHECK(repair_does_not_deadlock, electable != 0);
        EACH(i) {
            if :: COUNT(votes) == 2 && dir[i].floor > 2 * head -> REACHED(vote_for_partner_below_floor) :: else fi
        }
    :: else
    fi
}

/* ---- Entries ---- */

/* The next entry of the current cluster, with the configuration unchanged. */
inline append() {
    last++;
    log[last].cluster = current;
    log[last].previous = head;
    log[last].history = log[head].history | BIT(last);
    log[last].zxid = log[head].zxid + 1;
    log[last].members = log[head].members;
    log[last].voters = log[head].voters;
    log[last].outgoing = log[head].outgoing;
    log[last].joining = log[head].joining;
    EACH(i) { log[last].id[i] = log[head].id[i]; log[last].binding[i] = log[head].binding[i] }
    head = last;
    acknowledge()
}

inline acknowledge() {
    CHECK(tokens_only_grow, log[head].zxid > token);
    token = log[head].zxid;
    acknowledged = acknowledged | BIT(head)
}

/* The first entry of a new cluster, from the state of m (replica/startup/from_seed.py). */
inline begin_cluster(jump) {
    last++;
    log[last].cluster = last;
    log[last].history = log[dir[m].at].history | BIT(last);
    log[last].zxid = log[dir[m].at].zxid + 1;
#ifndef NO_JUMP
    if :: jump -> log[last].zxid = CLOCK :: else fi;
#endif
    log[last].leader = N;
    current = last; head = last;
    dir[m].cluster = last; dir[m].at = last; dir[m].tail = 0; dir[m].status = RUNS;
    end_repair(m);
    acknowledge()
}

inline end_repair(a) {
    dir[a].floor = 0; dir[a].partner = 0; dir[a].partner_floor = 0
}

inline store(a, entry) {
    dir[a].at = entry; dir[a].tail = 0;
    if :: dir[a].floor && END(a) >= dir[a].floor -> end_repair(a); REACHED(repair_finished) :: else fi
}

inline choose(member) {
    if
    :: member = 0
#if N > 1
    :: member = 1
#endif
#if N > 2
    :: member = 2
#endif
#if N > 3
    :: member = 3
#endif
#if N > 4
    :: member = 4
#endif
    fi
}

/* Add a to `set`, or do not. */
#define PERHAPS(a, may) if :: a < N && !IN(set, a) && may(a % N) -> set = set | BIT(a) :: true fi
#define CHOOSE_SET(may) PERHAPS(0, may); PERHAPS(1, may); PERHAPS(2, may); PERHAPS(3, may); PERHAPS(4, may)

/* ---- Seeds. With SEEDS there was a cluster before, and each machine may start with one of its states. ---- */

#define BACKUP 1    /* an old backup */
#define NEWEST 2    /* the directory of the standalone server that has run since */
#define COPY 3      /* an old copy of that directory, on which another server has run, and written more */
#define REHEARSAL 4 /* the backup, restored and started once: old data with a high zxid */

inline earlier_life() {
    log[BACKUP].cluster = BACKUP; log[BACKUP].history = BIT(BACKUP); log[BACKUP].zxid = 1;
    log[NEWEST].cluster = BACKUP; log[NEWEST].history = BIT(BACKUP) | BIT(NEWEST); log[NEWEST].zxid = 2;
    log[COPY].cluster = BACKUP; log[COPY].history = BIT(BACKUP); log[COPY].zxid = 3;
    last = REHEARSAL;
    log[REHEARSAL].cluster = REHEARSAL; log[REHEARSAL].history = BIT(BACKUP); log[REHEARSAL].zxid = CLOCK
}

#define PERHAPS_SEED(a) if :: a < N -> if :: dir[a % N].at = BACKUP :: dir[a % N].at = NEWEST \
    :: dir[a % N].at = COPY :: dir[a % N].at = REHEARSAL :: true fi :: else fi

/* ---- Founding and joining (peers/bootstrap.py) ---- */

#define IN_FILES (FOUNDERS | OBSERVERS)
#define ANSWERS_BLANK(a) (IN(IN_FILES, a) && !dir[a].cluster)
#define SEED(a) dir[a].at

byte founding_seed;

/* The members in `set` have answered m that they are in no cluster. */
inline found() {
    ok = (set & FOUNDERS) == FOUNDERS;
    EACH(i) {
        if
        :: IN(set, i) ->
#ifndef MEETING_IS_FORGOTTEN
            ok = ok && dir[i].status != REJOINS;
#endif
            j = log[SEED(i)].zxid; k = log[SEED(m)].zxid;
            ok = ok && (j < k || (j == k && (i >= m || !IN(FOUNDERS, i))));
#ifndef HIGHEST_SEED_WINS
            if
            :: SEED(i) && SEED(m) && log[SEED(i)].cluster != log[SEED(m)].cluster ->
                ok = false; REACHED(seeds_of_two_histories_wait)
            :: else
            fi;
#endif
#ifndef STANDALONES_ARE_RANKED
            if :: SEED(i) == NEWEST && SEED(m) == COPY -> ok = false; REACHED(two_standalones_wait) :: else fi;
#endif
            skip
        :: else ->
            /* Assumed: a copy does not found while the original is at an observer that is away. */
            ok = ok && !(SEED(i) == NEWEST && SEED(m) == COPY)
        fi
    }
    /* Assumed: nobody empties every voter of the files while another member, or its volume, has the cluster. */
    EACH(i) {
#ifdef FOUNDERS_ALL_WIPED
        CHECK(one_cluster_is_writable, !ok || !IN(electable, i))
#else
        ok = ok && !dir[i].cluster && !dir[OTHER].cluster
#endif
    }
    if
    :: ok ->
        acknowledged = 0; token = 0;
        EACH(i) {
            if
            :: IN(set, i) ->
                CHECK(known_cluster_is_not_bootstrapped_again, dir[i].status != REJOINS);
                acknowledged = acknowledged | log[SEED(i)].history
            :: else
            fi
        }
        founding_seed = dir[m].at;
        token = (founding_seed -> log[NEWEST].zxid : 0);
        if :: founding_seed -> REACHED(found_from_seed) :: else -> REACHED(found_empty) fi;
        begin_cluster(founding_seed == BACKUP);
        dir[m].id = last;
        log[last].members = IN_FILES;
        log[last].voters = FOUNDERS;
        EACH(i) {
            log[last].id[i] = (IN(IN_FILES, i) -> last : 0);
            log[last].binding[i] = (IN(set, i) -> dir[i].incarnation : 0);
#ifdef NO_BINDINGS
            EACH(j) { if :: IN(set, i) && IN(set, j) -> MEET(i, j) :: else fi }
#endif
        }
    :: else
    fi
}

#ifdef NO_BINDINGS
#define WELCOMES(a, b) SAME_DIRECTORY(a, dir[a].at, b)
#else
#define WELCOMES(a, b) (log[dir[a].at].binding[b] == dir[b].incarnation)
#endif

/* a was listed at the founding, and its seed has more than the cluster began with (replica/members/cluster_state.py). */
#ifdef LATE_SEED_JOINS
#define WOULD_LOSE(k, a) false
#else
#define WOULD_LOSE(k, a) (SEED(a) && log[k].id[a] == log[k].cluster && \
    (log[SEED(a)].cluster != log[founding_seed].cluster || log[SEED(a)].zxid > log[founding_seed].zxid))
#endif

/* The files of m are moved away: a member that runs must have all that was acknowledged of them. */
inline set_aside() {
    ok = false;
    EACH(i) {
        ok = ok || (ACTIVE(i) && (log[dir[m].kept].history & acknowledged & ~log[dir[i].at].history) == 0)
    }
    CHECK(last_copy_is_kept, ok);
    dir[m].kept = 0;
    REACHED(files_set_aside)
}

/* The blank m reaches only p: any other answer could only make it wait. */
inline join() {
    k = dir[p].at;
    if
    :: !IN(log[k].members, m)
    :: IN(log[k].members, m) && !WELCOMES(p, m) ->
        if
        :: log[k].binding[m] -> REACHED(other_incarnation_denied)
        :: !log[k].binding[m] && WOULD_LOSE(k, m) -> REACHED(late_seed_denied)
        :: else -> REACHED(unbound_member_waits)
        fi;
#ifdef HEALS
        if :: !SEED(m) -> dir[m].status = REJOINS :: else fi
#endif
    :: IN(log[k].members, m) && WELCOMES(p, m) ->
        if
        :: dir[m].status == REJOINS -> REACHED(rejoined)
        :: SEED(m) && log[k].id[m] == log[k].cluster ->
            CHECK(newest_seed_is_kept, (log[dir[m].at].history & ~log[k].history) == 0);
            REACHED(seed_set_aside)
        :: else
        fi;
        if :: dir[m].kept -> set_aside() :: else fi;
        dir[m].cluster = dir[p].cluster; dir[m].id = log[k].id[m]; dir[m].status = RUNS;
        /* A founding member of a cluster that began empty knows the first configuration. */
        dir[m].at = (dir[m].id == dir[m].cluster && log[dir[m].id].history == BIT(dir[m].id) -> dir[m].id : 0);
        MEET(m, p);
        REACHED(joined)
    fi
}

/* p tells m that it was removed and added again (peers/gate.py). */
#define ADDED_AGAIN(m, p) (PEERS(m, p) && IN(log[dir[p].at].members, m) && log[dir[p].at].id[m] > dir[m].id)

inline make_blank(status_after) {
    dir[m].incarnation = (m == LAST && dir[OTHER].incarnation > dir[m].incarnation ->
        dir[OTHER].incarnation : dir[m].incarnation) + 1;
    dir[m].kept = 0;
    dir[m].cluster = 0; dir[m].id = 0; dir[m].at = 0; dir[m].tail = 0; dir[m].status = status_after;
    end_repair(m);
#ifdef NO_BINDINGS
    EACH(i) { dir[m].met[i] = 0 }
#endif
}

/* m must not take part with its files again. It asks to join under a new incarnation (replica/recovery/rejoin.py). */
inline rejoin() {
    best = dir[m].at;
    make_blank(REJOINS);
#ifdef HEALS
    dir[m].kept = best;
#endif
#ifdef SET_ASIDE_AT_ONCE
    set_aside();
#endif
    skip
}

inline copy_directory(to, from) {
    dir[to].incarnation = dir[from].incarnation; dir[to].cluster = dir[from].cluster; dir[to].id = dir[from].id;
    dir[to].at = dir[from].at; dir[to].status = dir[from].status; dir[to].kept = dir[from].kept;
    dir[from].incarnation = 0; dir[from].cluster = 0; dir[from].id = 0;
    dir[from].at = 0; dir[from].status = 0; dir[from].kept = 0
}

/* The last machine's other volume or process takes the place of the present one. Not together with DAMAGES. */
inline exchange() {
    copy_directory(N + 1, LAST); copy_directory(LAST, OTHER); copy_directory(OTHER, N + 1)
}

/* ---- Replication ---- */

/* p, which may be a deposed leader, sends m the next entry, or a snapshot. */
#define MAY_SEND(p, m) (dir[p].at > dir[m].at && IN(DECIDERS(dir[p].at), p) && LISTED(dir[p].at, m) && LINKED(p, m))

inline catch_up() {
    k = dir[p].at;
    do
    :: dir[m].at && log[k].previous != dir[m].at -> k = log[k].previous
    :: else -> break
    od;
    if :: dir[m].at -> REACHED(entry_sent) :: else -> REACHED(snapshot_sent) fi;
    store(m, k);
    MEET(m, p)
}

#define STORES(a) (dir[a].at == head && IN(DECIDERS(head), a) && LINKED(m, a))

/* The leader m has committed the entries after `before` on the members in `set`. */
inline committed() {
    EACH(j) {
        if :: IN(set, j) -> store(j, head); MEET(m, j) :: else fi
    }
#if DAMAGES
    ok = log[before].leader != m;
    k = head;
    do
    :: k != before ->
        log[k].leader = m;
        log[k].settled = (ok || DECIDERS(head) != DECIDERS(before) -> head : log[before].settled);
        k = log[k].previous
    :: else -> break
    od;
#endif
    if :: COUNT(DECIDERS(before)) == 5 -> REACHED(five_voters_commit) :: else fi
}

/* ---- Changes of the membership (replica/membership.py, replica/members/bindings.py) ---- */

inline remove(gone) {
    if
    :: COUNT(log[head].voters & (gone)) > 1 -> log[head].outgoing = log[head].voters; REACHED(joint_change)
    :: else -> log[head].members = log[head].members & ~(gone)
    fi;
    log[head].voters = log[head].voters & ~(gone);
    log[head].joining = log[head].joining & ~(gone)
}

inline add(added) {
    log[head].members = log[head].members | (added);
    log[head].joining = log[head].joining | (added);
    EACH(i) {
        if :: IN(added, i) -> log[head].id[i] = head; log[head].binding[i] = 0 :: else fi
    }
}

#define MAY_CHANGE (changes < CHANGES && !log[head].outgoing)
#define MAY_REMOVE(gone) (MAY_CHANGE && (log[head].members & (gone)) == (gone) && (log[head].voters & ~(gone)))
#define ABSENT (ALL & ~log[head].members)
#define WITH_NEXT(a) (BIT(a) | BIT((a + 1) % N))

#ifdef NO_BINDINGS
#define MAY_BIND(a) false
#else
#define MAY_BIND(a) (IN(log[head].members & ~DECIDERS(head), a) && !log[head].binding[a] && !dir[a].cluster && \
    !WOULD_LOSE(head, a))
#endif
#define MAY_PROMOTE(a) (IN(log[head].joining, a) && !log[head].outgoing && dir[a].at && LINKED(m, a))

/* The process with directory d asks for the id of member a, which belongs to another one (replica/members/replacement.py). */
#define APPLIES(a, d) (IN(log[head].members, a) && !log[head].outgoing && a != m && !dir[d].cluster && \
    log[head].binding[a] && log[head].binding[a] != dir[d].incarnation)

#if defined(SHARED_ADDRESS) || defined(ANY_ADDRESS) || defined(OLD_ADDRESS_RETURNS)
#define ANSWERS(is_twin) true
#elif defined(NEW_ADDRESS)
#define ANSWERS(is_twin) ((is_twin) || !twin_holds_the_id)
#else
#define ANSWERS(is_twin) (!(is_twin))
#endif
#if defined(SHARED_ADDRESS) && !defined(EVICTS_CONNECTED)
#define IS_CONNECTED(d) (log[head].binding[LAST] == dir[d].incarnation)
#else
#define IS_CONNECTED(d) false /* it may be cut off just now */
#endif
#define MAY_REPLACE(a) (APPLIES(a, a) && (a != LAST || (ANSWERS(twin_holds_the_id) && !IS_CONNECTED(OTHER))))
#define TWIN_MAY_REPLACE (APPLIES(LAST, OTHER) && ANSWERS(!twin_holds_the_id) && !IS_CONNECTED(LAST))

/* One entry removes the old raft id, and adds a learner that is bound to the new directory. */
inline replace_by_leader() {
    replacements++;
#ifdef NEW_ADDRESS
    CHECK(processes_do_not_take_turns, replacements <= wipes + losses + mounts + twin_holds_the_id);
#else
    CHECK(processes_do_not_take_turns, replacements <= wipes + losses + mounts);
#endif
    append();
    ok = IN(log[head].voters | log[head].joining, p);
    remove(BIT(p)); add(BIT(p));
    log[head].joining = log[head].joining & ~(!ok << p);
    log[head].binding[p] = dir[p].incarnation;
    REACHED(replaced_by_leader)
}

/* One entry. A change of the voters takes effect when it is applied, so the old quorum may commit a write after it. */
inline propose() {
    before = head;
    if
    :: p == 0 && writes < WRITES -> d_step { writes++; append(); REACHED(write) }
    :: p == 0 && MAY_CHANGE && COUNT(ABSENT) > 1 ->
        d_step { changes++; append(); best = ABSENT; add(best); REACHED(add_several) }
    :: p == 0 && log[head].outgoing ->
        d_step {
            append();
            log[head].members = log[head].members & ~(log[head].outgoing & ~log[head].voters);
            log[head].outgoing = 0;
            REACHED(leave_joint)
        }
#ifndef ONLY_GROW
    :: MAY_CHANGE && IN(ABSENT, p) -> d_step { changes++; append(); add(BIT(p)); REACHED(add_one) }
    :: MAY_REMOVE(BIT(p)) -> d_step { changes++; append(); remove(BIT(p)); REACHED(remove_one) }
    :: MAY_REMOVE(WITH_NEXT(p)) -> d_step { changes++; append(); remove(WITH_NEXT(p)) }
    :: MAY_REMOVE(BIT(p)) -> d_step { changes++; append(); remove(BIT(p)); add(BIT(p)); REACHED(replace) }
#endif
#ifdef DEMOTES
    :: MAY_REMOVE(BIT(p)) && IN(log[head].voters, p) ->
        d_step {
            changes++; append();
            log[head].voters = log[head].voters & ~BIT(p);
            log[head].joining = log[head].joining | BIT(p);
            REACHED(demote)
        }
#endif
#ifdef HEALS
    :: MAY_REPLACE(p) -> d_step { replace_by_leader() }
#endif
#ifdef TWIN
    :: p == LAST && TWIN_MAY_REPLACE ->
        d_step { exchange(); twin_holds_the_id = !twin_holds_the_id; replace_by_leader(); REACHED(twin_takes_over) }
#endif
    :: MAY_BIND(p) -> d_step { append(); log[head].binding[p] = dir[p].incarnation; REACHED(bind) }
    :: MAY_PROMOTE(p) ->
        d_step {
            append();
            log[head].joining = log[head].joining & ~BIT(p);
            log[head].voters = log[head].voters | BIT(p);
            REACHED(promote)
        }
    :: else
    fi;
#if DAMAGES
    if
    :: log[head].voters != log[before].voters && writes < WRITES ->
        d_step { writes++; append(); REACHED(write_committed_by_old_quorum) }
    :: true
    fi
#endif
}

/* ---- Repair (replica/recovery/repair.py) ---- */

/* Of two voters each stores all that is committed while one of them leads (replica/standing.py). */
inline find_partner() {
    k = dir[m].at;
    ok = true; /* whether m has applied every change of the voters in its log */
    j = k;
    do
    :: j != p -> j = log[j].previous; ok = ok && DECIDERS(j) == DECIDERS(k)
    :: else -> break
    od;
    pair_is_unsettled = pair_is_unsettled || !ok || !IN(DECIDERS(k), log[k].leader);
#ifndef NO_PARTNER
    if
    :: COUNT(DECIDERS(p)) == 2 && IN(DECIDERS(p), m) && IN(DECIDERS(p), log[k].leader) ->
        dir[m].partner = DECIDERS(p) & ~BIT(m);
#ifndef PARTNER_FROM_NOTHING
        /* If the partner led, m may have recorded any commit index: 0 is the worst case. */
        dir[m].partner_floor = (log[k].leader == m -> 2 * log[k].settled : 0)
#endif
    :: else
    fi
#endif
}

/* m finds its files damaged. DATA/standing has the membership of entry p, the last that it applied. */
inline damage() {
    damages++;
#ifdef REPAIR_BY_FILE
    ok = (FOUNDERS & ~BIT(m)) != 0;
#else
    ok = (DECIDERS(p) & ~BIT(m)) != 0;
#endif
    CHECK(repair_follows_the_membership, p != head || ok == ((DECIDERS(head) & ~BIT(m)) != 0));
    if
    :: dir[m].floor -> dir[m].at = 0; REACHED(damaged_again)
    :: !dir[m].floor && ok ->
        dir[m].floor = END(m);
        find_partner();
        dir[m].at = 0; dir[m].tail = 0;
        REACHED(repair_begun)
    :: else -> dir[m].status = EXCLUDED; REACHED(only_voter_keeps_its_files)
    fi
}

/* ---- Recovery (replica/recovery/quorum_loss.py) ---- */

/* Assumed: the survivor still is a member, and the operator has stopped all others. What it lacks is given up. */
#define MAY_RECOVER(a) (dir[a].cluster == current && dir[a].at && LISTED(head, a) && LISTED(dir[a].at, a))

inline recover() {
    recoveries++;
    survivors = survivors | BIT(m);
    EACH(i) {
        if :: ACTIVE(i) && dir[i].cluster == current -> dir[i].status = STOPPED :: else fi
    }
    if :: dir[m].at != head -> REACHED(recover_from_lagging_member) :: else fi;
    acknowledged = acknowledged & log[dir[m].at].history;
    begin_cluster(true);
    log[last].members = BIT(m); log[last].voters = BIT(m);
    log[last].id[m] = dir[m].id; log[last].binding[m] = dir[m].incarnation;
    REACHED(recover)
}

/* The stopped m starts. Assumed: if it has the survivor's address, it reaches the survivor this first time. */
inline come_back() {
    k = dir[m].at; ok = false; best = false;
    EACH(i) {
        if
        :: IN(survivors & log[k].members, i) ->
            best = true;
            ok = ok || dir[i].cluster > dir[m].cluster /* the new cluster's id names the old one */
        :: else
        fi
    }
#ifdef SURVIVOR_UNREACHABLE
    ok = false; best = false;
#endif
    if
    :: ok ->
#ifdef GIVEN_UP_IS_FORGOTTEN
        dir[m].status = RUNS; printf("given_up_and_restarted m=%d\n", m)
#else
        dir[m].status = EXCLUDED; REACHED(given_up)
#endif
    :: !best -> dir[m].status = RUNS; REACHED(old_member_does_not_know_the_survivor)
    :: else
    fi
}

/* ---- Every action, by any member, in any order ---- */

active proctype protocol() {
    atomic {
        d_step {
            EACH(i) { dir[i].incarnation = 1 }
            dir[OTHER].incarnation = 2
        }
#ifdef SEEDS
        d_step { earlier_life() }
        PERHAPS_SEED(0); PERHAPS_SEED(1); PERHAPS_SEED(2); PERHAPS_SEED(3); PERHAPS_SEED(4)
#endif
    }
    do
    :: atomic {
        d_step {
            check_elections();
#if DAMAGES
            check_repair();
#endif
            skip
        }
        choose(m);
        if
        :: IN(FOUNDERS, m) && !dir[m].cluster ->
            set = BIT(m); CHOOSE_SET(ANSWERS_BLANK); d_step { found() }
        :: IN(electable, m) ->
            set = BIT(m); CHOOSE_SET(STORES);
            if
            :: QUORUM(set, head) ->
                choose(p); propose();
                d_step { if :: head != before -> committed() :: else fi }
            :: else
            fi
        :: !dir[m].cluster || dir[m].at != head || !LISTED(head, m) ->
            choose(p);
            if
            :: !dir[m].cluster && ACTIVE(p) -> d_step { join() }
            :: MAY_SEND(p, m) -> d_step { catch_up() }
            :: ADDED_AGAIN(m, p) -> d_step { rejoin(); REACHED(added_again) }
            :: else
            fi
        :: wipes < WIPES && IN(WIPED, m) && head -> d_step { wipes++; make_blank(RUNS); REACHED(wipe) }
        :: losses < LOSSES && ACTIVE(m) -> d_step { losses++; rejoin(); REACHED(files_are_unusable) }
        :: mounts < MOUNTS && m == LAST && head ->
            d_step { mounts++; exchange(); if :: dir[m].cluster -> REACHED(volume_returns) :: else fi }
#if defined(HEALS) && RECOVERIES
        :: dir[m].status == EXCLUDED -> d_step { rejoin(); REACHED(given_up_member_asks_to_join) }
#endif
#if DAMAGES
        :: damages < DAMAGES && IN(electable, m) && !dir[m].tail ->
            if
            :: log[head].leader == m -> dir[m].tail = OLD_TERM
            :: dir[m].tail = NEW_TERM
            fi;
            printf("uncommitted_entry m=%d kind=%d\n", m, dir[m].tail)
        :: damages < DAMAGES && ACTIVE(m) && dir[m].at ->
            /* A leader has applied what it committed; a follower may be any way behind. */
            p = dir[m].at;
            do
            :: log[p].previous && log[p].leader != m -> p = log[p].previous
            :: break
            od;
            skip; d_step { damage() }
#endif
#if RECOVERIES
        :: recoveries < RECOVERIES && MAY_RECOVER(m) -> d_step { recover() }
        :: dir[m].status == STOPPED -> d_step { come_back() }
#endif
        :: else
        fi;
        d_step { electable = 0; m = 0; p = 0; set = 0; before = 0 }
    }
    od
}
