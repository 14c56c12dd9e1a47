package znoded;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import java.util.function.BiConsumer;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * One holder's claim to a lock, from the acquire to the release or loss. Threads may share it.
 *
 * <p>It watches the holder's znodes, and has the cluster confirm them four times in each session timeout.
 */
public final class Lease {
    /** What the holder knows about its lock. */
    public enum Standing {
        /** The cluster has confirmed the lock so recently that nobody else can hold it. */
        SAFE,
        /** The connection broke, or nothing confirmed the lock for half a session timeout: pause the work. */
        JEOPARDY,
        /** The lock is gone, was not confirmed for a session timeout, or was released. This is final. */
        LOST
    }

    /** Somebody else may have the lock: stop the work, and release the lock. */
    public static final class LostException extends Exception {
        private static final long serialVersionUID = 1;

        /** Makes one, as for a test of the code that handles it. */
        public LostException(String message) {
            super(message);
        }
    }

    /** The application's callbacks, which all leases of a mutex share. */
    static final class Listeners {
        final List<BiConsumer<Lease, Standing>> onStanding = new CopyOnWriteArrayList<>();
        volatile Runnable onRevocation = () -> { };
    }

    private static final Logger LOG = LoggerFactory.getLogger(Lease.class);
    /** The pause after a probe that failed, and between looks at the clock while one is unanswered. */
    private static final long POLL_MS = 100;
    private static final long RELEASE_TIMEOUT_MS = 5_000;

    final Contender holder;
    /** Completes at the loss or the release. Its actions must not block. */
    final CompletableFuture<Void> ended = new CompletableFuture<>();

    private final Listeners listeners;
    private final boolean isElection;
    private final Watcher watcher = event -> Background.TIMER.execute(() -> onEvent(event));
    private volatile boolean mayWatch = true;

    // The monitor guards the rest. No request is sent under it, since ZooKeeper's client takes locks of its own.
    /** Null until the first confirmation. */
    private Tenure tenure;
    private long token;
    private long revocation;
    private Standing reported = Standing.SAFE;
    private String whyEnded;
    private Throwable lastFailure;
    private boolean isProbing;
    /** Whether a watch has fired since the last probe in the background was sent. */
    private boolean hasChanged;
    private Future<?> timer = CompletableFuture.completedFuture(null);
    /** The last of the callbacks, which run one after another. */
    private CompletableFuture<Void> notified = CompletableFuture.completedFuture(null);

    private Lease(Contender holder, Listeners listeners, boolean isElection) {
        this.holder = holder;
        this.listeners = listeners;
        this.isElection = isElection;
    }

    /** Returns a safe lease for the first contender of a queue. Throws NoNodeException if its znodes are gone. */
    static Lease confirmed(Contender holder, Call call, Listeners listeners, boolean isElection) throws Exception {
        Lease lease = new Lease(holder, listeners, isElection);
        try {
            while (!lease.begin(lease.firstProbe(call))) {
                call.sleep(POLL_MS);
            }
            return lease;
        } catch (Exception failure) {
            lease.unwatch();
            throw failure;
        }
    }

    /** Returns the standing as of now. It never blocks. */
    public synchronized Standing standing() {
        if (whyEnded != null) {
            return Standing.LOST;
        }
        long nowNs = System.nanoTime();
        if (!holder.session.isConnected()) {
            tenure.contactLost(nowNs);
        }
        Standing standing = tenure.standing(nowNs);
        if (!holder.session.isAlive()) {
            lose("its session has ended");
        } else if (standing == Standing.LOST) {
            lose("no confirmation within the session timeout" + (lastFailure == null ? "" : ": " + lastFailure));
        } else if (standing != reported) {
            report(standing);
        }
        return reported;
    }

    /**
     * Returns the fencing token after the cluster has confirmed that the lock is still held.
     *
     * <p>Waits through jeopardy. Do not call it in a ZooKeeper watcher or callback, whose thread delivers the reply.
     *
     * @throws LostException if the lock is gone or was not confirmed in time; all later calls throw too
     */
    public long token() throws LostException, InterruptedException {
        Session.requireOtherThread();
        while (true) {
            requireHeld();
            if (await(probe()).join() && requireHeld() == Standing.SAFE) {
                return token;
            }
            Thread.sleep(POLL_MS);
        }
    }

    /**
     * Begins a transaction that commits only while the lock is held.
     *
     * @throws LostException if the lease has ended
     */
    public GuardedTransaction guarded() throws LostException {
        requireHeld();
        return new GuardedTransaction(this);
    }

    /** Waits through jeopardy. */
    synchronized void awaitSafe() throws LostException, InterruptedException {
        while (requireHeld() != Standing.SAFE) {
            wait();
        }
    }

    /** Waits until a reply has arrived, but not beyond the loss, and returns it. */
    synchronized <T> CompletableFuture<T> await(CompletableFuture<T> reply) throws LostException, InterruptedException {
        reply.whenCompleteAsync((value, failure) -> wake(), Background.TIMER);
        while (!reply.isDone()) {
            requireHeld();
            wait();
        }
        return reply;
    }

    /** Returns the standing, unless that is LOST. */
    synchronized Standing requireHeld() throws LostException {
        Standing standing = standing();
        if (standing == Standing.LOST) {
            throw new LostException("the lock " + holder.znodes().get(0) + " is lost: " + whyEnded);
        }
        return standing;
    }

    /** Ends the lease as a loss. Its znodes are removed after the callbacks and the lock-delay, or at the release. */
    synchronized void lose(String why) {
        if (whyEnded == null) {
            end(why);
            report(Standing.LOST);
            notified.thenRunAsync(() -> LockDelay.leaveAfter(holder), Background.TIMER);
        }
    }

