package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.lang.management.ManagementFactory;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;
import java.util.function.BiConsumer;
import java.util.stream.Stream;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.utils.PathUtils;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * One of the workers that divide a fixed set of shards evenly. It can share them with Python's workers.
 *
 * <p>Each shard is a fenced lock, and its task runs in a thread of its own. That thread is interrupted when the lease
 * is lost or the shard moves, and the lock is released after the task has ended. A task that returns or throws is run
 * again after a second, with a new lease.
 */
public final class Shards implements AutoCloseable {
    /** The work on a shard that has a number. */
    public interface NumberedTask {
        /** Works until it is interrupted. Call {@code lease.token()} before each piece of work. */
        void run(int shard, Lease lease) throws Exception;
    }

    /** The work on a shard that has a name. */
    public interface NamedTask {
        /** Works until it is interrupted. Call {@code lease.token()} before each piece of work. */
        void run(String shard, Lease lease) throws Exception;
    }

    /** The path has another set of shards, or data that is no such set. */
    public static final class MismatchException extends Exception {
        private static final long serialVersionUID = 1;

        MismatchException(String message) {
            super(message);
        }
    }

    private static final Logger LOG = LoggerFactory.getLogger(Shards.class);
    private static final long START_TIMEOUT_S = 10;

    private final CuratorFramework client;
    private final String path;
    private final byte[] data;
    private final NamedTask task;
    private final ShardRegistry registry;
    private final Lease.Listeners listeners = new Lease.Listeners();
    /** Follows the workers, and starts and stops the campaigns. At its end it stops them all, and leaves. */
    private final Loop follower;
    /** Completes when {@link #start} has its result. */
    private final CompletableFuture<Void> started = new CompletableFuture<>();
    private final CountDownLatch ended = new CountDownLatch(1);
    /** The leases of the running tasks. Its monitor guards it. */
    private final Map<String, Lease> leases = new HashMap<>();
    private volatile MismatchException mismatch;

    // Only the follower's thread changes the rest.
    private final Map<String, Loop> campaigns = new ConcurrentHashMap<>();
    /** The campaigns that were stopped, and may not have ended. */
    private final List<Loop> stopping = new ArrayList<>();

    /**
     * Makes a worker for the shards 0 to {@code count - 1}. It joins the others at {@link #start}.
     *
     * @param identifier what {@code znoded locks} shows as a shard's holder, or null for HOST:PID
     * @throws IllegalArgumentException unless there are 1 to 10,000 shards, and the path is below the root
     */
    public Shards(CuratorFramework client, String path, int count, String identifier, NumberedTask task) {
        this(client, path, ShardSet.numbered(count), identifier, named(Objects.requireNonNull(task)));
    }

    /** Makes a worker for shards with these names, in any order. Each must be a valid name of a znode. */
    public Shards(CuratorFramework client, String path, Collection<String> names, String identifier, NamedTask task) {
        if (PathUtils.validatePath(path).equals("/")) {
            throw new IllegalArgumentException(
                    "path is '/'; it must be a znode that only these shards use, such as /jobs/billing");
        }
        String[] pidAndHost = ManagementFactory.getRuntimeMXBean().getName().split("@", 2);
        String host = pidAndHost[pidAndHost.length - 1];
        this.client = client;
        this.path = path;
        this.data = (identifier != null ? identifier : host + ":" + pidAndHost[0]).getBytes(UTF_8);
        this.task = Objects.requireNonNull(task);
        this.registry = new ShardRegistry(client, path, new ShardSet(names), host);
        this.follower = new Loop(client, "worker of " + path, this::follow);
        follower.ended.thenRun(this::leave);
    }

    /** Adds a callback for each change of a shard's standing. See {@link FencedMutex#onStanding}. */
    public void onStanding(BiConsumer<Lease, Lease.Standing> listener) {
        listeners.onStanding.add(listener);
    }

    /**
     * Registers this worker, which then serves its shards until this or the client is closed.
     *
     * <p>In an outage it warns after 10 s, returns, and goes on in the background. If it throws, the worker is closed.
     *
     * @throws MismatchException if the path has another set of shards, or other data
     * @throws org.apache.zookeeper.KeeperException for what waiting cannot cure, such as a refused login or an ACL
     */
    public void start() throws Exception {
        Session.requireOtherThread();
        Session.requireStarted(client);
        synchronized (follower) {
            if (!follower.isOpen() || follower.thread.getState() != Thread.State.NEW) {
                throw new IllegalStateException("this worker was already started or closed; make a new one");
            }
            follower.thread.start();
        }
        try {
            awaitStart();
        } catch (Exception failure) {
            close();
            throw failure instanceof ExecutionException ? (Exception) failure.getCause() : failure;
        }
    }

