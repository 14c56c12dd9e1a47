package znoded;

import static java.util.concurrent.TimeUnit.NANOSECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.Closeable;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import org.apache.curator.RetryPolicy;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.imps.CuratorFrameworkState;
import org.apache.curator.retry.RetryForever;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** A thread that repeats a round, with a pause of a second, until it or the client is closed. It logs failures. */
final class Loop implements Closeable {
    interface Round {
        void run(Loop loop) throws Exception;
    }

    /** The policy for a round's requests, which wait through any outage. */
    static final RetryPolicy THROUGH_OUTAGES = new RetryForever(200);
    /** The time that the application's code gets to end after an interrupt. */
    static final long STOP_TIMEOUT_NS = SECONDS.toNanos(10);

    private static final Logger LOG = LoggerFactory.getLogger(Loop.class);
    private static final long PAUSE_MS = 1_000;
    /** A failure is not logged within this time of one of the same class. */
    private static final long REPEAT_NS = SECONDS.toNanos(60);

    final Thread thread;
    /** Completes in the loop's thread after the last round. Nothing of this class interrupts its actions. */
    final CompletableFuture<Void> ended = new CompletableFuture<>();
    /** What keeps the rounds from taking part, such as an ACL, or null. The round sets it. */
    volatile Exception refusal;

    private final CuratorFramework client;
    private final Round round;
    private volatile boolean isStopped;
    /** When each class of failure was last logged. */
    private final Map<Class<?>, Long> loggedNs = new HashMap<>();

    // The monitor guards the rest.
    private boolean isInterruptible;
    /** The warning that the round ignores an interrupt. Null until it is interrupted. */
    private Future<?> warning;

    Loop(CuratorFramework client, String name, Round round) {
        this.client = client;
        this.round = round;
        this.thread = new Thread(this::run, name);
    }

    boolean isOpen() {
        return !isStopped && client.getState() != CuratorFrameworkState.STOPPED;
    }

    /** Interrupts the round, and logs it if it still runs 10 s later. */
    synchronized void interrupt() {
        if (!isInterruptible) {
            return;
        }
        thread.interrupt();
        if (warning == null) {
            warning = Background.TIMER.schedule(
                    () -> LOG.warn("{} still runs: the application's code ignores the interrupt", thread.getName()),
                    STOP_TIMEOUT_NS, NANOSECONDS);
        }
    }

    /** Keeps interrupts from the rest of the round, so that it can clean up. The round calls it. */
    synchronized void shield() {
        isInterruptible = false;
        Thread.interrupted();
        if (warning != null) {
            warning.cancel(false);
            warning = null;
        }
    }

    /** Interrupts the round, and begins no other. It does not wait. */
    synchronized void stop() {
        if (!isStopped) {
            isStopped = true;
            interrupt();
        }
    }

    /** Waits for the thread until a time of System.nanoTime. An interrupt ends the wait, and stays set. */
    void join(long endNs) {
        try {
            NANOSECONDS.timedJoin(thread, endNs - System.nanoTime());
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Stops the loop, and waits up to 10 s for it. */
    @Override
    public void close() {
        stop();
        join(System.nanoTime() + STOP_TIMEOUT_NS);
    }

    private synchronized boolean beginRound() {
        isInterruptible = isOpen();
        return isInterruptible;
    }

    private void run() {
        for (long pauseMs = 0; beginRound(); pauseMs = PAUSE_MS) {
            try {
                Thread.sleep(pauseMs);
                round.run(this);
            } catch (Throwable failure) {
                Long lastNs = loggedNs.get(failure.getClass());
                if (isOpen() && (lastNs == null || System.nanoTime() - lastNs >= REPEAT_NS)) {
                    loggedNs.put(failure.getClass(), System.nanoTime());
                    LOG.warn("{} failed, and tries again every second", thread.getName(), failure);
                }
            }
            shield();
        }
        ended.complete(null);
    }
}