    /** Ends the lease, and deletes its znodes. In an outage, that goes on in the background. */
    void release() {
        boolean wasHeld;
        synchronized (this) {
            wasHeld = standing() != Standing.LOST;
            if (wasHeld) {
                end("it was released");
            }
        }
        Removal removal = holder.leave();
        CompletableFuture<Void> checked = removal.foundLoss.thenAcceptAsync(foundLoss -> {
            if (wasHeld && foundLoss) {
                report(Standing.LOST);
            }
        }, Background.TIMER);
        removal.await(RELEASE_TIMEOUT_MS);
        if (!wasHeld) { // the program may exit next, before its callback hears of the loss
            Background.awaitBriefly(callbacks());
        } else if (removal.foundLoss.getNow(false)) {
            Background.awaitBriefly(checked.thenCompose(done -> callbacks()));
        }
    }

    private Probe firstProbe(Call call) throws Exception {
        Probe probe = send();
        try {
            call.await(probe.reply);
        } catch (KeeperException failure) {
            if (stopsWatching(failure)) {
                return firstProbe(call);
            }
            throw failure;
        }
        if (probe.token() == 0) {
            throw new KeeperException.NoNodeException(holder.fullPath);
        }
        if (probe.latch() != null) {
            throw new FencedMutex.LeaderLatchException(holder.fullPath, probe.latch());
        }
        return probe;
    }

    /** Starts the lease, unless the probe's reply is too old to make it safe. */
    private synchronized boolean begin(Probe probe) {
        Tenure first = new Tenure(probe.sentNs, grantedNs());
        if (first.standing(System.nanoTime()) != Standing.SAFE) {
            return false;
        }
        tenure = first;
        token = probe.token();
        noteRevocation(probe);
        schedule(hasChanged ? 0 : tenure.dueInNs(System.nanoTime()));
        return true;
    }

    private Probe send() {
        return new Probe(holder, mayWatch ? watcher : null, isElection);
    }

    /** Sends a probe, and records its result. The future has whether it was answered. */
    private CompletableFuture<Boolean> probe() {
        Probe probe = send();
        return probe.reply.handleAsync((done, failure) -> record(probe, failure), Background.TIMER);
    }

    private synchronized boolean record(Probe probe, Throwable failure) {
        lastFailure = Session.cause(failure);
        if (failure != null) {
            stopsWatching(lastFailure);
        } else if (probe.token() != token) {
            lose(holder.session.isAlive() ? "one of its znodes was deleted" : "its session has ended");
        } else if (probe.latch() != null) {
            lose(new FencedMutex.LeaderLatchException(holder.fullPath, probe.latch()).getMessage());
        } else if (standing() != Standing.LOST) {
            tenure.confirm(probe.sentNs, System.nanoTime(), grantedNs());
            noteRevocation(probe);
        }
        standing();
        return failure == null;
    }

    /** Goes on without watches after a refusal, as by a watch limit or an ACL. Returns whether that begins now. */
    private boolean stopsWatching(Throwable failure) {
        boolean stops = mayWatch && !Session.isUnanswered(failure);
        mayWatch &= !stops;
        return stops;
    }

    private void noteRevocation(Probe probe) {
        if (probe.revocation() > revocation) {
            revocation = probe.revocation();
            enqueue(listeners.onRevocation);
        }
    }

    private synchronized void onEvent(WatchedEvent event) {
        hasChanged = true;
        if (tenure != null) {
            if (event.getState() == Watcher.Event.KeeperState.Disconnected) {
                tenure.contactLost(System.nanoTime());
            } else if (event.getType() == Watcher.Event.EventType.NodeDeleted) {
                lose("one of its znodes was deleted");
            }
            schedule(0);
        }
    }

    /** Reports a change of the standing, and sends a probe if one is due. */
    private void tick() {
        synchronized (this) {
            if (standing() == Standing.LOST) {
                return;
            }
            long dueInNs = hasChanged ? 0 : tenure.dueInNs(System.nanoTime());
            schedule(dueInNs > 0 ? dueInNs : MILLISECONDS.toNanos(POLL_MS));
            if (dueInNs > 0 || isProbing) {
                return;
            }
            isProbing = true;
            hasChanged = false;
        }
        probe().thenAccept(this::onProbed);
    }

    private synchronized void onProbed(boolean isAnswered) {
        isProbing = false;
        hasChanged |= !isAnswered;
        if (isAnswered) {
            schedule(0);
        }
    }

    private void schedule(long delayNs) {
        timer.cancel(false);
        if (whyEnded == null) {
            timer = Background.TIMER.schedule(this::tick, delayNs, NANOSECONDS);
        }
    }

    private void end(String why) {
        whyEnded = why;
        timer.cancel(false);
        Background.TIMER.execute(this::unwatch);
        ended.complete(null);
        notifyAll();
    }

    /** The watches of the holder's own znodes end with these. */
    private void unwatch() {
        if (isElection) {
            holder.session.unwatch(holder.fullPath, watcher);
        }
    }

    private synchronized void report(Standing standing) {
        reported = standing;
        for (BiConsumer<Lease, Standing> listener : listeners.onStanding) {
            enqueue(() -> listener.accept(this, standing));
        }
        notifyAll();
    }

    private void enqueue(Runnable callback) {
        notified = notified.thenRunAsync(callback, Background.CALLBACKS).exceptionally(failure -> {
            LOG.warn("a callback failed for the lock {}", holder.fullPath, Session.cause(failure));
            return null;
        });
    }

    private synchronized CompletableFuture<Void> callbacks() {
        return notified;
    }

    private synchronized void wake() {
        notifyAll();
    }

    private long grantedNs() {
        return MILLISECONDS.toNanos(holder.session.zooKeeper.getSessionTimeout());
    }
}
