package znoded;

import static java.util.concurrent.TimeUnit.NANOSECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher;

/** A watcher that one thread waits for. A watch can be lost without an event, so a wait ends after about a minute. */
final class Wakeup implements Watcher, AutoCloseable {
    private static final long VERIFY_NS = SECONDS.toNanos(60);
    private static final long SESSION_POLL_NS = SECONDS.toNanos(1);

    private final Semaphore events = new Semaphore(0);
    private final Set<String> paths = ConcurrentHashMap.newKeySet();
    private Session session;

    /** Returns the watcher for a request on {@code path}. */
    Watcher on(Session current, String path) {
        session = current;
        paths.add(path);
        return this;
    }

    @Override
    public void process(WatchedEvent event) {
        if (event.getType() == Event.EventType.NodeDeleted) {
            paths.remove(event.getPath());
        }
        if (event.getState() != Event.KeeperState.Disconnected) {
            events.release();
        }
    }

    /** Returns whether {@link #await} would return at once for an event. */
    boolean isDue() {
        return events.availablePermits() > 0;
    }

    /** Waits for a change, a reconnect or the end of the session, for at most {@code timeoutNs}. */
    void await(long timeoutNs) throws InterruptedException {
        long verifyNs = ThreadLocalRandom.current().nextLong(VERIFY_NS * 3 / 4, VERIFY_NS * 5 / 4);
        long leftNs = Math.min(timeoutNs, verifyNs);
        for (long endNs = System.nanoTime() + leftNs; leftNs > 0; leftNs = endNs - System.nanoTime()) {
            if (events.tryAcquire(Math.min(leftNs, SESSION_POLL_NS), NANOSECONDS) || !session.isAlive()) {
                break;
            }
        }
        events.drainPermits();
    }

    @Override
    public void close() {
        paths.forEach(path -> session.unwatch(path, this));
    }
}
