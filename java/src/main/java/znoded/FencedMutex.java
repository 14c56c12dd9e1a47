package znoded;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.api.PathAndBytesable;
import org.apache.curator.framework.api.transaction.CuratorOp;
import org.apache.curator.framework.imps.CuratorFrameworkState;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.PredicateResults;
import org.apache.curator.framework.recipes.locks.RevocationListener;
import org.apache.curator.framework.recipes.locks.StandardLockInternalsDriver;
import org.apache.curator.utils.ZKPaths;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.KeeperException.Code;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Stat;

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
    /** A contender has one znode for each: Kazoo's locks, Curator's mutex and Curator's read-write lock. */
    private static final String[] MARKERS = {"__lock__", "__lock__lock-", "__lock__WRIT__"};
    private static final Pattern EXTRA_ZNODE = Pattern.compile("lock__(lock-|WRIT__|READ__)");

    private final CuratorFramework client;
    private final Driver driver;
    private final String identifier;
    private final AtomicInteger holders = new AtomicInteger();
    /** Does the waiting. Its release would delete only one znode, so each acquire that succeeds replaces it instead. */
    private volatile InterProcessMutex waiting;
    private volatile Consumer<InterProcessMutex> makeRevocable = mutex -> { };

    /** Makes a mutex that shows Curator's default data to others, which is the client's address. */
    public FencedMutex(CuratorFramework client, String path) {
        this(client, path, null);
    }

    /** Makes a mutex that shows {@code identifier} to others, as in {@code znoded locks}. */
    public FencedMutex(CuratorFramework client, String path, String identifier) {
        super(client, path);
        this.client = client;
        this.driver = new Driver(client.getNamespace(), path);
        this.identifier = identifier;
        this.waiting = newWaiting();
    }

    private InterProcessMutex newWaiting() {
        return new InterProcessMutex(client, driver.path, driver) {
            @Override
            protected byte[] getLockNodeBytes() {
                return identifier == null ? null : identifier.getBytes(StandardCharsets.UTF_8);
            }
        };
    }

    @Override
    public void acquire() throws Exception {
        if (!acquire(-1, null)) {
            throw new IOException("the client was closed during the wait for " + driver.path);
        }
    }

    @Override
    public boolean acquire(long time, TimeUnit unit) throws Exception {
        if (isOwnedByCurrentThread()) {
            driver.contender.get().holds++;
            return true;
        }
        InterProcessMutex mutex = waiting;
        makeRevocable.accept(mutex);
        try {
            if (mutex.acquire(time, unit)) {
                waiting = newWaiting();
                driver.contender.get().holds++;
                holders.incrementAndGet();
            }
        } catch (Incurable wrapper) {
            throw (Exception) wrapper.getCause();
        } finally {
            driver.pauseMs.remove();
            if (!isOwnedByCurrentThread()) {
                driver.withdraw();
            }
        }
        return isOwnedByCurrentThread();
    }

    @Override
    public boolean isOwnedByCurrentThread() {
        Contender own = driver.contender.get();
        return own != null && own.holds > 0;
    }

    @Override
    public boolean isAcquiredInThisProcess() {
        return holders.get() > 0;
    }

    @Override
    public void makeRevocable(RevocationListener<InterProcessMutex> listener, Executor executor) {
        makeRevocable = mutex -> mutex.makeRevocable(same -> listener.revocationRequested(this), executor);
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
        if (!isOwnedByCurrentThread()) {
            throw new IllegalMonitorStateException("this thread has not acquired " + driver.path);
        }
        return driver.contender.get().lease;
    }

    @Override
    public void release() throws Exception {
        Lease lease = lease();
        Contender own = driver.contender.get();
        if (--own.holds == 0) {
            lease.end("it was released");
            driver.contender.remove();
            holders.decrementAndGet();
            own.leave();
        }
    }

    /** Returns one znode of each holder and waiter, in the order of the queue. */
    @Override
    public Collection<String> getParticipantNodes() throws Exception {
        return super.getParticipantNodes().stream()
                .filter(each -> Driver.sequence(each) != null)
                .filter(each -> !EXTRA_ZNODE.matcher(ZKPaths.getNodeFromPath(each)).find())
                .sorted((one, other) -> Driver.sequence(one) - Driver.sequence(other))
                .collect(Collectors.toList());
    }

    /** Carries a NoNodeException past Curator, which would retry it for as long as its retry policy allows. */
    private static final class Incurable extends Exception {
        private static final long serialVersionUID = 1;

        Incurable(Exception cause) {
            super(cause);
        }
    }

    /** The znodes of one place in the queue. Curator knows only the first. */
    private static final class Contender {
        final CuratorFramework client;
        final String path;
        final String start = "fenced-" + UUID.randomUUID().toString().replace("-", "");
        /** The znodes' names; empty until the server has answered their creation. */
        final List<String> names = new ArrayList<>();
        /** The session in which the creation was first sent; 0 if there was none yet. */
        long sessionId;
        /** Whether the creation was sent. Before that, a search for the znodes would only create the namespace. */
        boolean isSent;
        Lease lease;
        /** How many acquires have not been released. */
        int holds;

        Contender(CuratorFramework client, String path) {
            this.client = client;
            this.path = path;
        }

        /** Creates the znodes in one transaction, and the lock's path if it is missing. */
        void join(String namespace, byte[] data) throws Exception {
            sessionId = client.getZookeeperClient().getZooKeeper().getSessionId();
            Inheritance inheritance = new Inheritance(client);
            String fullPath = ZKPaths.fixForNamespace(namespace, path);
            try {
                create(inheritance, fullPath, data);
            } catch (KeeperException.NoNodeException missing) {
                inheritance.createPath(fullPath);
                create(inheritance, fullPath, data);
            }
        }

        private void create(Inheritance inheritance, String fullPath, byte[] data) throws Exception {
            List<CuratorOp> creates = new ArrayList<>();
            List<ACL> inherited = null;
            for (String marker : MARKERS) {
                // In a transaction, Curator shows the ACLProvider a path without its namespace.
                List<ACL> provided = inheritance.provided(pathOf(start + marker));
                if (provided == null && inherited == null) {
                    inherited = inheritance.below(fullPath, Inheritance.Use.CONTENDER);
                }
                PathAndBytesable<CuratorOp> create = inheritance.root.transactionOp().create()
                        .withMode(CreateMode.EPHEMERAL_SEQUENTIAL).withACL(provided != null ? provided : inherited);
                String prefix = ZKPaths.makePath(fullPath, start + marker);
                creates.add(data == null ? create.forPath(prefix) : create.forPath(prefix, data));
            }
            isSent = true;
            try {
                inheritance.root.transaction().forOperations(creates)
                        .forEach(result -> names.add(ZKPaths.getNodeFromPath(result.getResultPath())));
            } catch (KeeperException.InvalidACLException refusal) {
                throw Inheritance.explain(refusal, "a znode below " + fullPath, inherited);
            }
        }

        /** Deletes the znodes in one transaction. If that fails, their deletion goes on in the background. */
        void leave() throws Exception {
            List<CuratorOp> deletes = new ArrayList<>();
            for (String name : names) {
                deletes.add(client.transactionOp().delete().forPath(pathOf(name)));
            }
            try {
                client.transaction().forOperations(deletes);
            } catch (KeeperException.NoNodeException someAreGone) {
                findAndDelete();
            } catch (Exception failure) {
                findAndDelete();
                throw failure;
            }
        }

        /** Starts to delete the znodes after an acquire that failed. Curator deletes only the first, if it knows it. */
        void withdraw() throws Exception {
            if (client.getState() == CuratorFrameworkState.STARTED) {
                for (String name : names) {
                    deleteIfOwn(name);
                }
            }
            if (isSent && names.isEmpty()) {
                findAndDelete();
            }
        }

        /** Deletes whatever has this contender's id, in the background, unless the client is closed first. */
        private void findAndDelete() throws Exception {
            if (client.getState() != CuratorFrameworkState.STARTED) {
                return;
            }
            client.sync().inBackground((same, synced) -> client.getChildren().inBackground((again, listed) -> {
                if (isUnanswered(synced.getResultCode()) || isUnanswered(listed.getResultCode())) {
                    findAndDelete(); // Curator has paused between its own tries
                } else if (listed.getChildren() != null) {
                    for (String name : listed.getChildren()) {
                        deleteIfOwn(name);
                    }
                }
            }).forPath(path)).forPath(path);
        }

        private static boolean isUnanswered(int code) {
            return code == Code.CONNECTIONLOSS.intValue() || code == Code.OPERATIONTIMEOUT.intValue()
                    || code == Code.SESSIONEXPIRED.intValue() || code == Code.SESSIONMOVED.intValue();
        }

        void deleteIfOwn(String name) throws Exception {
            if (name.startsWith(start)) {
                client.delete().guaranteed().inBackground().forPath(pathOf(name));
            }
        }

        String pathOf(String name) {
            return ZKPaths.makePath(path, name);
        }
    }

    /** Orders the queue as znoded's locks do, and makes the lease. It runs in the thread that acquires. */
    private static final class Driver extends StandardLockInternalsDriver {
        private static final Pattern SEQUENCE = Pattern.compile("((?<=[_-])-[0-9]{9,10}|[0-9]{10})\\z");
        /** With its sign, and the character before that. */
        private static final int MAX_SEQUENCE_LENGTH = 12;

        final ThreadLocal<Contender> contender = new ThreadLocal<>();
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
            withdraw();
            TimeUnit.MILLISECONDS.sleep(pauseMs.get());
            pauseMs.set(Math.min(Math.max(2 * pauseMs.get(), FIRST_PAUSE_MS), MAX_PAUSE_MS));
            try {
                Contender own = new Contender(client, path);
                contender.set(own);
                own.join(namespace, data);
                return own.pathOf(own.names.get(0));
            } catch (KeeperException.NoNodeException missing) {
                if (lacksChroot(client.getZookeeperClient().getZooKeeper())) {
                    String hosts = client.getZookeeperClient().getCurrentConnectionString();
                    throw new Incurable(new MissingChrootException(path, hosts));
                }
                throw missing;
            }
        }

        /** Takes the calling thread's contender, if any, out of the queue. */
        void withdraw() throws Exception {
            Contender own = contender.get();
            contender.remove();
            if (own != null) {
                own.withdraw();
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
            Contender mine = contender.get();
            for (String child : children) {
                if (!mine.names.contains(child)) {
                    mine.deleteIfOwn(child); // Curator repeats a transaction whose reply was lost
                }
            }
            if (!children.containsAll(mine.names)) {
                throw new KeeperException.NoNodeException(znode);
            }
            String predecessor = predecessor(children, own);
            if (predecessor != null) {
                return new PredicateResults(predecessor, false);
            }
            ZooKeeper session = client.getZookeeperClient().getZooKeeper();
            // After an outage, the znode may belong to a session that Curator gave up and that is about to expire.
            if (mine.sessionId == 0 || mine.sessionId != session.getSessionId()) {
                Stat stat = client.checkExists().forPath(znode);
                if (stat == null || stat.getEphemeralOwner() != session.getSessionId()) {
                    throw new KeeperException.NoNodeException(znode);
                }
            }
            List<String> znodes = new ArrayList<>();
            mine.names.forEach(name -> znodes.add(ZKPaths.fixForNamespace(namespace, mine.pathOf(name))));
            mine.lease = new Lease(session, znodes);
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

        static Integer sequence(String name) {
            Matcher found = SEQUENCE.matcher(name.substring(Math.max(0, name.length() - MAX_SEQUENCE_LENGTH)));
            return found.find() ? Integer.valueOf((int) Long.parseLong(found.group())) : null;
        }
    }
}
