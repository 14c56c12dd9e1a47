package znoded;

import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.concurrent.TimeoutException;
import org.apache.curator.RetryPolicy;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.utils.ZKPaths;
import org.apache.zookeeper.KeeperException;

/** One acquire: joins a lock's queue, and waits for its turn. Unless it gets the lock, it leaves the queue again. */
final class Acquisition {
    /** The time that the cluster gets to answer an acquire that does not wait, and at least gets for any other. */
    private static final long TRY_TIMEOUT_NS = SECONDS.toNanos(5);
    private static final long MIN_TIMEOUT_NS = SECONDS.toNanos(1);
    private static final long LEAVE_TIMEOUT_MS = 500;

    private final CuratorFramework client;
    private final String path;
    private final byte[] data;
    private final long waitNs;
    private final Call call;
    private final Wakeup wakeup = new Wakeup();
    private final Backoff backoff = new Backoff();
    private Contender contender;

    Acquisition(CuratorFramework client, String path, byte[] data, RetryPolicy policy, long waitNs) {
        this.client = client;
        this.path = path;
        this.data = data;
        this.waitNs = waitNs;
        this.call = new Call(client, policy, waitNs <= 0 ? TRY_TIMEOUT_NS : Math.max(waitNs, MIN_TIMEOUT_NS));
    }

    /** Returns the lease, or null if the time is over. */
    Lease run(Lease.Listeners listeners, boolean isElection) throws Exception {
        Lease lease = null;
        try {
            while (lease == null) {
                call.sleep(backoff.nextMs());
                try {
                    if (call.retrying(this::isFirst)) {
                        lease = call.retrying(session -> confirm(listeners, isElection));
                    } else if (call.elapsedNs() < waitNs) {
                        backoff.reset();
                        wakeup.await(waitNs - call.elapsedNs());
                    } else {
                        return null;
                    }
                } catch (FencedMutex.MissingChrootException incurable) {
                    throw incurable;
                } catch (KeeperException.NoNodeException placeIsLost) {
                    leave();
                }
            }
            return lease;
        } catch (TimeoutException noReply) {
            return null;
        } finally {
            wakeup.close();
            if (lease == null && contender != null) {
                contender.leave().await(LEAVE_TIMEOUT_MS);
            }
        }
    }

    /** Joins if need be, and watches the predecessor if there is one. Throws NoNodeException if the place is lost. */
    private boolean isFirst(Session session) throws Exception {
        if (contender == null || contender.session.zooKeeper != session.zooKeeper) {
            leave();
            contender = new Contender(client, session, path);
        }
        contender.join(call, data);
        for (Backoff relisting = new Backoff(); ; call.sleep(relisting.nextMs())) {
            LockQueue queue = LockQueue.list(session, call, contender.fullPath, null);
            if (contender.names.size() < QueueNames.MARKERS.size() || !queue.names.containsAll(contender.names)) {
                throw new KeeperException.NoNodeException(contender.fullPath);
            }
            String latch = call.await(LockQueue.findLatch(session, contender.fullPath, queue.names));
            if (latch != null) {
                throw new FencedMutex.LeaderLatchException(contender.fullPath, latch);
            }
            String predecessor = queue.predecessor(contender.names.get(0));
            if (predecessor == null) {
                return true;
            }
            String znode = ZKPaths.makePath(contender.fullPath, predecessor);
            if (call.await(Session.ifMissing(session.read(znode, wakeup.on(session, znode)), null)) != null) {
                return false;
            }
        }
    }

    /** Returns the lease once the cluster has confirmed it. Throws NoNodeException if the place is lost. */
    private Lease confirm(Lease.Listeners listeners, boolean isElection) throws Exception {
        if (!contender.session.isAlive()) {
            throw new KeeperException.NoNodeException(contender.fullPath);
        }
        return Lease.confirmed(contender, call, listeners, isElection);
    }

    private void leave() {
        if (contender != null) {
            contender.leave();
            contender = null;
        }
    }
}
