package znoded;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** The threads that all leases share. They end when idle, and do not keep the JVM alive. */
final class Background {
    /** Runs the library's timers and handles replies. Its tasks must not block. */
    static final ScheduledThreadPoolExecutor TIMER =
            new ScheduledThreadPoolExecutor(1, task -> daemon(task, "znoded timer"));
    /** Runs the application's callbacks, which may block. */
    static final Executor CALLBACKS = Executors.newCachedThreadPool(task -> daemon(task, "znoded callback"));

    static {
        TIMER.setRemoveOnCancelPolicy(true);
        TIMER.setKeepAliveTime(1, TimeUnit.MINUTES);
        TIMER.allowCoreThreadTimeOut(true);
    }

    private Background() {
    }

    /** Waits up to a second for a future to end in any way. An interrupt ends the wait, and stays set. */
    static void awaitBriefly(CompletableFuture<?> future) {
        CountDownLatch done = new CountDownLatch(1);
        future.whenComplete((value, failure) -> done.countDown());
        try {
            done.await(1, TimeUnit.SECONDS);
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private static Thread daemon(Runnable task, String name) {
        Thread thread = new Thread(task, name);
        thread.setDaemon(true);
        return thread;
    }
}
