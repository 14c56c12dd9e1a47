package znoded;

/** The pauses between tries that make no progress: none at first, then 10 ms, doubling up to 1 s. */
final class Backoff {
    private static final long FIRST_PAUSE_MS = 10;
    private static final long MAX_PAUSE_MS = 1_000;

    private long pauseMs;

    long nextMs() {
        long current = pauseMs;
        pauseMs = Math.min(Math.max(2 * pauseMs, FIRST_PAUSE_MS), MAX_PAUSE_MS);
        return current;
    }

    void reset() {
        pauseMs = 0;
    }
}
