/* Starts with a wrong member number: which data directories are empty, and may take another number.
 *
 * Three machines form a cluster once each has its right number. Before that, each may run as a standalone server. The
 * cluster commits one entry of its own, such as a change of the membership, and then one client's write.
 * docs/internals/raft.md lists what is left out; checks.py sets the switches.
 *
 * ---- Switches: each takes one rule out, and a check must then fail. ----
 *
 * NUMBER_IS_FINAL    a directory keeps the number of its first start
 * VOTE_IS_NOTHING    one that has voted counts as empty
 * WRITE_IS_NOTHING   so does one that has a client's write
 * KEEPS_INCARNATION  the incarnation outlives the change of number
 */

#define N 3
#define ARGUMENTS " m=%d p=%d wrong=%d\n", m, p, wrong
#include "common.pml"

#define CLIENT_WRITE 2

/* Sets of directories. */
byte wrong;   /* has another number than that of its machine */
byte bound;   /* has the incarnation that the membership binds to its machine's number */
byte voted;   /* in the cluster */
byte written; /* has a client's write */
byte at[N];   /* the number of entries in its log */

bool is_founded;
byte leader = N, head;

byte m, p; /* the arguments of an action; 0 between actions */
hidden byte no_acknowledged_write_is_lost, refusal_protects_something, elected_cluster_keeps_its_quorum;

#if defined(NUMBER_IS_FINAL)
#define IS_EMPTY false
#elif defined(VOTE_IS_NOTHING)
#define IS_EMPTY (!IN(written, m))
#elif defined(WRITE_IS_NOTHING)
#define IS_EMPTY (!IN(voted, m))
#else
#define IS_EMPTY (!IN(voted | written, m))
#endif

#define PAIR (BIT(m) | BIT(p))
#define LINKED ((bound & ~wrong & PAIR) == PAIR)

inline renumber() {
    REACHED(renumbered);
    CHECK(no_acknowledged_write_is_lost, !IN(written, m));
    wrong = wrong ^ BIT(m); voted = voted & ~BIT(m); at[m] = 0;
#ifndef KEEPS_INCARNATION
    bound = bound & ~BIT(m);
#endif
    CHECK(elected_cluster_keeps_its_quorum, leader == N || 2 * COUNT(bound) > N)
}

inline elect() {
    leader = m; voted = voted | PAIR;
    REACHED(votes);
    CHECK(no_acknowledged_write_is_lost, at[m] == head)
}

inline commit() {
    head++; at[m] = head; at[p] = head;
    written = written | (head == CLIENT_WRITE) * PAIR;
    REACHED(stores)
}

active proctype protocol() {
    select(wrong : 0 .. 7);
    do
    :: atomic {
        if :: m = 0 :: m = 1 :: m = 2 fi;
        if :: p = (m + 1) % N :: p = (m + 2) % N fi;
        if
        :: d_step { IS_EMPTY -> renumber() }
        :: d_step { !IS_EMPTY -> REACHED(number_refused); CHECK(refusal_protects_something, IN(voted | written, m)) }
        :: d_step { !is_founded -> written = written | BIT(m); REACHED(standalone_write) }
        :: d_step { !is_founded && !wrong -> is_founded = true; bound = ALL; REACHED(founded) }
        :: d_step { LINKED && at[m] >= at[p] -> elect() }
        :: d_step { LINKED && leader == m && head < CLIENT_WRITE -> commit() }
        fi;
        m = 0; p = 0
    }
    od
}
