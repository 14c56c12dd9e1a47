package znoded;

import static java.util.Collections.singletonList;
import static java.util.concurrent.CompletableFuture.completedFuture;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.stream.Collectors.toList;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.function.Function;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.imps.CuratorFrameworkState;
import org.apache.zookeeper.Op;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Deletes ephemeral znodes in the background, and retries until they are gone or the client is closed. */
final class Removal {
    private static final Logger LOG = LoggerFactory.getLogger(Removal.class);
    private static final long CONNECTION_POLL_MS = 20;

    /** Completes with whether somebody else had deleted a znode. That is known only if the first try is answered. */
    final CompletableFuture<Boolean> foundLoss = new CompletableFuture<>();

    private final CuratorFramework client;
    private final Session owner;
    private final String subject;
    private final Function<Session, CompletableFuture<List<String>>> findZnodes;
    private final CountDownLatch done = new CountDownLatch(1);
    private final Backoff backoff = new Backoff();
    private boolean hasWarned;

    /**
     * Makes one that begins at {@link #attempt}.
     *
     * @param owner the session that created the znodes
     * @param subject what the client leaves by this, for the log
     */
    Removal(CuratorFramework client, Session owner, String subject,
            Function<Session, CompletableFuture<List<String>>> findZnodes) {
        this.client = client;
        this.owner = owner;
        this.subject = subject;
        this.findZnodes = findZnodes;
    }

    /** Waits until the znodes are gone, but not in an outage. An interrupt ends the wait, and stays set. */
    void await(long timeoutMs) {
        try {
            long leftMs = timeoutMs;
            while (leftMs > 0 && client.getZookeeperClient().isConnected()
                    && !done.await(CONNECTION_POLL_MS, MILLISECONDS)) {
                leftMs -= CONNECTION_POLL_MS;
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Uses the client's current session, since the znodes of one that Curator gave up stay until it expires. */
    void attempt() {
        try {
            Session session = Session.of(client);
            findZnodes.apply(session).thenCompose(znodes -> delete(session, znodes))
                    .whenCompleteAsync((deleted, failure) -> finish(failure), Background.TIMER);
        } catch (Exception failure) {
            finish(failure);
        }
    }

    private CompletableFuture<Void> delete(Session session, List<String> znodes) {
        if (znodes.isEmpty()) {
            return completedFuture(null);
        }
        List<Op> deletes = znodes.stream().map(znode -> Op.delete(znode, -1)).collect(toList());
        return Session.ifMissing(session.multi(deletes), null).thenCompose(results -> {
            foundLoss.complete(results == null);
            return results != null ? completedFuture(null) : CompletableFuture.allOf(deletes.stream()
                    .map(each -> Session.ifMissing(session.multi(singletonList(each)), null))
                    .toArray(CompletableFuture<?>[]::new));
        });
    }

    private void finish(Throwable failure) {
        foundLoss.complete(false);
        boolean isRefused = failure != null && !Session.isUnanswered(failure);
        boolean willExpire = isRefused && !owner.isAlive();
        if (failure == null || willExpire || client.getState() != CuratorFrameworkState.STARTED) {
            done.countDown();
            return;
        }
        if (isRefused && !hasWarned) {
            hasWarned = true;
            LOG.warn("cannot leave {}; retrying", subject, Session.cause(failure));
        }
        Background.TIMER.schedule(this::attempt, backoff.nextMs(), MILLISECONDS);
    }
}
