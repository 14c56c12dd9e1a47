import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.PredicateResults;
import org.apache.curator.framework.recipes.locks.StandardLockInternalsDriver;
import org.apache.curator.utils.ZKPaths;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.Stat;

/** An InterProcessMutex whose holder has a fencing token. It excludes znoded's locks on the same path. */
public final class FencedMutex extends InterProcessMutex {
    /** The chroot in the connection string does not exist. */
    public static final class MissingChrootException extends KeeperException.NoNodeException {
        private static final long serialVersionUID = 1;
        private final String hosts;

        MissingChrootException(String path, String hosts) {
            super(path);
            this.hosts = hosts;
        }

        @Override
        public String getMessage() {
            return "cannot lock " + getPath() + ": the chroot of " + hosts + " does not exist; create it first";
        }
    }

    private static final long FIRST_PAUSE_MS = 10;
    private static final long MAX_PAUSE_MS = 1_000;

    private final Driver driver;
    private final String identifier;

    public FencedMutex(CuratorFramework client, String path) {
        this(client, path, null);
    }

    /** Makes a mutex that shows `identifier` to others, as in `znoded locks`. */
    public FencedMutex(CuratorFramework client, String path, String identifier) {
        this(client, path, identifier, new Driver(client.getNamespace(), path));
    }

    private FencedMutex(CuratorFramework client, String path, String identifier, Driver driver) {
        super(client, path, driver);
        this.driver = driver;
        this.identifier = identifier;
    }

    @Override
    public void acquire() throws Exception {
        attempt(() -> {
            super.acquire();
            return true;
        });
    }

    @Override
    public boolean acquire(long time, TimeUnit unit) throws Exception {
        return attempt(() -> super.acquire(time, unit));
    }

    private boolean attempt(Callable<Boolean> acquire) throws Exception {
        try {
            return acquire.call();
        } catch (Incurable wrapper) {
            throw (Exception) wrapper.getCause();
        } finally {
            driver.pauseMs.remove();
        }
    }

    /** Confirms the lock of the calling thread, and returns its token. See {@link Lease#token}. */
    public long token() throws Lease.LostException, InterruptedException {
        return lease().token();
    }

    /** Returns the lease of the calling thread, which it may pass to others. A nested acquire keeps it. */
    public Lease lease() {
        if (!isOwnedByCurrentThread()) {
            throw new IllegalMonitorStateException("this thread has not acquired " + driver.path);
        }
        return driver.lease.get();
    }

    @Override
    public void release() throws Exception {
        Lease lease = lease();
        try {
            super.release();
        } finally {
            if (!isOwnedByCurrentThread()) {
                lease.end("it was released");
                driver.lease.remove();
            }
        }
    }

    @Override
    protected byte[] getLockNodeBytes() {
        return identifier == null ? null : identifier.getBytes(StandardCharsets.UTF_8);
    }

    /** Carries a NoNodeException past Curator, which would retry it for as long as its retry policy allows. */
    private static final class Incurable extends Exception {
        private static final long serialVersionUID = 1;

        Incurable(Exception cause) {
            super(cause);
        }
    }

    /** Orders the queue as znoded's locks do, and makes the lease. It runs in the thread that acquires. */
    private static final class Driver extends StandardLockInternalsDriver {
        private static final Pattern SEQUENCE = Pattern.compile("((?<=[_-])-[0-9]{9,10}|[0-9]{10})\\z");

        final ThreadLocal<Lease> lease = new ThreadLocal<>();
        /** The pause before an acquire's next try. It doubles up to a limit. */
        final ThreadLocal<Long> pauseMs = ThreadLocal.withInitial(() -> 0L);
        final String namespace;
        final String path;

        Driver(String namespace, String path) {
            this.namespace = namespace;
            this.path = path;
        }

        /** Joins the queue. Curator calls this again after each NoNodeException, so all but the first call pause. */
        @Override
        public String createsTheLock(CuratorFramework client, String prefix, byte[] data) throws Exception {
            TimeUnit.MILLISECONDS.sleep(pauseMs.get());
            pauseMs.set(Math.min(Math.max(2 * pauseMs.get(), FIRST_PAUSE_MS), MAX_PAUSE_MS));
            try {
                return super.createsTheLock(client, prefix, data);
            } catch (KeeperException.NoNodeException missing) {
                if (lacksChroot(client.getZookeeperClient().getZooKeeper())) {
                    String hosts = client.getZookeeperClient().getCurrentConnectionString();
                    throw new Incurable(new MissingChrootException(path, hosts));
                }
                throw missing;
            }
        }

        private static boolean lacksChroot(ZooKeeper session) throws InterruptedException {
            try {
                return session.exists("/", false) == null;
            } catch (KeeperException unknown) {
                return false;
            }
        }

        /** Throws NoNodeException if the place in the queue is lost. Curator then retries with a new one. */
        @Override
        public PredicateResults getsTheLock(CuratorFramework client, List<String> children, String own, int maxLeases)
                throws Exception {
            String znode = ZKPaths.makePath(path, own);
            if (!children.contains(own)) {
                throw new KeeperException.NoNodeException(znode);
            }
            String predecessor = predecessor(children, own);
            if (predecessor != null) {
                return new PredicateResults(predecessor, false);
            }
            Stat stat = client.checkExists().forPath(znode);
            ZooKeeper session = client.getZookeeperClient().getZooKeeper();
            // After an outage, the znode may belong to a session that Curator gave up and that is about to expire.
            if (stat == null || stat.getEphemeralOwner() != session.getSessionId()) {
                throw new KeeperException.NoNodeException(znode);
            }
            lease.set(new Lease(session, ZKPaths.fixForNamespace(namespace, znode), stat.getCzxid()));
            return new PredicateResults(null, true);
        }

        /** Returns the child with the nearest earlier sequence number, whichever recipe made it, or null. */
        private static String predecessor(List<String> children, String own) {
            int ownSequence = sequence(own);
            String nearest = null;
            int nearestDistance = Integer.MAX_VALUE;
            for (String child : children) {
                Integer sequence = sequence(child);
                int distance = sequence == null ? -1 : ownSequence - sequence; // wraps around, as the numbers do
                boolean isAhead = distance > 0 || (distance == 0 && child.compareTo(own) < 0);
                if (isAhead && distance <= nearestDistance) {
                    nearest = child;
                    nearestDistance = distance;
                }
            }
            return nearest;
        }

        private static Integer sequence(String name) {
            Matcher found = SEQUENCE.matcher(name);
            return found.find() ? Integer.valueOf((int) Long.parseLong(found.group())) : null;
        }
    }
}
