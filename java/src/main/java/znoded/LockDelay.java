package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.CompletableFuture.completedFuture;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.math.BigInteger;
import java.util.concurrent.CompletableFuture;

/** Blocks a lost lock for its lock-delay, since the holder may still be at work, and then removes its znodes. */
final class LockDelay {
    private static final String ROOT = "/zookeeper/lock_delay";
    private static final long MAX_DELAY_MS = 60_000;
    private static final long RETRY_PAUSE_MS = 200;

    private LockDelay() {
    }

    /** Does nothing if the holder's session has ended: the server applies the delay when it expires the session. */
    static void leaveAfter(Contender holder) {
        if (!holder.session.isAlive()) {
            return;
        }
        CompletableFuture<Long> delayMs = orIfRefused(read(holder.session, holder.fullPath), MAX_DELAY_MS);
        delayMs.thenCompose(ms -> ms == 0 ? completedFuture(null) : orIfRefused(holder.replaceWithPlaceholders(), null))
                .whenComplete((done, unanswered) -> {
                    if (unanswered == null) {
                        Background.TIMER.schedule(holder::leave, delayMs.join(), MILLISECONDS);
                    } else {
                        Background.TIMER.schedule(() -> leaveAfter(holder), RETRY_PAUSE_MS, MILLISECONDS);
                    }
                });
    }

    private static <T> CompletableFuture<T> orIfRefused(CompletableFuture<T> reply, T value) {
        return Session.recover(reply, failure -> !Session.isUnanswered(failure), value);
    }

    /** A client cannot read the setting from within a chroot, and so assumes the maximum. */
    private static CompletableFuture<Long> read(Session session, String path) {
        return session.stat("/", null).thenCompose(root -> root == null || root.getCzxid() != 0
                ? completedFuture(MAX_DELAY_MS)
                : Session.ifMissing(session.read(ROOT + path, null).thenApply(setting -> parseMs(setting.data)), 0L));
    }

    private static long parseMs(byte[] data) {
        String text = new String(data, UTF_8);
        return text.matches("[0-9]+") ? new BigInteger(text).min(BigInteger.valueOf(MAX_DELAY_MS)).longValue() : 0;
    }
}
