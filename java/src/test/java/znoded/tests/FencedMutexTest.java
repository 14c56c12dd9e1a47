package znoded.tests;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Arrays;
import java.util.HashSet;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import org.apache.curator.framework.CuratorFramework;
import org.apache.zookeeper.KeeperException.BadVersionException;
import org.apache.zookeeper.KeeperException.NoNodeException;
import org.junit.jupiter.api.Test;
import znoded.FencedLeader;
import znoded.FencedLeader.Leader;
import znoded.FencedMutex;
import znoded.GuardedTransaction;
import znoded.Lease;

class FencedMutexTest extends LocalServer {
    @Test
    void theNextHolderWaitsAndGetsAGreaterToken() throws Exception {
        FencedMutex first = new FencedMutex(connect(""), "/lock");
        FencedMutex second = new FencedMutex(connect(""), "/lock");
        first.acquire();
        long token = first.token();
        assertFalse(second.acquire(0, SECONDS));
        first.release();
        second.acquire();
        assertTrue(second.token() > token);
    }

    @Test
    void aLeaseEndsWithTheLastRelease() throws Exception {
        FencedMutex mutex = new FencedMutex(connect(""), "/lock");
        mutex.acquire();
        Lease lease = mutex.lease();
        mutex.acquire();
        mutex.release();
        assertEquals(mutex.token(), lease.token());
        mutex.release();
        assertThrows(Lease.LostException.class, lease::token);
        assertThrows(IllegalMonitorStateException.class, mutex::token);
    }

    @Test
    void aDeletedLockHasNoToken() throws Exception {
        CuratorFramework client = connect("");
        FencedMutex mutex = new FencedMutex(client, "/lock");
        mutex.acquire();
        client.delete().forPath(mutex.getParticipantNodes().iterator().next());
        assertThrows(Lease.LostException.class, mutex::token);
    }

    @Test
    void aNestedLockIsNoContender() throws Exception {
        CuratorFramework client = connect("");
        for (String name : Arrays.asList("1", "4155550123", "0000000000", "kept-0000000000", "latch-0000000000")) {
            new FencedMutex(client, "/accounts/" + name).acquire();
        }
        assertFalse(new FencedLeader(client, "/accounts").leader().isPresent());
        FencedMutex mutex = new FencedMutex(client, "/accounts", "outer");
        assertTrue(mutex.acquire(0, SECONDS));
        assertFalse(new FencedMutex(client, "/accounts").acquire(0, SECONDS));
        assertEquals(1, mutex.getParticipantNodes().size());
        assertEquals(new Leader("outer", mutex.token()), new FencedLeader(client, "/accounts").leader().get());
    }

    @Test
    void aGuardedTransactionIsAtomicAndNeedsTheLock() throws Exception {
        CuratorFramework client = connect("").usingNamespace("app");
        FencedMutex mutex = new FencedMutex(client, "/lock");
        mutex.acquire();
        Lease lease = mutex.lease();
        byte[] data = {1};
        lease.guarded().create("/a", new byte[0]).create("/b", data).setData("/a", data).check("/a", 1).commit();
        assertThrows(BadVersionException.class, lease.guarded().delete("/b").check("/a", 0)::commit);
        assertThrows(NoNodeException.class, lease.guarded().create("/missing/c", data)::commit);
        GuardedTransaction once = lease.guarded().delete("/b");
        once.commit();
        assertThrows(IllegalStateException.class, once::commit);

        GuardedTransaction late = lease.guarded().delete("/a");
        client.delete().forPath(mutex.getParticipantNodes().iterator().next());
        assertThrows(Lease.LostException.class, late::commit);
        assertArrayEquals(data, connect("").getData().forPath("/app/a"));
    }

    @Test
    void aCallbackOfZooKeeperCannotAcquire() throws Exception {
        CuratorFramework client = connect("");
        FutureTask<Boolean> attempt = new FutureTask<>(() -> new FencedMutex(client, "/lock").acquire(1, SECONDS));
        client.checkExists().inBackground((same, event) -> attempt.run()).forPath("/");
        String message = assertThrows(ExecutionException.class, attempt::get).getMessage();
        assertTrue(message.endsWith("make this call in another thread"), message);
    }

    @Test
    void aMissingPathIsMadeOfContainers() throws Exception {
        new FencedMutex(connect("").usingNamespace("app"), "/locks/a").acquire();
        assertEquals(new HashSet<>(Arrays.asList("/app", "/app/locks", "/app/locks/a")), containers());
    }

    @Test
    void aMissingChrootEndsTheRetries() {
        FencedMutex mutex = new FencedMutex(connect("/company/billing"), "/lock");
        assertThrows(FencedMutex.MissingChrootException.class, mutex::acquire);
        assertThrows(FencedMutex.MissingChrootException.class, new FencedLeader(connect("/company"), "/lock")::leader);
    }
}
