package znoded;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static java.util.stream.Collectors.toList;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.api.PathAndBytesable;
import org.apache.curator.framework.api.transaction.CuratorOp;
import org.apache.curator.utils.ZKPaths;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.OpResult;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.proto.CreateRequest;

/** The znodes of one place in a lock's queue. They belong to one session, and their names begin with a random id. */
final class Contender {
    /** Differs from the prefix of the server's placeholders, which a client must not delete. */
    private static final String PLACEHOLDER = "kept-lost-";

    final CuratorFramework client;
    final Session session;
    /** The lock's path with the client's namespace. */
    final String fullPath;
    /** The znodes' names in the order of {@link QueueNames#MARKERS}; empty until they are known. */
    volatile List<String> names = Collections.emptyList();

    private final String path;
    private final String id = "fenced-" + UUID.randomUUID().toString().replace("-", "");
    /** Whether a creation was sent that the server has not refused. */
    private volatile boolean mayExist;
    /** The request for the first znode, whose data and ACL the placeholders get. */
    private volatile CreateRequest first;
    private boolean mayHavePlaceholders;
    private Removal removal;

    Contender(CuratorFramework client, Session session, String path) {
        this.client = client;
        this.session = session;
        this.path = path;
        this.fullPath = ZKPaths.fixForNamespace(client.getNamespace(), path);
    }

    /** Returns the znodes' full paths. */
    List<String> znodes() {
        return pathsOf(names);
    }

    /**
     * Creates the znodes in one transaction, and the lock's path if it is missing. After a lost reply, call it again.
     *
     * @param data null for the client's default data
     */
    void join(Call call, byte[] data) throws Exception {
        if (mayExist && names.isEmpty()) {
            names = call.await(findNames(session));
        }
        if (!names.isEmpty()) {
            return;
        }
        mayExist = false;
        Inheritance inheritance = new Inheritance(client, session, call);
        try {
            create(call, inheritance, data);
        } catch (KeeperException.NoNodeException missing) {
            inheritance.createPath(fullPath);
            create(call, inheritance, data);
        }
    }

    /** Starts to delete the znodes in the background, unless that has begun. */
    Removal leave() {
        Removal created = new Removal(client, session, "the lock " + fullPath, this::findZnodes);
        synchronized (this) {
            if (removal != null) {
                return removal;
            }
            removal = created;
        }
        created.attempt();
        return created;
    }

    /** Returns the paths of the znodes that may exist, which takes a search if the reply to their creation was lost. */
    private CompletableFuture<List<String>> findZnodes(Session current) {
        if (mayExist && names.isEmpty()) {
            return findNames(current).thenApply(this::pathsOf);
        }
        List<String> all = new ArrayList<>(names);
        synchronized (this) {
            if (mayHavePlaceholders) { // deleted last, since the replacement may still be on its way
                names.forEach(name -> all.add(PLACEHOLDER + name));
            }
        }
        return completedFuture(pathsOf(all));
    }

    /** Replaces the znodes that are left with placeholders, which block the lock but hold nothing. */
    CompletableFuture<Void> replaceWithPlaceholders() {
        synchronized (this) {
            if (removal != null) {
                return completedFuture(null);
            }
            mayHavePlaceholders = true;
        }
        return session.children(fullPath, null).thenCompose(all -> {
            List<Op> operations = new ArrayList<>();
            names.stream().filter(all::contains).forEach(name -> {
                String placeholder = ZKPaths.makePath(fullPath, PLACEHOLDER + name);
                operations.add(Op.delete(ZKPaths.makePath(fullPath, name), -1));
                operations.add(Op.create(placeholder, first.getData(), first.getAcl(), CreateMode.EPHEMERAL));
            });
            return operations.isEmpty() ? completedFuture(null) : session.multi(operations).thenApply(done -> null);
        });
    }

    private CompletableFuture<List<String>> findNames(Session current) {
        CompletableFuture<List<String>> listing =
                current.sync(fullPath).thenCompose(synced -> current.children(fullPath, null));
        return Session.ifMissing(listing, Collections.emptyList()).thenApply(this::own);
    }

    private List<String> own(List<String> all) {
        List<String> own = all.stream().filter(name -> name.startsWith(id)).collect(toList());
        return own.isEmpty() ? own : QueueNames.inOrder(own, QueueNames.sequence(own.get(0)));
    }

    private List<String> pathsOf(List<String> children) {
        return children.stream().map(name -> ZKPaths.makePath(fullPath, name)).collect(toList());
    }

    private void create(Call call, Inheritance inheritance, byte[] data) throws Exception {
        List<Op> creates = new ArrayList<>();
        List<ACL> inherited = null;
        for (String marker : QueueNames.MARKERS) {
            // In a transaction, Curator shows the ACLProvider a path without its namespace.
            List<ACL> provided = inheritance.provided(ZKPaths.makePath(path, id + marker));
            if (provided == null && inherited == null) {
                inherited = inheritance.below(fullPath, Inheritance.Use.CONTENDER);
            }
            PathAndBytesable<CuratorOp> create = inheritance.root.transactionOp().create()
                    .withMode(CreateMode.EPHEMERAL_SEQUENTIAL).withACL(provided != null ? provided : inherited);
            String prefix = ZKPaths.makePath(fullPath, id + marker);
            creates.add((data == null ? create.forPath(prefix) : create.forPath(prefix, data)).get());
        }
        first = (CreateRequest) creates.get(0).toRequestRecord();
        mayExist = true;
        try {
            names = call.await(session.multi(creates)).stream()
                    .map(result -> ZKPaths.getNodeFromPath(((OpResult.CreateResult) result).getPath()))
                    .collect(toList());
        } catch (KeeperException failure) {
            mayExist = Session.isUnanswered(failure);
            throw Inheritance.explain(failure, "a znode below " + fullPath, inherited);
        }
    }
}
