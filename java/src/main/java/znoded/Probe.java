package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.CompletableFuture.completedFuture;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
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

    /** Sends the requests. An election's leader also looks for a LeaderLatch. {@code watcher} may be null. */
    Probe(Contender holder, Watcher watcher, boolean isElection) {
        this.holder = holder;
        Session session = holder.session;
        List<CompletableFuture<?>> replies = new ArrayList<>();
        replies.add(session.sync(holder.fullPath));
        for (String znode : holder.znodes()) {
            znodes.add(Session.ifMissing(session.read(znode, watcher), null));
        }
        latch = !isElection ? completedFuture(null) : Session.ifMissing(session.children(holder.fullPath, watcher)
                .thenCompose(names -> LockQueue.findLatch(session, holder.fullPath, names)), null);
        replies.addAll(znodes);
        replies.add(latch);
        reply = CompletableFuture.allOf(replies.toArray(new CompletableFuture<?>[0]));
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
