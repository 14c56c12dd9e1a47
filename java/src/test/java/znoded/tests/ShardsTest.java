package znoded.tests;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Arrays.asList;
import static java.util.Collections.emptyList;
import static java.util.Collections.singletonList;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooDefs.Ids;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import znoded.FencedLeader;
import znoded.FencedMutex;
import znoded.Lease;
import znoded.Shards;

class ShardsTest extends LocalServer {
    private static final Shards.NumberedTask IDLE = (shard, lease) -> Thread.sleep(Long.MAX_VALUE);

    private final BlockingQueue<Long> tokens = new LinkedBlockingQueue<>();
    private CuratorFramework admin;

    @BeforeEach
    void connectAdmin() {
        admin = connect("");
    }

    @Test
    void workersDivideTheShardsAndOneThatStaysIsNotInterrupted() throws Exception {
        try (Shards first = started(64, IDLE)) {
            waitUntil(() -> first.leases().size() == 64);
            Map<String, Lease> before = first.leases();
            try (Shards second = started(64, IDLE)) {
                waitUntil(() -> first.leases().size() == 32 && second.leases().size() == 32);
                first.leases().forEach((shard, lease) -> assertSame(before.get(shard), lease));
                assertFalse(second.leases().keySet().stream().anyMatch(first.leases()::containsKey));
            }
            assertEquals(1, workers().size());
            waitUntil(() -> first.leases().size() == 64);
        }
        assertEquals(emptyList(), workers());
        assertEquals(emptyList(), admin.getChildren().forPath("/jobs/shards/63"));
    }

    @Test
    void theZnodesAreBelowTheNamespaceAndOnlyTheSetIsPersistent() throws Exception {
        CuratorFramework client = connect("", CuratorFrameworkFactory.builder().namespace("app"));
        BlockingQueue<String> served = new LinkedBlockingQueue<>();
        try (Shards worker = new Shards(client, "/jobs", singletonList("eu"), null, (shard, lease) -> {
            served.add(shard);
            Thread.sleep(Long.MAX_VALUE);
        })) {
            worker.start();
            assertEquals("eu", served.take());
            assertEquals("shards\neu\n", new String(admin.getData().forPath("/app/jobs"), UTF_8));
            assertTrue(new FencedLeader(admin, "/app/jobs/shards/eu").leader().get().identifier().matches(".+:[0-9]+"));
            assertTrue(containers().containsAll(asList("/app", "/app/jobs/workers", "/app/jobs/shards/eu")));
            assertFalse(containers().contains("/app/jobs"));
        }
    }

    @Test
    void aTaskThatDoesNotStopKeepsItsShardButNoOther() throws Exception {
        Semaphore mayEnd = new Semaphore(0);
        Shards first = started(2, (shard, lease) -> {
            if (shard == 0) {
                mayEnd.acquireUninterruptibly();
            }
            Thread.sleep(Long.MAX_VALUE);
        });
        waitUntil(() -> first.leases().size() == 2);
        CompletableFuture<Void> closed = CompletableFuture.runAsync(first::close);
        try (Shards second = started(2, IDLE)) {
            waitUntil(() -> second.leases().containsKey("1") && contenders("/jobs/shards/0") == 2);
            long token = first.leases().get("0").token();
            assertNull(second.leases().get("0"));
            mayEnd.release();
            closed.get();
            waitUntil(() -> second.leases().size() == 2);
            assertTrue(second.leases().get("0").token() > token);
        }
    }

    @Test
    void aTaskThatThrowsRunsAgainWithANewToken() throws Exception {
        try (Shards worker = started(1, (shard, lease) -> {
            tokens.add(lease.token());
            throw new AssertionError("as in an application's test");
        })) {
            assertTrue(tokens.take() < tokens.take());
            assertEquals(Optional.empty(), worker.error());
        }
    }

    @Test
    void aTaskMayCloseItsWorker() throws Exception {
        CompletableFuture<Shards> own = new CompletableFuture<>();
        own.complete(started(1, (shard, lease) -> own.get().close()));
        own.get().await();
        assertEquals(emptyList(), workers());
        assertThrows(IllegalStateException.class, own.get()::start);
    }

    @Test
    void aDeletedRegistrationComesBackWithoutAnInterrupt() throws Exception {
        try (Shards worker = started(1, IDLE)) {
            waitUntil(() -> worker.leases().size() == 1);
            Map<String, Lease> before = worker.leases();
            List<String> ids = workers();
            admin.delete().forPath("/jobs/workers/" + ids.get(0));
            waitUntil(() -> workers().equals(ids));
            assertEquals(before, worker.leases());
        }
    }

