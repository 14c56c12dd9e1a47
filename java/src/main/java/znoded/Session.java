package znoded;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Predicate;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.imps.CuratorFrameworkState;
import org.apache.zookeeper.AsyncCallback.ChildrenCallback;
import org.apache.zookeeper.AsyncCallback.StringCallback;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.KeeperException.Code;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.OpResult;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Stat;

/**
 * Sends requests in one ZooKeeper session, each exactly once, and returns futures. Paths include Curator's namespace.
 *
 * <p>Curator's own calls would not do. They cannot keep a deadline, repeat a write whose reply was lost, and go on in a
 * new session.
 */
final class Session {
    /** Blocks for a reply, up to some limit, and returns its value or throws its error. */
    interface Waiter {
        <T> T await(CompletableFuture<T> reply) throws Exception;
    }

    /** A znode's data and Stat. */
    static final class Znode {
        final byte[] data;
        final Stat stat;

        Znode(byte[] data, Stat stat) {
            this.data = data == null ? new byte[0] : data;
            this.stat = stat;
        }
    }

    /** The server has refused the client's login, or requires one. */
    private static final class LoginRefusedException extends KeeperException.AuthFailedException {
        private static final long serialVersionUID = 1;
        private final String reason;

        LoginRefusedException(String reason) {
            this.reason = reason;
        }

        @Override
        public String getMessage() {
            return reason;
        }
    }

    /** SESSIONCLOSEDREQUIRESASLAUTH, which the client 3.5 has no name for. */
    private static final int LOGIN_REQUIRED = -124;

    final ZooKeeper zooKeeper;

    private Session(ZooKeeper zooKeeper) {
        this.zooKeeper = zooKeeper;
    }

    /** Returns the client's current session, connected or not. Throws IllegalStateException unless the client runs. */
    static Session of(CuratorFramework client) throws Exception {
        requireStarted(client);
        return new Session(client.getZookeeperClient().getZooKeeper());
    }

    static void requireStarted(CuratorFramework client) {
        if (client.getState() != CuratorFrameworkState.STARTED) {
            throw new IllegalStateException("the Curator client is closed, or was not started");
        }
    }

    boolean isAlive() {
        return zooKeeper.getState().isAlive();
    }

    /** Returns whether a server with a quorum has the connection. */
    boolean isConnected() {
        return zooKeeper.getState() == ZooKeeper.States.CONNECTED;
    }

    CompletableFuture<Void> sync(String path) {
        CompletableFuture<Void> reply = new CompletableFuture<>();
        zooKeeper.sync(path, (code, same, context) -> finish(reply, code, path, null), null);
        return reply;
    }

    CompletableFuture<List<String>> children(String path, Watcher watcher) {
        CompletableFuture<List<String>> reply = new CompletableFuture<>();
        ChildrenCallback callback = (code, same, context, names) -> finish(reply, code, path, names);
        zooKeeper.getChildren(path, watcher, callback, null);
        return reply;
    }

    /** The result is null for a missing znode, which is watched too. */
    CompletableFuture<Stat> stat(String path, Watcher watcher) {
        CompletableFuture<Stat> reply = new CompletableFuture<>();
        zooKeeper.exists(path, watcher, (code, same, context, stat) ->
                finish(reply, code == Code.NONODE.intValue() ? Code.OK.intValue() : code, path, stat), null);
        return reply;
    }

    CompletableFuture<Znode> read(String path, Watcher watcher) {
        CompletableFuture<Znode> reply = new CompletableFuture<>();
        zooKeeper.getData(path, watcher, (code, same, context, data, stat) ->
                finish(reply, code, path, new Znode(data, stat)), null);
        return reply;
    }

    CompletableFuture<List<ACL>> acl(String path) {
        CompletableFuture<List<ACL>> reply = new CompletableFuture<>();
        zooKeeper.getACL(path, null, (code, same, context, acl, stat) -> finish(reply, code, path, acl), null);
        return reply;
    }

