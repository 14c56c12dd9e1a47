/* Copies of data directories that run beside their originals (peers/holders.py, peers/placement.py).
 *
 * Processes 0 to 2 are a cluster, and 3 to 5 run on copies of their directories. Each has an address of its own. They
 * start and stop at any time, and a copied cluster's probes may be lost, so the network may open late.
 * There are no logs: the question is who talks to whom.
 * docs/internals/raft.md lists what is left out; checks.py sets the bounds and the switches.
 */

#define N 3

/* The files of the copies list only copies. With SINGLE_MOVES, the addresses in their membership change one by one.
 * With SINGLE there is one copy, of the last member, and its file lists the original cluster.
 * It may also have news for that cluster: that it was given up, or a member added again.
 *
 * ---- Switches: each takes one rule out, and a check must then fail. ----
 *
 * LAST_CALLER_WINS  a second process with a raft id displaces the first
 * RIVAL_IS_BELIEVED its news counts before it is refused
 * NO_PROBE          a member does not look at its address in the membership
 * DIALS_MEMBERSHIP  it dials the membership's addresses, whatever its file says
 * MOVE_IS_FORGOTTEN the addresses that it has left behind are not stored
 */

#define ARGUMENTS " m=%d p=%d running=%d\n", m, p, running
#include "common.pml"

#define NUMBER(a) ((a) % N)
#define IS_COPY(a) ((a) >= N)
#define TWIN(a) (((a) + N) % (2 * N))

byte running = ALL;
byte moved[2 * N]; /* the numbers that its membership has at the copy's address */
byte keeps_to_file; /* the processes that have left addresses of their membership behind */

/* What a process forgets when it stops. */
byte holders[2 * N]; /* the processes that it is connected to, and that answer */
byte callers[2 * N]; /* the processes of the other side that have announced their addresses to it */

bool started_beside_original;

byte m, p; /* the arguments of an action; 0 between actions */
hidden byte i;
hidden byte copied_cluster_stays_apart, holder_keeps_its_id, rival_changes_no_standing, copy_yields_to_its_original;

#ifdef SINGLE
#define EXISTS(a) (!IS_COPY(a) || NUMBER(a) == N - 1)
#define IN_FILE(a, b) (!IS_COPY(b))
#else
#define EXISTS(a) true
#define IN_FILE(a, b) (IS_COPY(a) == IS_COPY(b))
#endif

/* ---- Whom m dials ---- */

#define IN_MEMBERSHIP(a, b) (IN(moved[a], NUMBER(b)) == IS_COPY(b))
#define AGREE(a, b) (IN_FILE(a, b) == IN_MEMBERSHIP(a, b))
#define KEPT(a) (AGREE(a, NUMBER(a + 1)) + AGREE(a, NUMBER(a + 2))) /* the others that its file leaves where they were */
#define DIALS (IN_FILE(m, p) || IN(callers[m], p) || (IN_MEMBERSHIP(m, p) && !IN(keeps_to_file, m)))

/* A start that ends at the probe changes nothing, so it is no action. Assumed: a single copy's probe is not lost. */
#if defined(SINGLE) && !defined(NO_PROBE)
#define PASSES_PROBE (IN_MEMBERSHIP(m, m) || !IN(running, TWIN(m)))
#else
#define PASSES_PROBE true
#endif

inline start() {
    running = running | BIT(m);
#ifndef DIALS_MEMBERSHIP
    keeps_to_file = keeps_to_file | (!IN_MEMBERSHIP(m, m) && 2 * KEPT(m) <= N - 1) << m;
#endif
#ifdef SINGLE
    started_beside_original = started_beside_original || (IS_COPY(m) && IN(running, TWIN(m)));
#endif
    REACHED(process_starts)
}

inline stop() {
    running = running & ~BIT(m);
#ifdef MOVE_IS_FORGOTTEN
    keeps_to_file = keeps_to_file & ~BIT(m);
#endif
    holders[m] = 0; callers[m] = 0;
    for (i : 0 .. 2 * N - 1) { holders[i] = holders[i] & ~BIT(m) }
    started_beside_original = started_beside_original && NUMBER(m) != N - 1;
    REACHED(process_stops)
}

/* ---- The handshake (peers/gate.py) ---- */

#define HAS_RIVAL (IN(holders[p], TWIN(m)) || IN(holders[m], TWIN(p)))
#define MEETS (IN(running, m) && IN(running, p) && NUMBER(m) != NUMBER(p) && DIALS)

#ifdef LAST_CALLER_WINS
#define IS_REFUSED false
#else
#define IS_REFUSED HAS_RIVAL
#endif
#ifdef RIVAL_IS_BELIEVED
#define NEWS_COUNTS true
#else
#define NEWS_COUNTS (!HAS_RIVAL)
#endif

/* From here on the two exchange Raft messages. */
inline connect() {
    if
    :: IS_COPY(m) == IS_COPY(p) -> REACHED(connected)
    :: else ->
        REACHED(copy_takes_part);
#ifdef SINGLE
        CHECK(copy_yields_to_its_original, !started_beside_original);
#else
        CHECK(copied_cluster_stays_apart, false);
#endif
        callers[p] = callers[p] | BIT(m)
    fi;
    CHECK(holder_keeps_its_id, !HAS_RIVAL);
    holders[m] = holders[m] | BIT(p); holders[p] = holders[p] | BIT(m)
}

inline disconnect() {
    holders[m] = holders[m] & ~BIT(p); holders[p] = holders[p] & ~BIT(m);
    REACHED(connection_falls_silent)
}

/* m applies a change of addresses, which it has committed with p or got from p (membership/file_changes.py). */
inline move() {
#ifdef SINGLE_MOVES
    moved[m] = moved[m] | moved[p] | BIT(NUMBER(m));
#else
    moved[m] = ALL;
#endif
    keeps_to_file = keeps_to_file & ~((KEPT(m) == N - 1) << m);
    REACHED(cluster_moves)
}

/* ---- Every action, by any process, in any order ---- */

active proctype protocol() {
    do
    :: atomic {
        select(m : 0 .. 5);
        select(p : 0 .. 5);
        if
        :: d_step { m == p && EXISTS(m) && !IN(running, m) && PASSES_PROBE -> start() }
        :: d_step { m == p && IN(running, m) -> stop() }
        :: d_step { MEETS && !IS_REFUSED -> connect() }
        :: d_step { MEETS && IS_REFUSED -> REACHED(rival_is_refused) }
        :: d_step { IN(holders[m], p) -> disconnect() }
#ifdef SINGLE
        :: d_step {
            MEETS && IS_COPY(m) != IS_COPY(p) && NEWS_COUNTS ->
            REACHED(news_is_believed);
            CHECK(rival_changes_no_standing, !HAS_RIVAL)
        }
#else
        :: d_step { IS_COPY(m) && IN(holders[m], p) -> move() }
#endif
        :: else
        fi;
        m = 0; p = 0
    }
    od
}
