package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.Closeable;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.utils.PathUtils;
import org.apache.curator.utils.ZKPaths;

/** A candidate in an election, which it can share with Python's FencedElection. A leader's epoch is its token. */
public final class FencedLeader implements AutoCloseable {
    /** The leader's work. */
    public interface Task {
        /**
         * Leads until it returns or throws. Its thread is interrupted when the lease is lost. Call
         * {@code lease.token()} before each piece of work.
         */
        void lead(Lease lease) throws Exception;
    }

    /** The leader of an election. */
    public static final class Leader {
        private final String identifier;
        private final long epoch;

        /** Makes one, as for a test of the code that handles it. */
        public Leader(String identifier, long epoch) {
            this.identifier = Objects.requireNonNull(identifier);
            this.epoch = epoch;
        }

        /** Returns the identifier with which it campaigned. */
        public String identifier() {
            return identifier;
        }

        /** Returns its token, which is greater than that of every earlier leader. */
        public long epoch() {
            return epoch;
        }

        @Override
        public boolean equals(Object other) {
            return other instanceof Leader
                    && epoch == ((Leader) other).epoch && identifier.equals(((Leader) other).identifier);
        }

        @Override
        public int hashCode() {
            return Objects.hash(identifier, epoch);
        }

        @Override
        public String toString() {
            return identifier + " (epoch " + epoch + ")";
        }
    }

    private final CuratorFramework client;
    private final String path;
    private final Task task;
    private final Lease.Listeners listeners = new Lease.Listeners();
    private final Loop campaign;
    private final Set<Loop> observers = ConcurrentHashMap.newKeySet();

    /** Makes a candidate that shows {@code identifier} to others. It joins the election at {@link #start}. */
    public FencedLeader(CuratorFramework client, String path, String identifier, Task task) {
        this.client = client;
        this.path = PathUtils.validatePath(path);
        this.task = task;
        byte[] data = identifier == null ? null : identifier.getBytes(UTF_8);
        this.campaign = new Loop(client, "candidate for " + path,
                new Campaign(client, path, data, listeners, true, task));
    }

    /** Makes one that cannot campaign, for {@link #leader} and {@link #observe}. */
    public FencedLeader(CuratorFramework client, String path) {
        this(client, path, null, null);
    }

    /** Adds a callback for each change of the leader's standing. See {@link FencedMutex#onStanding}. */
    public void onStanding(BiConsumer<Lease, Lease.Standing> listener) {
        listeners.onStanding.add(listener);
    }

    /** Joins the election in a new thread, and again after each term, until this or the client is closed. */
    public void start() {
        if (task == null) {
            throw new IllegalStateException("a candidate needs a task; pass an identifier and a task to campaign");
        }
        campaign.thread.start();
    }

    /** Returns the refusal that keeps this candidate from taking part, such as by an ACL. It keeps trying. */
    public Optional<Exception> error() {
        return Optional.ofNullable(campaign.refusal);
    }

    /** Returns the current leader, if there is one. In an outage it throws when the client's retry policy ends. */
    public Optional<Leader> leader() throws Exception {
        Call call = new Call(client);
        return call.retrying(session -> LeaderReader.read(session, call, fullPath(), null));
    }

    /**
     * Calls {@code listener} with the current leader, and then at each change, in a thread of its own.
     *
     * <p>It waits through outages and lost sessions, and may skip a leader who came and went. A refusal, such as by an
     * ACL, is logged and tried again. It ends when the result, this or the client is closed.
     */
    public Closeable observe(Consumer<Optional<Leader>> listener) {
        AtomicReference<Optional<Leader>> reported = new AtomicReference<>();
        Loop observer = new Loop(client, "observer of " + path, loop -> follow(loop, leader -> {
            if (!leader.equals(reported.getAndSet(leader))) {
                listener.accept(leader);
            }
        }));
        observers.add(observer);
        observer.thread.setDaemon(true);
        observer.thread.start();
        return () -> {
            observers.remove(observer);
            observer.close();
        };
    }

    /** Ends the observers, interrupts the task, and waits up to 10 s for it. A leader resigns when it has ended. */
    @Override
    public void close() {
        campaign.close();
        observers.forEach(Loop::close);
        observers.clear();
    }

    private void follow(Loop loop, Consumer<Optional<Leader>> report) throws Exception {
        try (Wakeup wakeup = new Wakeup()) {
            while (loop.isOpen()) {
                Call call = new Call(client, Loop.THROUGH_OUTAGES, Call.NO_TIMEOUT);
                report.accept(call.retrying(session -> LeaderReader.read(session, call, fullPath(), wakeup)));
                if (loop.isOpen()) { // the listener may have swallowed the interrupt
                    wakeup.await(Call.NO_TIMEOUT);
                }
            }
        }
    }

    private String fullPath() {
        return ZKPaths.fixForNamespace(client.getNamespace(), path);
    }
}
