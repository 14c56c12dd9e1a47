package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.CompletableFuture.completedFuture;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.data.Stat;

/** Asks the cluster once whether a holder still has its lock. A sync keeps a partitioned server from answering. */
final class Probe {
    /** What Curator's Revoker writes into a holder's znode. */
    private static final byte[] REVOKE = "__REVOKE__".getBytes(UTF_8);

    final long sentNs = System.nanoTime();
    /** The methods below may be called once this has succeeded. */
    final CompletableFuture<Void> reply;

    private final Contender holder;
    private final List<CompletableFuture<Session.Znode>> znodes = new ArrayList<>();
    private final CompletableFuture<String> latch;

    /**
     * Sends the requests. An election's leader also looks for a LeaderLatch.
     *
     * @param watcher null to read only Stats, which neither a watch limit nor an ACL of znoded refuses
     */
    Probe(Contender holder, Watcher watcher, boolean isElection) {
        this.holder = holder;
        Session session = holder.session;
        List<CompletableFuture<?>> replies = new ArrayList<>();
        replies.add(session.sync(holder.fullPath));
        for (String znode : holder.znodes()) {
            znodes.add(watcher != null
                    ? Session.ifMissing(session.read(znode, watcher), null)
                    : session.stat(znode, null).thenApply(stat -> new Session.Znode(null, stat)));
        }
        latch = isElection ? findLatch(watcher) : completedFuture(null);
        replies.addAll(znodes);
        replies.add(latch);
        reply = CompletableFuture.allOf(replies.toArray(new CompletableFuture<?>[0]));
    }

    /** A leader that may no longer list the path still has its lock. */
    private CompletableFuture<String> findLatch(Watcher watcher) {
        CompletableFuture<String> found = holder.session.children(holder.fullPath, watcher)
                .thenCompose(names -> LockQueue.findLatch(holder.session, holder.fullPath, names));
        return Session.recover(Session.ifMissing(found, null), KeeperException.NoAuthException.class::isInstance, null);
    }

    /** Returns the czxid of the holder's znodes, or 0 if any is gone or is another one of the same name. */
    long token() {
        long czxid = 0;
        for (CompletableFuture<Session.Znode> each : znodes) {
            Stat stat = each.join() == null ? null : each.join().stat;
            if (stat == null || stat.getEphemeralOwner() != holder.session.zooKeeper.getSessionId()
                    || (czxid != 0 && stat.getCzxid() != czxid)) {
                return 0;
            }
            czxid = stat.getCzxid();
        }
        return czxid;
    }

    /** Returns the name of a LeaderLatch's znode on the path, or null. */
    String latch() {
        return latch.join();
    }

    /** Returns the zxid at which somebody asked the holder to release the lock, or 0. The znodes must exist. */
    long revocation() {
        Session.Znode first = znodes.get(0).join();
        return Arrays.equals(first.data, REVOKE) ? first.stat.getMzxid() : 0;
    }
}
