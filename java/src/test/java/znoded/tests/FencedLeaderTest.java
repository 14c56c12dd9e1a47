package znoded.tests;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import znoded.FencedLeader;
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
