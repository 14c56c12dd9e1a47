package znoded;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.curator.framework.api.transaction.TransactionOp;
import org.apache.curator.utils.PathUtils;
import org.apache.curator.utils.ZKPaths;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.OpResult;
import org.apache.zookeeper.data.ACL;

/**
 * A transaction on znodes that commits only while a lock is held: it first checks the holder's znodes.
 *
 * <p>{@link Lease#guarded} begins one. Its paths are in the client's namespace.
 */
public final class GuardedTransaction {
    /** The transaction was sent, but no reply came. It may or may not have been applied: read its znodes to learn. */
    public static final class OutcomeUnknownException extends Exception {
        private static final long serialVersionUID = 1;

        /** Makes one, as for a test of the code that handles it. */
        public OutcomeUnknownException(Throwable cause) {
            super("the guarded transaction got no reply, and may or may not have been applied", cause);
        }
    }

    /** Builds an operation at the commit, when a create can read its parent's ACL. */
    private interface Builder {
        Op build(Inheritance inheritance) throws Exception;
    }

    private static final int ANY_VERSION = -1;

    private final Lease lease;
    private final List<Builder> builders = new ArrayList<>();
    /** The ACL of each znode that the transaction creates, by its full path. */
    private final Map<String, List<ACL>> acls = new HashMap<>();
    private boolean isCommitted;

    GuardedTransaction(Lease lease) {
        this.lease = lease;
    }

    /** Creates a persistent znode. It inherits its parent's ACL, unless the client's ACLProvider names another. */
    public GuardedTransaction create(String path, byte[] data) {
        String znode = fullPath(path);
        return add(inheritance -> {
            List<ACL> provided = inheritance.provided(path);
            acls.put(znode, provided != null ? provided : inherit(inheritance, znode));
            return operation(inheritance).create().withACL(acls.get(znode)).forPath(znode, data).get();
        });
    }

    /** Sets the data of a znode. */
    public GuardedTransaction setData(String path, byte[] data) {
        String znode = fullPath(path);
        return add(inheritance -> operation(inheritance).setData().forPath(znode, data).get());
    }

    /** Deletes a znode. */
    public GuardedTransaction delete(String path) {
        String znode = fullPath(path);
        return add(inheritance -> Op.delete(znode, ANY_VERSION));
    }

    /** Makes the transaction fail unless a znode has this version. */
    public GuardedTransaction check(String path, int version) {
        String znode = fullPath(path);
        return add(inheritance -> Op.check(znode, version));
    }

    /**
     * Waits through jeopardy, and then sends the transaction once.
     *
     * @throws Lease.LostException if the lock is no longer held; nothing was applied
     * @throws KeeperException for the operation that failed; nothing was applied
     * @throws OutcomeUnknownException if the connection broke, the lease ended or the thread was interrupted before the
     *     reply. The interrupt stays set
     */
    public void commit() throws Exception {
        Session.requireOtherThread();
        requireOpen();
        isCommitted = true;
        List<Op> operations = build();
        lease.awaitSafe();
        CompletableFuture<List<OpResult>> reply = lease.holder.session.multi(operations);
        try {
            Session.result(awaitOutcome(reply));
        } catch (KeeperException failure) {
            if (Session.isUnanswered(failure)) {
                throw new OutcomeUnknownException(failure);
            }
            if (failure.code() == KeeperException.Code.NONODE && lease.holder.znodes().contains(failure.getPath())) {
                lease.lose("one of its znodes was deleted");
                lease.requireHeld();
            }
            throw Inheritance.explain(failure, failure.getPath(), acls.get(failure.getPath()));
        }
    }

    /** Waits for the reply, and briefly beyond a loss: the event of a deleted znode comes just before the refusal. */
    private <T> CompletableFuture<T> awaitOutcome(CompletableFuture<T> reply) throws OutcomeUnknownException {
        try {
            return lease.await(reply);
        } catch (Lease.LostException | InterruptedException end) {
            if (lease.holder.session.isConnected()) {
                Background.awaitBriefly(reply);
            }
            if (end instanceof InterruptedException) {
                Thread.currentThread().interrupt();
            }
            if (!reply.isDone()) {
                throw new OutcomeUnknownException(end);
            }
            return reply;
        }
    }

    /** Returns the checks of the lock and the operations. It only reads, and so retries after a lost reply. */
    private List<Op> build() throws Exception {
        Session.Waiter waiter = new Session.Waiter() {
            @Override
            public <T> T await(CompletableFuture<T> reply) throws Exception {
                return Session.result(lease.await(reply));
            }
        };
        for (Backoff backoff = new Backoff(); ; Thread.sleep(backoff.nextMs())) {
            lease.awaitSafe();
            Inheritance inheritance = new Inheritance(lease.holder.client, lease.holder.session, waiter);
            List<Op> operations = new ArrayList<>();
            lease.holder.znodes().forEach(znode -> operations.add(Op.check(znode, ANY_VERSION)));
            acls.clear();
            try {
                for (Builder builder : builders) {
                    operations.add(builder.build(inheritance));
                }
                return operations;
            } catch (KeeperException failure) {
                if (!Session.isUnanswered(failure)) {
                    lease.token(); // a lost lock is reported first
                    throw failure;
                }
            }
        }
    }

    private List<ACL> inherit(Inheritance inheritance, String znode) throws Exception {
        String parent = ZKPaths.getPathAndNode(znode).getPath();
        return acls.containsKey(parent)
                ? Inheritance.below(acls.get(parent), Inheritance.Use.VALUE)
                : inheritance.below(parent, Inheritance.Use.VALUE);
    }

    /** Curator builds the operations that have data, since the client may compress it. */
    private static TransactionOp operation(Inheritance inheritance) {
        return inheritance.root.transactionOp();
    }

    private String fullPath(String path) {
        return ZKPaths.fixForNamespace(lease.holder.client.getNamespace(), PathUtils.validatePath(path));
    }

    private GuardedTransaction add(Builder builder) {
        requireOpen();
        builders.add(builder);
        return this;
    }

    private void requireOpen() {
        if (isCommitted) {
            throw new IllegalStateException("commit() was already called; begin another transaction with guarded()");
        }
    }
}