    @Test
    void aWorkerReplacesTheZnodesOfASessionThatCuratorGaveUp() throws Exception {
        CuratorFramework client = connect("");
        BlockingQueue<Lease.Standing> standings = new LinkedBlockingQueue<>();
        try (Shards worker = new Shards(client, "/jobs", 1, "only", (shard, lease) -> {
            tokens.add(lease.token());
            Thread.sleep(Long.MAX_VALUE);
        })) {
            worker.onStanding((lease, standing) -> standings.add(standing));
            worker.start();
            long token = tokens.take();
            String own = "/jobs/workers/" + workers().get(0);
            long session = admin.checkExists().forPath(own).getEphemeralOwner();
            client.getZookeeperClient().getZooKeeper().getTestable().injectSessionExpiration();
            assertTrue(tokens.take() > token);
            waitUntil(() -> standings.contains(Lease.Standing.LOST));
            waitUntil(() -> admin.checkExists().forPath(own).getEphemeralOwner() != session);
        }
    }

    @Test
    void anotherSetOrForeignDataIsRefusedBeforeTheRegistration() throws Exception {
        admin.create().forPath("/jobs", "notes".getBytes(UTF_8));
        assertThrows(Shards.MismatchException.class, () -> started(2, IDLE));
        admin.setData().forPath("/jobs", "shards\n0\n".getBytes(UTF_8));
        assertThrows(Shards.MismatchException.class, () -> started(2, IDLE));
        assertEquals(0, admin.checkExists().forPath("/jobs").getCversion());
    }

    @Test
    void aSetThatIsGoneIsStoredAgainAndAnotherEndsTheWorker() throws Exception {
        try (Shards worker = started(1, IDLE)) {
            admin.setData().forPath("/jobs", new byte[0]);
            waitUntil(() -> admin.getData().forPath("/jobs").length > 0 && worker.leases().size() == 1);
            admin.setData().forPath("/jobs", "shards\n0\n1\n".getBytes(UTF_8));
            assertSame(assertThrows(Shards.MismatchException.class, worker::await), worker.error().get());
            assertEquals(emptyList(), workers());
            assertEquals(0, contenders("/jobs/shards/0"));
        }
    }

    @Test
    void whatWaitingCannotCureIsThrownAtTheStart() throws Exception {
        Shards outsideChroot = new Shards(connect("/missing"), "/jobs", 1, "only", IDLE);
        assertThrows(FencedMutex.MissingChrootException.class, outsideChroot::start);
        admin.create().withACL(Ids.READ_ACL_UNSAFE).forPath("/jobs", "shards\n0\n".getBytes(UTF_8));
        assertThrows(KeeperException.NoAuthException.class, () -> started(1, IDLE));
        assertThrows(IllegalArgumentException.class, () -> new Shards(admin, "/", 1, "only", IDLE));
    }

    @Test
    void aRefusedLockIsTheErrorUntilItIsAllowed() throws Exception {
        admin.create().forPath("/jobs", new byte[0]);
        admin.create().withACL(Ids.READ_ACL_UNSAFE).forPath("/jobs/shards");
        try (Shards worker = started(1, IDLE)) {
            waitUntil(() -> worker.error().isPresent());
            assertEquals(KeeperException.Code.NOAUTH, ((KeeperException) worker.error().get()).code());
            admin.delete().forPath("/jobs/shards");
            waitUntil(() -> worker.leases().size() == 1);
            assertEquals(Optional.empty(), worker.error());
        }
    }

    @Test
    void aClosedClientEndsTheWorker() throws Exception {
        Shards worker = new Shards(admin, "/jobs", 1, "only", IDLE);
        worker.start();
        waitUntil(() -> worker.leases().size() == 1);
        admin.close();
        worker.await();
        assertTrue(worker.leases().isEmpty());
    }

    private Shards started(int count, Shards.NumberedTask task) throws Exception {
        Shards worker = new Shards(connect(""), "/jobs", count, "worker", task);
        worker.start();
        return worker;
    }

    private List<String> workers() throws Exception {
        return admin.getChildren().forPath("/jobs/workers");
    }

    private int contenders(String lock) throws Exception {
        return new FencedMutex(admin, lock).getParticipantNodes().size();
    }

    /** The test's timeout ends it. */
    private static void waitUntil(Callable<Boolean> condition) throws Exception {
        while (!condition.call()) {
            Thread.sleep(10);
        }
    }
}
