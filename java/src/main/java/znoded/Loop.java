package znoded;

import java.io.Closeable;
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

    private static final Logger LOG = LoggerFactory.getLogger(FencedLeader.class);
    private static final long PAUSE_MS = 1_000;
    private static final long CLOSE_TIMEOUT_MS = 10_000;

    final Thread thread;

    private final CuratorFramework client;
    private final Round round;
    private volatile boolean isClosed;
    private String lastFailure;

    Loop(CuratorFramework client, String name, Round round) {
        this.client = client;
        this.round = round;
        this.thread = new Thread(this::run, name);
    }

    boolean isOpen() {
        return !isClosed && client.getState() != CuratorFrameworkState.STOPPED;
    }

    /** Records that the round got past its last failure. Until then, repeats of that failure are not logged. */
    void madeProgress() {
        lastFailure = null;
    }

    /** Interrupts the round, and waits up to 10 s for it. */
    @Override
    public void close() {
        isClosed = true;
        thread.interrupt();
        try {
            thread.join(CLOSE_TIMEOUT_MS);
            if (thread.isAlive()) {
                LOG.warn("{} still runs: the application's code ignores the interrupt", thread.getName());
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private void run() {
        for (long pauseMs = 0; isOpen(); pauseMs = PAUSE_MS) {
            try {
                Thread.sleep(pauseMs);
                round.run(this);
            } catch (Throwable failure) {
                if (isOpen() && !failure.toString().equals(lastFailure)) {
                    LOG.warn("{} failed, and tries again every second", thread.getName(), failure);
                }
                lastFailure = failure.toString();
            }
        }
    }
}
