package znoded;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;
import org.apache.curator.CuratorZookeeperClient;
import org.apache.curator.RetryPolicy;
import org.apache.curator.framework.CuratorFramework;
import org.apache.zookeeper.KeeperException;

/** One blocking call of the library. It retries through outages, and throws TimeoutException at its deadline. */
final class Call implements Session.Waiter {
    /** Requests in one session, which are safe to repeat. */
    interface Step<T> {
        T run(Session session) throws Exception;
    }

    static final long NO_TIMEOUT = Long.MAX_VALUE;

    private static final long RECONNECT_PAUSE_MS = 20;

    private final CuratorFramework client;
    private final RetryPolicy policy;
    private final long startNs = System.nanoTime();
    private final long timeoutNs;

    Call(CuratorFramework client, RetryPolicy policy, long timeoutNs) {
        Session.requireOtherThread();
        this.client = client;
        this.policy = policy;
        this.timeoutNs = timeoutNs;
    }

    /** Makes a call that only the client's retry policy ends. */
    Call(CuratorFramework client) {
        this(client, client.getZookeeperClient().getRetryPolicy(), NO_TIMEOUT);
    }

    long elapsedNs() {
        return System.nanoTime() - startNs;
    }

    /** Runs a step in the client's current session, and again after each lost reply while the retry policy allows. */
    <T> T retrying(Step<T> step) throws Exception {
        long firstNs = System.nanoTime();
        for (int retries = 0; ; retries++) {
            try {
                return step.run(connect());
            } catch (KeeperException failure) {
                long elapsedMs = NANOSECONDS.toMillis(System.nanoTime() - firstNs);
                if (!Session.isUnanswered(failure)) {
                    throw failure;
                }
                boolean mayRetry = policy.allowRetry(retries, elapsedMs, (time, unit) -> sleep(unit.toMillis(time)));
                if (Thread.interrupted()) { // the policies catch the exception
                    throw new InterruptedException();
                }
                if (!mayRetry) {
                    throw failure;
                }
            }
        }
    }

    @Override
    public <T> T await(CompletableFuture<T> reply) throws KeeperException, InterruptedException, TimeoutException {
        try {
            return reply.get(timeoutNs - elapsedNs(), NANOSECONDS);
        } catch (ExecutionException refused) {
            return Session.result(reply);
        }
    }

    /** Sleeps, but not beyond the deadline. */
    void sleep(long pauseMs) throws InterruptedException {
        NANOSECONDS.sleep(Math.min(MILLISECONDS.toNanos(pauseMs), timeoutNs - elapsedNs()));
    }

    /**
     * Waits for a connection for up to the client's connection timeout, as Curator does before each try.
     *
     * <p>It keeps a request queued meanwhile: a server that requires a login says so only to a connection's first one.
     */
    private Session connect() throws Exception {
        CuratorZookeeperClient connection = client.getZookeeperClient();
        long endNs = System.nanoTime() + MILLISECONDS.toNanos(connection.getConnectionTimeoutMs());
        for (; elapsedNs() < timeoutNs; sleep(RECONNECT_PAUSE_MS)) {
            Session session = Session.of(client);
            try {
                if (!connection.isConnected() || !session.isConnected()) {
                    await(session.stat("/", null));
                }
                return session;
            } catch (KeeperException.AuthFailedException refusal) {
                throw refusal;
            } catch (KeeperException failure) {
                if (!Session.isUnanswered(failure)) {
                    return session;
                }
                if (System.nanoTime() - endNs >= 0) {
                    throw failure;
                }
            }
        }
        throw new TimeoutException();
    }
}
