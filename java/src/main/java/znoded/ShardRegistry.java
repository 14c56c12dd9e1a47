package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Collections.singletonList;
import static java.util.concurrent.CompletableFuture.completedFuture;

import java.security.SecureRandom;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.utils.ZKPaths;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Stat;
import znoded.Inheritance.Use;

/**
 * Keeps one worker's znodes other than its locks: the set in the data of PATH, and its registration PATH/workers/ID.
 *
 * <p>Any thread may call {@link #requireSet}. One thread makes the other calls.
 */
final class ShardRegistry {
    private static final SecureRandom RANDOM = new SecureRandom();
    private static final long LEAVE_TIMEOUT_MS = 5_000;
    /** The wait before each listing, so that workers which come or go together move each shard only once. */
    private static final long SETTLE_MS = 50;

    private final CuratorFramework client;
    private final ShardSet set;
    private final String host;
    /** These paths have the client's namespace. */
    private final String path;
    private final String workersPath;
    private final String ownPath;
    private final String id = String.format("%016x%016x", RANDOM.nextLong(), RANDOM.nextLong());
    /** The path's Stat when it last had the set, so that a check need not read every name again. */
    private volatile Stat verified = new Stat();
    /** The last session in which the registration may have been created, or null. */
    private Session registeredIn;

    ShardRegistry(CuratorFramework client, String path, ShardSet set, String host) {
        this.client = client;
        this.set = set;
        this.host = host;
        this.path = ZKPaths.fixForNamespace(client.getNamespace(), path);
        this.workersPath = this.path + "/workers";
        this.ownPath = workersPath + "/" + id;
    }

    /** Checks the set, registers if need be, and returns this worker's shards. A change of them wakes the caller. */
    Set<String> share(Wakeup wakeup) throws Exception {
        return settled((session, call) -> {
            call.await(session.sync(path));
            checkSet(session, call, wakeup.on(session, path));
            Stat own = call.await(session.stat(ownPath, null));
            if (own == null || own.getEphemeralOwner() != session.zooKeeper.getSessionId()) {
                register(session, call, own != null);
            }
            call.sleep(SETTLE_MS);
            List<String> listed = call.await(session.children(workersPath, wakeup.on(session, workersPath)));
            if (!listed.contains(id)) {
                throw new KeeperException.NoNodeException(ownPath);
            }
            return set.shareOf(id, listed);
        });
    }

    /** Stores the set if the path has none. Throws MismatchException if it has other data. */
    void requireSet() throws Exception {
        settled((session, call) -> {
            checkSet(session, call, null);
            return null;
        });
    }

    /** Deletes the registration. In an outage, that goes on in the background. */
    void leave() {
        if (registeredIn != null) {
            Removal removal = new Removal(client, registeredIn, "the workers of " + path,
                    session -> completedFuture(singletonList(ownPath)));
            removal.attempt();
            removal.await(LEAVE_TIMEOUT_MS);
        }
    }

    /** Returns the JSON of Curator's ServiceInstance, as znoded/library_core/instance_format.py writes it. */
    static String instance(String id, String address, long nowMs) {
        StringBuilder escaped = new StringBuilder();
        for (char each : address.toCharArray()) {
            boolean isPlain = each >= ' ' && each <= '~';
            escaped.append(each == '"' || each == '\\' ? "\\" : "");
            escaped.append(isPlain ? String.valueOf(each) : String.format("\\u%04x", (int) each));
        }
        StringBuilder uriHost = new StringBuilder();
        for (byte each : address.getBytes(UTF_8)) {
            boolean isPlain = each > 0 && (Character.isLetterOrDigit(each) || "_.-~".indexOf(each) >= 0);
            uriHost.append(isPlain ? String.valueOf((char) each) : String.format("%%%02X", each));
        }
        return "{\"name\": \"workers\", \"id\": \"" + id + "\", \"address\": \"" + escaped + "\", \"port\": -1,"
                + " \"sslPort\": null, \"payload\": null, \"registrationTimeUTC\": " + nowMs + ","
                + " \"serviceType\": \"DYNAMIC\", \"uriSpec\": {\"parts\": ["
                + "{\"value\": \"scheme\", \"variable\": true},"
                + " {\"value\": \"://" + uriHost + "\", \"variable\": false}]}}";
    }

    private interface Step<T> {
        T run(Session session, Call call) throws Exception;
    }

    /** Runs a step through any outage, and again if another client has changed one of its znodes meanwhile. */
    private <T> T settled(Step<T> step) throws Exception {
        Call call = new Call(client, Loop.THROUGH_OUTAGES, Call.NO_TIMEOUT);
        for (Backoff backoff = new Backoff(); ; call.sleep(backoff.nextMs())) {
            try {
                return call.retrying(session -> step.run(session, call));
            } catch (FencedMutex.MissingChrootException incurable) {
                throw incurable;
            } catch (KeeperException.NoNodeException | KeeperException.NodeExistsException
                    | KeeperException.BadVersionException outdated) {
                continue;
            }
        }
    }

    private void checkSet(Session session, Call call, Watcher watcher) throws Exception {
        Stat stat = call.await(session.stat(path, watcher));
        if (stat == null) {
            new Inheritance(client, session, call).createPath(path, set.data, CreateMode.PERSISTENT, Use.VALUE);
        } else if (isVerified(stat)) {
            return;
        }
        Session.Znode stored = call.await(session.read(path, watcher));
        if (set.needsWrite(path, stored.data)) {
            call.await(session.multi(singletonList(Op.setData(path, set.data, stored.stat.getVersion()))));
        } else {
            verified = stored.stat;
        }
    }

    /** A cluster that has lost its data uses its zxids again, so the time counts too. */
    private boolean isVerified(Stat stat) {
        Stat known = verified;
        return stat.getMzxid() == known.getMzxid() && stat.getMtime() == known.getMtime();
    }

    /** Replaces the znode of an earlier session in one transaction, so that the other workers move no shard. */
    private void register(Session session, Call call, boolean exists) throws Exception {
        Inheritance inheritance = new Inheritance(client, session, call);
        List<Op> operations = new ArrayList<>();
        List<ACL> acl = inheritance.provided(ownPath);
        if (call.await(session.stat(workersPath, null)) == null) {
            // A container would lose an ACL of its own, and is never removed unless it has had a child.
            List<ACL> parent = inheritance.of(workersPath, Use.PARENT_OF_EPHEMERALS);
            boolean isParents = inheritance.provided(workersPath) == null && !Inheritance.isRequest(parent);
            CreateMode mode = isParents ? CreateMode.CONTAINER : CreateMode.PERSISTENT;
            operations.add(Op.create(workersPath, new byte[0], parent, mode));
            acl = acl != null ? acl : Inheritance.below(parent, Use.EPHEMERAL);
        } else if (acl == null) {
            acl = inheritance.below(workersPath, Use.EPHEMERAL);
        }
        if (exists) {
            operations.add(Op.delete(ownPath, -1));
        }
        byte[] data = instance(id, host, System.currentTimeMillis()).getBytes(UTF_8);
        operations.add(Op.create(ownPath, data, acl, CreateMode.EPHEMERAL));
        registeredIn = session;
        try {
            call.await(session.multi(operations));
        } catch (KeeperException failure) {
            throw Inheritance.explain(failure, ownPath, acl);
        }
    }
}
