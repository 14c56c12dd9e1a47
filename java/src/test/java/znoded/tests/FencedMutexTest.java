package znoded.tests;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Arrays;
import java.util.HashSet;
import org.apache.curator.framework.CuratorFramework;
import org.junit.jupiter.api.Test;
import znoded.FencedMutex;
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
    void aMissingPathIsMadeOfContainers() throws Exception {
        new FencedMutex(connect("").usingNamespace("app"), "/locks/a").acquire();
        assertEquals(new HashSet<>(Arrays.asList("/app", "/app/locks", "/app/locks/a")), containers());
    }

    @Test
    void aMissingChrootEndsTheRetries() {
        FencedMutex mutex = new FencedMutex(connect("/company/billing"), "/lock");
        assertThrows(FencedMutex.MissingChrootException.class, mutex::acquire);
    }
}
