package znoded.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import znoded.FencedLeader;
import znoded.FencedLeader.Leader;
import znoded.FencedMutex;
import znoded.Lease;

class FencedLeaderTest extends LocalServer {
    private final BlockingQueue<Long> epochs = new LinkedBlockingQueue<>();

    @Test
    void aClosedLeaderIsReplaced() throws Exception {
        FencedLeader.Task task = lease -> {
            epochs.add(lease.token());
            Thread.sleep(Long.MAX_VALUE);
        };
        try (FencedLeader second = new FencedLeader(connect(""), "/election", "second", task)) {
            long epoch;
            try (FencedLeader first = new FencedLeader(connect(""), "/election", "first", task)) {
                first.start();
                epoch = epochs.take();
                second.start();
            }
            assertTrue(epochs.take() > epoch);
        }
    }

    @Test
    void anObserverSeesEachLeaderAndCannotCampaign() throws Exception {
        BlockingQueue<Optional<Leader>> seen = new LinkedBlockingQueue<>();
        try (FencedLeader observer = new FencedLeader(connect(""), "/election")) {
            assertThrows(IllegalStateException.class, observer::start);
            observer.observe(seen::add);
            assertEquals(Optional.empty(), seen.take());
            FencedMutex mutex = new FencedMutex(connect(""), "/election", "first");
            mutex.acquire();
            assertEquals(Optional.of(new Leader("first", mutex.token())), seen.take());
            mutex.release();
            assertEquals(Optional.empty(), seen.take());
        }
    }

    @Test
    void aLeaderWhoseTaskThrowsQueuesAgain() throws Exception {
        FencedLeader.Task task = lease -> {
            epochs.add(lease.token());
            throw new Lease.LostException("as in an application's test");
        };
        try (FencedLeader candidate = new FencedLeader(connect(""), "/election", "only", task)) {
            candidate.start();
            assertTrue(epochs.take() < epochs.take());
        }
    }
}