    /** Returns a snapshot of the running tasks' leases, by the name of their shard, such as "7". */
    public Map<String, Lease> leases() {
        synchronized (leases) {
            return Collections.unmodifiableMap(new HashMap<>(leases));
        }
    }

    /** Returns the MismatchException that ended this worker, or the refusal that keeps it from taking part. */
    public Optional<Exception> error() {
        Stream<Exception> refusals =
                Stream.concat(Stream.of(follower), campaigns.values().stream()).map(loop -> loop.refusal);
        return Stream.concat(Stream.of(mismatch), refusals).filter(Objects::nonNull).findFirst();
    }

    /**
     * Waits until this or the client is closed.
     *
     * @throws MismatchException if the stored set was changed, which ends the worker
     */
    public void await() throws MismatchException, InterruptedException {
        ended.await();
        if (mismatch != null) {
            throw mismatch;
        }
    }

    /** Interrupts all tasks, leaves, and waits up to 10 s for them. A shard is released when its task has ended. */
    @Override
    public void close() {
        synchronized (follower) {
            follower.stop();
            if (follower.thread.getState() == Thread.State.NEW) {
                ended.countDown();
            }
        }
        try {
            ended.await();
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private static NamedTask named(NumberedTask task) {
        return (shard, lease) -> task.run(Integer.parseInt(shard), lease);
    }

    private void awaitStart() throws ExecutionException, InterruptedException {
        try {
            started.get(START_TIMEOUT_S, SECONDS);
        } catch (TimeoutException outage) {
            if (started.complete(null)) {
                LOG.warn("{}: this worker is not registered after {} s; it keeps trying", path, START_TIMEOUT_S);
            }
            started.get();
        }
    }

    private void follow(Loop loop) throws Exception {
        try (Wakeup wakeup = new Wakeup()) {
            while (loop.isOpen()) {
                Set<String> share = registry.share(wakeup);
                keepOnly(share);
                for (String shard : share) {
                    if (!campaigns.containsKey(shard)) {
                        campaigns.put(shard, startCampaign(shard));
                        if (wakeup.isDue()) { // the rest may be another worker's by now
                            break;
                        }
                    }
                }
                loop.refusal = null;
                started.complete(null);
                wakeup.await(Call.NO_TIMEOUT);
            }
        } catch (MismatchException changed) {
            refuse(changed);
        } catch (Exception failure) {
            if (loop.isOpen()) {
                loop.refusal = failure;
                if (started.completeExceptionally(failure)) {
                    loop.stop();
                }
            }
            throw failure;
        }
    }

    private void refuse(MismatchException changed) {
        mismatch = changed;
        follower.stop();
    }

    /** Stops the campaigns of the shards that have moved, without waiting for them. */
    private void keepOnly(Set<String> share) {
        stopping.removeIf(campaign -> campaign.ended.isDone());
        campaigns.forEach((shard, campaign) -> {
            if (!share.contains(shard)) {
                campaign.stop();
                stopping.add(campaign);
            }
        });
        campaigns.keySet().retainAll(share);
    }

    private Loop startCampaign(String shard) {
        Campaign round =
                new Campaign(client, path + "/shards/" + shard, data, listeners, false, lease -> serve(shard, lease));
        Loop campaign = new Loop(client, "shard " + shard + " of " + path, round);
        campaign.thread.start();
        return campaign;
    }

    private void serve(String shard, Lease lease) throws Exception {
        try {
            registry.requireSet(); // a waiter may have slept through a change of the set
        } catch (MismatchException changed) {
            refuse(changed);
            return;
        }
        lease.awaitSafe(); // the check may have been slow
        synchronized (leases) {
            while (leases.containsKey(shard)) { // the task of an earlier campaign has outlasted its lease
                leases.wait();
            }
            leases.put(shard, lease);
        }
        try {
            task.run(shard, lease);
        } finally {
            synchronized (leases) {
                leases.remove(shard);
                leases.notifyAll();
            }
        }
    }

    private void leave() {
        long endNs = System.nanoTime() + Loop.STOP_TIMEOUT_NS;
        if (mismatch != null && !started.completeExceptionally(mismatch)) {
            LOG.error("this worker stops: {}", mismatch.getMessage());
        }
        started.complete(null);
        try {
            keepOnly(Collections.emptySet());
            registry.leave();
            stopping.forEach(campaign -> campaign.join(endNs));
        } finally {
            ended.countDown();
        }
    }
}
