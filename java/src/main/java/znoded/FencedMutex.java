package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.toList;

import java.util.Collection;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import org.apache.curator.RetryPolicy;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.RevocationListener;
import org.apache.curator.utils.ZKPaths;
import org.apache.zookeeper.KeeperException;

/**
 * An InterProcessMutex whose holder has a fencing token. It excludes the locks of znoded, Kazoo, Curator and
 * go-zookeeper on the same path.
 *
 * <p>Its znodes inherit their parent's ACL, unless the client's ACLProvider names another than the open ACL.
 */
public final class FencedMutex extends InterProcessMutex {
    /** The chroot in the connection string does not exist. */
    public static final class MissingChrootException extends KeeperException.NoNodeException {
        private static final long serialVersionUID = 1;

        MissingChrootException() {
            super("/");
        }

        @Override
        public String getMessage() {
            return "the chroot of the client's connection string does not exist; create it first";
        }
    }

    /** Curator's LeaderLatch uses the path. It ignores znoded's locks, so both could lead at once. */
    public static final class LeaderLatchException extends Exception {
        private static final long serialVersionUID = 1;

        LeaderLatchException(String path, String latch) {
            super(ZKPaths.makePath(path, latch) + ": Curator's LeaderLatch uses this path, and cannot share it safely"
                    + " with a lock or election of znoded. Stop every LeaderLatch on this path first, or change those"
                    + " programs to LeaderSelector");
        }
    }

    /** A thread's lease, and how many of its acquires it has not released. */
    private static final class Hold {
        final Lease lease;
        int count = 1;

        Hold(Lease lease) {
            this.lease = lease;
        }
    }

    private final CuratorFramework client;
    private final String path;
    private final byte[] data;
    private final Lease.Listeners listeners = new Lease.Listeners();
    private final Map<Thread, Hold> holds = new ConcurrentHashMap<>();

    /** Makes a mutex that shows Curator's default data to others, which is the client's address. */
    public FencedMutex(CuratorFramework client, String path) {
        this(client, path, null);
    }

    /** Makes a mutex that shows {@code identifier} to others, as in {@code znoded locks}. */
    public FencedMutex(CuratorFramework client, String path, String identifier) {
        super(client, path);
        this.client = client;
        this.path = path;
        this.data = identifier == null ? null : identifier.getBytes(UTF_8);
    }

    /**
     * Adds a callback for each change of a lease's standing. A release is not reported, but a loss before it is.
     *
     * <p>The calls for one lease run in order, in a background thread.
     */
    public void onStanding(BiConsumer<Lease, Lease.Standing> listener) {
        listeners.onStanding.add(listener);
    }

    @Override
    public void acquire() throws Exception {
        acquire(-1, null);
    }

    /**
     * Returns false when the time is over, also in an outage. The cluster gets at least 1 s to answer, and 5 s if
     * {@code time} is 0. An acquire that fails leaves nothing in the queue.
     */
    @Override
    public boolean acquire(long time, TimeUnit unit) throws Exception {
        if (isOwnedByCurrentThread()) {
            hold().count++;
            return true;
        }
        RetryPolicy policy = client.getZookeeperClient().getRetryPolicy();
        long waitNs = unit == null ? Call.NO_TIMEOUT : unit.toNanos(time);
        Lease lease = new Acquisition(client, path, data, policy, waitNs).run(listeners, false);
        if (lease != null) {
            holds.put(Thread.currentThread(), new Hold(lease));
        }
        return lease != null;
    }

    @Override
    public boolean isOwnedByCurrentThread() {
        return holds.containsKey(Thread.currentThread());
    }

    @Override
    public boolean isAcquiredInThisProcess() {
        return !holds.isEmpty();
    }

    @Override
    public void makeRevocable(RevocationListener<InterProcessMutex> listener, Executor executor) {
        listeners.onRevocation = () -> executor.execute(() -> listener.revocationRequested(this));
    }

    /** Confirms the lock of the calling thread, and returns its token. See {@link Lease#token}. */
    public long token() throws Lease.LostException, InterruptedException {
        return lease().token();
    }

    /**
     * Returns the lease of the calling thread, which it may pass to others. A nested acquire keeps it.
     *
     * @throws IllegalMonitorStateException if this thread has not acquired the mutex
     */
    public Lease lease() {
        return hold().lease;
    }

    /** Undoes one acquire. The last release deletes the znodes; in an outage it returns, and that goes on later. */
    @Override
    public void release() throws Exception {
        Hold hold = hold();
        if (--hold.count == 0) {
            holds.remove(Thread.currentThread());
            hold.lease.release();
        }
    }

    /** Returns one znode of each holder and waiter, in the order of the queue. */
    @Override
    public Collection<String> getParticipantNodes() throws Exception {
        Call call = new Call(client);
        String fullPath = ZKPaths.fixForNamespace(client.getNamespace(), path);
        return call.retrying(session -> LockQueue.list(session, call, fullPath, null).participants())
                .stream().map(name -> ZKPaths.makePath(path, name)).collect(toList());
    }

    private Hold hold() {
        Hold hold = holds.get(Thread.currentThread());
        if (hold == null) {
            throw new IllegalMonitorStateException("this thread has not acquired " + path);
        }
        return hold;
    }
}
