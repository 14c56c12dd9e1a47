package znoded.tests;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.imps.DefaultACLProvider;
import org.apache.zookeeper.KeeperException.NoAuthException;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooDefs.Perms;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Id;
import org.apache.zookeeper.server.auth.DigestAuthenticationProvider;
import org.junit.jupiter.api.Test;
import znoded.FencedLeader;
import znoded.FencedMutex;
import znoded.Shards;

/** Who can use a lock's znodes, in the cases where ZooKeeper and znoded agree. */
abstract class InheritanceCases extends LocalServer {
    static final int NO_ADMIN = Perms.ALL & ~Perms.ADMIN;
    static final ACL ANYONE_CREATES = new ACL(Perms.CREATE | Perms.READ, Ids.ANYONE_ID_UNSAFE);

    @Test
    void belowAnOpenParentAllIsOpen() throws Exception {
        CuratorFramework owner = login("owner");
        new FencedMutex(owner, "/app/locks/a").acquire();
        assertAccess("rw", connect(""), tree(owner, "/app"), 6);
    }

    @Test
    void aProtectedLockAndAMissingOneKeepStrangersOut() throws Exception {
        CuratorFramework owner = login("owner");
        protect("/app", entry("owner", Perms.ALL));
        for (String path : Arrays.asList("/app", "/app/locks/a")) {
            new FencedMutex(owner, path).acquire();
            assertThrows(NoAuthException.class, new FencedMutex(connect(""), path)::acquire);
        }
        assertAccess("", connect(""), tree(owner, "/app"), 9);
        assertAccess("rw", owner, tree(owner, "/app"), 9);
    }

    @Test
    void aLeaderInheritsFromItsChrootThroughAMissingNamespace() throws Exception {
        protect("/app", entry("owner", Perms.ALL), new ACL(Perms.READ, Ids.ANYONE_ID_UNSAFE));
        CountDownLatch leads = new CountDownLatch(1);
        CuratorFramework client = connect("/app", as("owner").namespace("a/b"));
        try (FencedLeader candidate = new FencedLeader(client, "/election", "host", lease -> {
            leads.countDown();
            Thread.sleep(Long.MAX_VALUE);
        })) {
            candidate.start();
            leads.await();
            assertAccess("r", connect(""), tree(connect(""), "/app"), 7);
        }
    }

    @Test
    void anAclProviderDecidesWhereItNamesAnAcl() throws Exception {
        protect("/app", entry("owner", Perms.ALL), ANYONE_CREATES);
        List<ACL> acl = Arrays.asList(entry("owner", Perms.ALL), entry("guest", Perms.READ));
        CuratorFramework owner = connect("", as("owner").aclProvider(new DefaultACLProvider() {
            @Override
            public List<ACL> getAclForPath(String path) {
                return path.equals("/app/locks/a") ? Ids.OPEN_ACL_UNSAFE : acl;
            }
        }));
        FencedMutex mutex = new FencedMutex(owner, "/app/locks/a");
        mutex.acquire();
        assertAccess("", connect(""), tree(owner, "/app/locks"), 5);
        assertAccess("r", login("guest"), tree(owner, "/app/locks"), 5);
    }

    @Test
    void aGuardedCreateInheritsAlsoFromAParentInItsTransaction() throws Exception {
        protect("/app", entry("owner", Perms.ALL));
        FencedMutex mutex = new FencedMutex(login("owner"), "/lock");
        mutex.acquire();
        mutex.lease().guarded().create("/app/a", new byte[0]).create("/app/a/b", new byte[0]).commit();
        assertAccess("", connect(""), tree(login("owner"), "/app"), 3);
        assertAccess("rw", login("owner"), tree(login("owner"), "/app"), 3);
    }

    @Test
    void theZnodesOfShardsInherit() throws Exception {
        protect("/app", entry("owner", Perms.ALL));
        assertOnlyItsWorkerUsesShards(login("owner"));
    }

    void assertOnlyItsWorkerUsesShards(CuratorFramework client) throws Exception {
        CountDownLatch serves = new CountDownLatch(1);
        try (Shards worker = new Shards(client, "/app/jobs", 1, "host", (shard, lease) -> {
            serves.countDown();
            Thread.sleep(Long.MAX_VALUE);
        })) {
            worker.start();
            serves.await();
            assertAccess("", connect(""), tree(client, "/app"), 9);
            assertAccess("rw", client, tree(client, "/app/jobs/workers"), 2);
        }
    }

    static CuratorFrameworkFactory.Builder as(String user) {
        return CuratorFrameworkFactory.builder().authorization("digest", (user + ":secret").getBytes(UTF_8));
    }

    static ACL entry(String user, int perms) throws Exception {
        return new ACL(perms, new Id("digest", DigestAuthenticationProvider.generateDigest(user + ":secret")));
    }

    CuratorFramework login(String user) {
        return connect("", as(user));
    }

    void protect(String path, ACL... acl) throws Exception {
        connect("").create().withACL(Arrays.asList(acl)).forPath(path);
    }

    /** Returns the paths of a znode and all below it. */
    static List<String> tree(CuratorFramework client, String path) throws Exception {
        List<String> paths = new ArrayList<>(Arrays.asList(path));
        for (String name : client.getChildren().forPath(path)) {
            paths.addAll(tree(client, path + "/" + name));
        }
        return paths;
    }

    /** Reads and writes each znode. {@code expected} has "r" and "w" for what must succeed. */
    static void assertAccess(String expected, CuratorFramework client, List<String> paths, int count) throws Exception {
        assertEquals(count, paths.size(), paths.toString());
        for (String path : paths) {
            String read = isAllowed(() -> client.getData().forPath(path)) ? "r" : "";
            String write = isAllowed(() -> client.setData().forPath(path)) ? "w" : "";
            assertEquals(expected, read + write, path);
        }
    }

    private static boolean isAllowed(Callable<?> request) throws Exception {
        try {
            request.call();
            return true;
        } catch (NoAuthException denied) {
            return false;
        }
    }
}
