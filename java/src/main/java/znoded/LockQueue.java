package znoded;

import static java.util.stream.Collectors.toList;

import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.curator.utils.ZKPaths;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.KeeperException.NoAuthException;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.data.Stat;

/**
 * One listing of a lock's path. Only znodes whose Stat names a session contend: ephemeral ones, and the lock-delay's
 * placeholders. A persistent child is another lock's path, whatever its name. The Stats are read as they are needed.
 */
final class LockQueue {
    /** The ephemeralOwner that some servers show for a container. */
    private static final long CONTAINER = Long.MIN_VALUE;

    final List<String> names;

    private final Session session;
    private final Session.Waiter waiter;
    private final String path;
    private final Map<String, CompletableFuture<Stat>> stats = new HashMap<>();

    private LockQueue(Session session, Session.Waiter waiter, String path, List<String> names) {
        this.session = session;
        this.waiter = waiter;
        this.path = path;
        this.names = names;
    }

    /** Lists a path. A missing one has no children, unless the chroot is what is missing. */
    static LockQueue list(Session session, Session.Waiter waiter, String path, Watcher watcher) throws Exception {
        try {
            return new LockQueue(session, waiter, path, waiter.await(session.children(path, watcher)));
        } catch (KeeperException.NoNodeException missing) {
            // ZooKeeper refuses this for a chroot that exists, but is unreadable.
            Stat root = waiter.await(
                    Session.recover(session.stat("/", null), NoAuthException.class::isInstance, new Stat()));
            if (root == null) {
                throw new FencedMutex.MissingChrootException();
            }
            if (watcher != null && waiter.await(session.stat(path, watcher)) != null) {
                return list(session, waiter, path, watcher);
            }
            return new LockQueue(session, waiter, path, Collections.emptyList());
        }
    }

    /** Finds an ephemeral znode of a LeaderLatch among a path's children. The result is its name, or null. */
    static CompletableFuture<String> findLatch(Session session, String path, List<String> names) {
        CompletableFuture<String> found = CompletableFuture.completedFuture(null);
        for (String name : names) {
            if (QueueNames.isLatch(name)) {
                found = found.thenCombine(session.stat(ZKPaths.makePath(path, name), null),
                        (earlier, stat) -> stat != null && isEphemeral(stat) ? name : earlier);
            }
        }
        return found;
    }

    /** Returns the nearest contender before {@code own}, or null. It may be gone by now. */
    String predecessor(String own) throws Exception {
        List<String> ahead = new ArrayList<>(QueueNames.ahead(names, own));
        Collections.reverse(ahead);
        return firstContender(ahead);
    }

    /** Returns the first contender, or null. It may be gone by now. */
    String head() throws Exception {
        String lowest = firstContender(QueueNames.inOrder(names, 0));
        String beforeWraparound = lowest == null ? null : firstContender(QueueNames.ahead(names, lowest));
        return beforeWraparound == null ? lowest : beforeWraparound;
    }

    /** Returns one znode of each holder and waiter, in queue order. */
    List<String> participants() throws Exception {
        String head = head();
        List<String> queue = QueueNames.inOrder(names, head == null ? 0 : QueueNames.sequence(head))
                .stream().filter(QueueNames::canHold).collect(toList());
        queue.forEach(this::stat);
        List<String> found = new ArrayList<>();
        for (String name : queue) {
            if (contends(name)) {
                found.add(name);
            }
        }
        return found;
    }

    /** Reads the Stats in batches that double: the first name is usually the one, but thousands may be nested locks. */
    private String firstContender(List<String> candidates) throws Exception {
        for (int start = 0; start < candidates.size(); start = 2 * start + 1) {
            List<String> batch = candidates.subList(start, Math.min(2 * start + 1, candidates.size()));
            batch.forEach(this::stat);
            for (String name : batch) {
                if (contends(name)) {
                    return name;
                }
            }
        }
        return null;
    }

    /** A znode that is gone counts too, since a placeholder that this listing lacks may have replaced it. */
    private boolean contends(String name) throws Exception {
        Stat stat = waiter.await(stat(name));
        return stat == null || isEphemeral(stat);
    }

    private CompletableFuture<Stat> stat(String name) {
        return stats.computeIfAbsent(name, same -> session.stat(ZKPaths.makePath(path, name), null));
    }

    private static boolean isEphemeral(Stat stat) {
        return stat.getEphemeralOwner() != 0 && stat.getEphemeralOwner() != CONTAINER;
    }
}
