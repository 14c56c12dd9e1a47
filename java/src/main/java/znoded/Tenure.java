package znoded;

import znoded.Lease.Standing;

/**
 * Decides whether a lease is safe, in jeopardy or lost, as znoded/library_core/tenure.py does without a grace
 * period. Times are those of {@link System#nanoTime}, and are passed in.
 *
 * <p>Nobody else can have the lock until one session timeout after the last answered request was sent.
 */
final class Tenure {
    private long confirmedNs;
    private long timeoutNs;
    private Long contactLostNs;
    private boolean hasEnded;

    Tenure(long confirmedNs, long timeoutNs) {
        this.confirmedNs = confirmedNs;
        this.timeoutNs = timeoutNs;
    }

    /** LOST is final. */
    Standing standing(long nowNs) {
        hasEnded |= nowNs - confirmedNs >= timeoutNs;
        if (hasEnded) {
            return Standing.LOST;
        }
        return contactLostNs != null || nowNs - confirmedNs >= timeoutNs / 2 ? Standing.JEOPARDY : Standing.SAFE;
    }

    /** Returns the time until the lease needs its next confirmation. It gets four in each session timeout. */
    long dueInNs(long nowNs) {
        return contactLostNs != null ? 0 : confirmedNs + timeoutNs / 4 - nowNs;
    }

    /** Records that the connection broke, so that the lease is in jeopardy until a later request confirms it. */
    void contactLost(long nowNs) {
        if (contactLostNs == null) {
            contactLostNs = nowNs;
        }
    }

    /** Records that the reply to a request sent at {@code sentNs} showed the lock as held. Ignored once it is lost. */
    void confirm(long sentNs, long nowNs, long grantedNs) {
        if (standing(nowNs) == Standing.LOST) {
            return;
        }
        confirmedNs += Math.max(0, sentNs - confirmedNs);
        timeoutNs = grantedNs;
        if (contactLostNs != null && sentNs - contactLostNs >= 0) {
            contactLostNs = null;
        }
    }
}
