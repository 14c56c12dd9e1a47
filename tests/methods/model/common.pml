/* What the models share. Each defines N, its number of members, and ARGUMENTS, what a counterexample prints of an action. */

/* A set of members or entries is a bit mask. */
#define ALL ((1 << N) - 1)
#define BIT(m) (1 << (m))
#define IN(set, m) (((set) >> (m)) & 1)
#define COUNT(set) (IN(set, 0) + IN(set, 1) + IN(set, 2) + IN(set, 3) + IN(set, 4))
#define EACH(m) for (m : 0 .. N - 1)

/* Spin reports the text of the assertion, which is thus the invariant's name. */
#define CHECK(invariant, condition) invariant = (condition); assert(invariant)

/* A line of a counterexample, and reported once by a search. The runner fails unless some check reaches each of them. */
#define REACHED(name) printf(#name); printf(ARGUMENTS); \
    c_code { static int seen; if (!seen) { seen = 1; puts("reached " #name); } }
