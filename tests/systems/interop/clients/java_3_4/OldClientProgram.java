import static org.apache.zookeeper.CreateMode.EPHEMERAL;
import static org.apache.zookeeper.CreateMode.PERSISTENT;
import static org.apache.zookeeper.CreateMode.PERSISTENT_SEQUENTIAL;
import static org.apache.zookeeper.ZooDefs.Ids.CREATOR_ALL_ACL;
import static org.apache.zookeeper.ZooDefs.Ids.OPEN_ACL_UNSAFE;
import static org.apache.zookeeper.ZooDefs.Ids.READ_ACL_UNSAFE;

import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.OpResult;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.Stat;

/** Each request of ZooKeeper's client 3.4 against one server: HOST:PORT JAASFILE. */
final class OldClientProgram {
    private static final int SESSION_TIMEOUT_MS = 10_000;
    private static String server;

    /** Keeps each event as `Type path`, and each state of the connection by its name. */
    private static final class Events implements Watcher {
        final Set<String> seen = ConcurrentHashMap.newKeySet();

        @Override
        public void process(WatchedEvent event) {
            seen.add(event.getPath() == null ? event.getState().name() : event.getType() + " " + event.getPath());
        }

        void await(String... events) throws Exception {
            Checks.eventually(String.join(", ", events), () -> seen.containsAll(List.of(events)));
        }
    }

    public static void main(String[] arguments) throws Exception {
        server = arguments[0];
        Checks checks = new Checks();
        checks.add("znodes", OldClientProgram::znodes);
        checks.add("multi", OldClientProgram::multi);
        checks.add("acls", OldClientProgram::acls);
        checks.add("chroot", OldClientProgram::chroot);
        checks.add("watches", () -> watches("/watches", false));
        checks.add("watches_catch_up_after_a_reconnect", () -> watches("/catch-up", true));
        checks.add("closed_session_is_expired", OldClientProgram::closedSession);
        // The last, because each later client of this JVM would log in too.
        checks.add("sasl_digest_md5", () -> sasl(arguments[1]));
        System.exit(checks.run(List.of()) == 0 ? 0 : 1);
    }

    private static ZooKeeper connect(String address, Events events) throws Exception {
        ZooKeeper client = new ZooKeeper(address, SESSION_TIMEOUT_MS, events);
        events.await("SyncConnected");
        return client;
    }

    private static ZooKeeper connect() throws Exception {
        return connect(server, new Events());
    }

    private static void znodes() throws Exception {
        ZooKeeper zk = connect();
        zk.create("/znodes", null, OPEN_ACL_UNSAFE, PERSISTENT);
        String child = zk.create("/znodes/s-", null, OPEN_ACL_UNSAFE, PERSISTENT_SEQUENTIAL);
        Checks.equal("/znodes/s-0000000000", child, "name");
        Checks.equal(1, zk.setData(child, "two".getBytes(), 0).getVersion(), "version");
        Checks.equal("two", new String(zk.getData(child, false, null)), "data");
        Stat stat = new Stat();
        Checks.equal(List.of("s-0000000000"), zk.getChildren("/znodes", false, stat), "children");
        Checks.equal(zk.exists("/znodes", false), stat, "stat");
        CompletableFuture<Integer> synced = new CompletableFuture<>();
        zk.sync("/znodes", (code, path, context) -> synced.complete(code), null);
        Checks.equal(0, synced.get(), "result of sync");
        Checks.fails(KeeperException.NotEmptyException.class, () -> zk.delete("/znodes", -1));
        Checks.fails(KeeperException.BadVersionException.class, () -> zk.delete(child, 0));
        zk.delete(child, 1);
        Checks.equal(List.of(), zk.getChildren("/znodes", false), "children after the delete");
    }

    private static void multi() throws Exception {
        ZooKeeper zk = connect();
        Op create = Op.create("/multi", null, OPEN_ACL_UNSAFE, PERSISTENT);
        Checks.fails(KeeperException.BadVersionException.class, () -> zk.multi(List.of(create, Op.check("/multi", 7))));
        List<OpResult> results = zk.multi(
                List.of(create, Op.setData("/multi", null, 0), Op.check("/multi", 1), Op.delete("/multi", 1)));
        Checks.equal(4, results.size(), "results");
        Checks.equal("/multi", ((OpResult.CreateResult) results.get(0)).getPath(), "path");
        Checks.equal(1, ((OpResult.SetDataResult) results.get(1)).getStat().getVersion(), "version");
    }

    private static void acls() throws Exception {
        ZooKeeper owner = connect();
        ZooKeeper other = connect();
        owner.addAuthInfo("digest", "owner:secret".getBytes());
        owner.create("/acls", "x".getBytes(), CREATOR_ALL_ACL, PERSISTENT);
        Checks.equal("digest", owner.getACL("/acls", new Stat()).get(0).getId().getScheme(), "scheme");
        Checks.fails(KeeperException.NoAuthException.class, () -> other.getData("/acls", false, null));
        owner.setACL("/acls", READ_ACL_UNSAFE, 0);
        Checks.equal("x", new String(other.getData("/acls", false, null)), "data");
    }

    private static void chroot() throws Exception {
        ZooKeeper zk = connect();
        zk.create("/chroot", null, OPEN_ACL_UNSAFE, PERSISTENT);
        Events events = new Events();
        connect(server + "/chroot", events).exists("/a", true);
        zk.create("/chroot/a", null, OPEN_ACL_UNSAFE, PERSISTENT);
        events.await("NodeCreated /a");
    }

    private static void watches(String path, boolean isCutOff) throws Exception {
        try (Relay relay = new Relay(server)) {
            Events events = new Events();
            ZooKeeper writer = connect();
            ZooKeeper zk = connect(relay.address(), events);
            zk.create(path, null, OPEN_ACL_UNSAFE, PERSISTENT);
            zk.create(path + "/old", null, OPEN_ACL_UNSAFE, PERSISTENT);
            zk.getData(path, true, null);
            zk.getChildren(path, true);
            zk.exists(path + "/old", true);
            zk.exists(path + "/new", true);
            if (isCutOff) {
                relay.cut();
                events.await("Disconnected");
            }
            writer.setData(path, null, -1);
            writer.delete(path + "/old", -1);
            writer.create(path + "/new", null, OPEN_ACL_UNSAFE, PERSISTENT);
            relay.restore();
            events.await("NodeDataChanged " + path, "NodeChildrenChanged " + path,
                    "NodeDeleted " + path + "/old", "NodeCreated " + path + "/new");
        }
    }

    private static void closedSession() throws Exception {
        ZooKeeper zk = connect();
        zk.create("/closed", null, OPEN_ACL_UNSAFE, EPHEMERAL);
        Checks.equal(zk.getSessionId(), zk.exists("/closed", false).getEphemeralOwner(), "owner");
        zk.close();
        Events events = new Events();
        new ZooKeeper(server, SESSION_TIMEOUT_MS, events, zk.getSessionId(), zk.getSessionPasswd());
        events.await("Expired");
        Checks.equal(null, connect().exists("/closed", false), "its ephemeral");
    }

    private static void sasl(String jaasFile) throws Exception {
        System.setProperty("java.security.auth.login.config", jaasFile);
        javax.security.auth.login.Configuration.setConfiguration(null);
        Events events = new Events();
        ZooKeeper zk = connect(server, events);
        events.await("SaslAuthenticated");
        zk.create("/sasl", null, CREATOR_ALL_ACL, PERSISTENT);
        Checks.equal("jaasuser", zk.getACL("/sasl", new Stat()).get(0).getId().getId(), "user");
    }
}
