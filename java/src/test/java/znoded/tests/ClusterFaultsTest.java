package znoded.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfSystemProperty;
import org.junit.jupiter.api.extension.RegisterExtension;
import znoded.FencedMutex;
import znoded.Lease;
import znoded.ZnodedCluster;

/** The faults that ZnodedCluster can cause. */
@EnabledIfSystemProperty(named = "znoded.program", matches = ".+")
@Timeout(600)
class ClusterFaultsTest {
    @RegisterExtension
    final ZnodedCluster cluster = new ZnodedCluster();

    @Test
    void aPausedLeaderIsReplacedAndTheDataOutlastsAStopOfAllMembers() throws Exception {
        try (CuratorFramework client = connect()) {
            client.create().forPath("/kept");
        }
        String paused = cluster.leader();
        cluster.pause(paused);
        assertNotEquals(paused, cluster.leader());
        cluster.resume(paused);
        for (String member : cluster.members()) {
            cluster.stop(member);
        }
        assertThrows(IllegalStateException.class, cluster::leader);
        assertThrows(IllegalStateException.class, () -> cluster.pause(paused));
        assertThrows(IllegalArgumentException.class, () -> cluster.restart("127.0.0.1:1"));
        for (String member : cluster.members()) {
            cluster.restart(member);
        }
        cluster.restart(cluster.killLeader());
        cluster.restart(cluster.leader());
        try (CuratorFramework client = connect()) {
            assertEquals(0, client.checkExists().forPath("/kept").getVersion());
        }
        cluster.pause(paused);
    }

    @Test
    void anExpiredSessionLosesItsLock() throws Exception {
        try (CuratorFramework client = connect()) {
            FencedMutex mutex = new FencedMutex(client, "/lock");
            mutex.acquire();
            long session = client.getZookeeperClient().getZooKeeper().getSessionId();
            cluster.expireSession(session);
            assertThrows(Lease.LostException.class, mutex::token);
            assertThrows(IllegalArgumentException.class, () -> cluster.expireSession(session));
        }
    }

    private CuratorFramework connect() {
        CuratorFramework client = CuratorFrameworkFactory.newClient(cluster.hosts(), new RetryForever(100));
        client.start();
        return client;
    }
}