    CompletableFuture<Void> create(String path, byte[] data, List<ACL> acl, CreateMode mode) {
        CompletableFuture<Void> reply = new CompletableFuture<>();
        StringCallback callback = (code, same, context, name) -> finish(reply, code, path, null);
        zooKeeper.create(path, data, acl, mode, callback, null);
        return reply;
    }

    /** The error of a transaction has the path of the operation that failed. */
    CompletableFuture<List<OpResult>> multi(List<Op> operations) {
        CompletableFuture<List<OpResult>> reply = new CompletableFuture<>();
        zooKeeper.multi(operations, (code, none, context, results) -> {
            String path = null;
            for (int i = 0; path == null && results != null && i < results.size(); i++) {
                OpResult result = results.get(i);
                if (result instanceof OpResult.ErrorResult && ((OpResult.ErrorResult) result).getErr() == code) {
                    path = operations.get(i).getPath();
                }
            }
            finish(reply, code, path, results);
        }, null);
        return reply;
    }

    /** Makes the client forget a watcher that has not fired. */
    void unwatch(String path, Watcher watcher) {
        zooKeeper.removeWatches(path, watcher, Watcher.WatcherType.Any, true, (code, same, context) -> { }, null);
    }

    /** Replaces a reply's NoNodeException with a value. */
    static <T> CompletableFuture<T> ifMissing(CompletableFuture<T> reply, T value) {
        return recover(reply, KeeperException.NoNodeException.class::isInstance, value);
    }

    /** Replaces a reply's error of one kind with a value. */
    static <T> CompletableFuture<T> recover(CompletableFuture<T> reply, Predicate<Throwable> isKind, T value) {
        return reply.exceptionally(failure -> {
            if (isKind.test(cause(failure))) {
                return value;
            }
            throw new CompletionException(cause(failure));
        });
    }

    /** Returns whether a request failed without a reply, so that a write may or may not have been applied. */
    static boolean isUnanswered(Throwable failure) {
        Throwable cause = cause(failure);
        return cause instanceof KeeperException.ConnectionLossException
                || cause instanceof KeeperException.OperationTimeoutException
                || cause instanceof KeeperException.SessionExpiredException
                || cause instanceof KeeperException.SessionMovedException;
    }

    /** Returns a future's error without its wrapper. */
    static Throwable cause(Throwable failure) {
        return failure instanceof CompletionException ? failure.getCause() : failure;
    }

    /** Returns the value of a reply that has arrived, or throws its error with the caller's stack. */
    static <T> T result(CompletableFuture<T> reply) throws KeeperException {
        try {
            return reply.join();
        } catch (CompletionException wrapper) {
            if (wrapper.getCause() instanceof KeeperException) {
                throw (KeeperException) wrapper.getCause().fillInStackTrace();
            }
            throw wrapper;
        }
    }

    /** Throws IllegalStateException in the thread that delivers replies, which cannot also wait for one. */
    static void requireOtherThread() {
        if (Thread.currentThread().getClass().getName().endsWith("ClientCnxn$EventThread")) {
            throw new IllegalStateException("a ZooKeeper watcher or callback cannot wait for the cluster, since its"
                    + " thread delivers the replies; make this call in another thread");
        }
    }

    private static <T> void finish(CompletableFuture<T> reply, int code, String path, T value) {
        if (code == Code.OK.intValue()) {
            reply.complete(value);
        } else {
            reply.completeExceptionally(error(code, path));
        }
    }

    private static KeeperException error(int code, String path) {
        if (code == Code.AUTHFAILED.intValue()) {
            return new LoginRefusedException("the server refuses the login; check its user and its password or ticket");
        }
        if (code == LOGIN_REQUIRED) {
            return new LoginRefusedException("the server requires a login, and this client has none that it accepts");
        }
        for (Code known : Code.values()) {
            if (known.intValue() == code) {
                return KeeperException.create(known, path);
            }
        }
        return KeeperException.create(Code.SYSTEMERROR, path + " (the server's error " + code + ")");
    }
}
