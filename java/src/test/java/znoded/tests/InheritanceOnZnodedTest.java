package znoded.tests;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Arrays;
import java.util.concurrent.FutureTask;
import org.apache.curator.framework.CuratorFramework;
import org.apache.zookeeper.KeeperException.NoAuthException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfSystemProperty;
import org.junit.jupiter.api.extension.RegisterExtension;
import znoded.FencedMutex;
import znoded.ZnodedCluster;

/** znoded chooses the ACL where its client cannot. */
@EnabledIfSystemProperty(named = "znoded.program", matches = ".+")
class InheritanceOnZnodedTest extends InheritanceCases {
    @RegisterExtension
    final ZnodedCluster cluster = new ZnodedCluster(1);

    @Override
    String hosts() {
        return cluster.hosts();
    }

    @Test
    void contendersWhoCannotSeeTheHashesHandTheLockOver() throws Exception {
        protect("/app", entry("one", NO_ADMIN), entry("two", NO_ADMIN));
        CuratorFramework two = login("two");
        FencedMutex first = new FencedMutex(login("one"), "/app/locks/a");
        FencedMutex second = new FencedMutex(two, "/app/locks/a");
        first.acquire();
        long token = first.token();
        FutureTask<Long> next = new FutureTask<>(() -> {
            second.acquire();
            return second.token();
        });
        new Thread(next).start();
        while (!next.isDone() && first.getParticipantNodes().size() < 2) {
            Thread.sleep(10);
        }
        assertAccess("", connect(""), tree(two, "/app"), 9);
        assertAccess("rw", two, tree(two, "/app"), 9);
        assertFalse(next.isDone());
        first.release();
        assertTrue(next.get() > token);
    }

    @Test
    void aWorkerWhoCannotSeeTheHashesPassesThemOn() throws Exception {
        protect("/app", entry("one", NO_ADMIN), entry("two", NO_ADMIN));
        assertOnlyItsWorkerUsesShards(login("two"));
    }

    @Test
    void belowAParentThatOnlyLetsCreateAContenderNeedsALogin() throws Exception {
        protect("/app", ANYONE_CREATES);
        CuratorFramework stranger = connect("");
        for (String path : Arrays.asList("/app", "/app/locks/a")) {
            assertThrows(NoAuthException.class, new FencedMutex(stranger, path)::acquire);
        }
        assertEquals(Arrays.asList("/app"), tree(stranger, "/app"));

        CuratorFramework worker = login("worker");
        FencedMutex mutex = new FencedMutex(worker, "/app/locks/a");
        assertTrue(mutex.acquire(0, SECONDS));
        assertAccess("r", stranger, tree(worker, "/app/locks"), 5);
        assertAccess("rw", worker, tree(worker, "/app/locks"), 5);
        mutex.release();
        assertTrue(mutex.acquire(0, SECONDS));
    }
}
