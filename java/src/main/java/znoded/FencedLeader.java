package znoded;

import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.imps.CuratorFrameworkState;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** A candidate in an election, which it can share with Python's FencedElection. A leader's epoch is its token. */
public final class FencedLeader implements AutoCloseable {
    /** The leader's work. */
    public interface Task {
        /** Leads until it returns or throws. Call {@code lease.token()} before each piece of work. */
        void lead(Lease lease) throws Exception;
    }

    private static final Logger LOG = LoggerFactory.getLogger(FencedLeader.class);
    private static final long REQUEUE_PAUSE_MS = 1_000;
    private static final long CLOSE_TIMEOUT_MS = 10_000;

    private final CuratorFramework client;
    private final FencedMutex mutex;
    private final Task task;
    private final Thread thread;
    private volatile boolean isClosed;

    /** Makes a candidate that shows {@code identifier} to others. It joins the election at {@link #start}. */
    public FencedLeader(CuratorFramework client, String path, String identifier, Task task) {
        this.client = client;
        this.mutex = new FencedMutex(client, path, identifier);
        this.task = task;
        this.thread = new Thread(this::campaign, "candidate for " + path);
    }

    /** Joins the election in a new thread, and again after each term, until this or the client is closed. */
    public void start() {
        thread.start();
    }

    /** Interrupts the task, and waits up to 10 s for it. The leader resigns only when the task has ended. */
    @Override
    public void close() {
        isClosed = true;
        thread.interrupt();
        try {
            thread.join(CLOSE_TIMEOUT_MS);
            if (thread.isAlive()) {
                LOG.warn("{} still runs: its task ignores the interrupt, or no server answers", thread.getName());
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private void campaign() {
        for (long pauseMs = 0; isCandidate(); pauseMs = REQUEUE_PAUSE_MS) {
            try {
                Thread.sleep(pauseMs);
                leadOneTerm();
            } catch (Throwable failure) {
                if (isCandidate()) {
                    LOG.warn("{} failed, and queues again", thread.getName(), failure);
                }
            }
        }
    }

    private boolean isCandidate() {
        return !isClosed && client.getState() != CuratorFrameworkState.STOPPED;
    }

    private void leadOneTerm() throws Exception {
        mutex.acquire();
        try {
            if (isCandidate()) {
                task.lead(mutex.lease());
            }
        } finally {
            Thread.interrupted(); // a pending interrupt would cut the release short
            mutex.release();
        }
    }
}
