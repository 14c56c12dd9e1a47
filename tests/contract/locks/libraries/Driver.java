import static java.util.concurrent.TimeUnit.SECONDS;
import static java.util.stream.Collectors.joining;

import java.io.Closeable;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import znoded.FencedLeader;
import znoded.FencedMutex;
import znoded.Lease;
import znoded.Shards;

/** Runs each line `CALL CLIENT VERB WORD...` on a thread, and prints `CALL ok RESULT` or `CALL error CAUSES`. */
final class Driver {
    /** One call of a loop's task. */
    private static final class Task {
        final int shard;
        final Lease lease;
        final long token;
        volatile String phase = "runs";

        Task(int shard, Lease lease) throws Exception {
            this.shard = shard;
            this.lease = lease;
            this.token = lease.token();
        }

        @Override
        public String toString() {
            return shard + "," + token + "," + phase + "," + lease.standing();
        }
    }

    /** A mutex belongs to the thread that acquired it. */
    private final ExecutorService owner = Executors.newSingleThreadExecutor();
    private final List<String> heard = new CopyOnWriteArrayList<>();
    private final List<String> observed = new CopyOnWriteArrayList<>();
    private final CountDownLatch closed = new CountDownLatch(1);
    private volatile CuratorFramework client;
    private volatile String path;
    private volatile String identifier;
    private volatile FencedMutex mutex;
    private volatile FencedLeader candidate;
    private volatile Lease lease;
    private volatile Future<?> waiting;
    private volatile CompletableFuture<Long> elected;
    /** Lets the leader's task return. Until then it is at work, also after an interrupt. */
    private volatile CompletableFuture<Void> finished = new CompletableFuture<>();
    private volatile AutoCloseable worker = () -> { };
    private volatile Supplier<Optional<Exception>> error;
    private volatile List<Task> tasks;
    /** A task that was interrupted ends when this is complete. */
    private volatile CompletableFuture<Void> lingering = CompletableFuture.completedFuture(null);

    public static void main(String[] arguments) {
        Map<String, Driver> drivers = new ConcurrentHashMap<>();
        ExecutorService threads = Executors.newCachedThreadPool();
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
            String[] words = lines.nextLine().split(" ");
            Driver driver = drivers.computeIfAbsent(words[1], name -> new Driver());
            threads.execute(() -> System.out.println(words[0] + " " + outcome(() -> driver.run(words))));
        }
        System.exit(0);
    }

    private static String outcome(Callable<Object> call) {
        try {
            return "ok " + call.call();
        } catch (Throwable error) {
            StringBuilder causes = new StringBuilder("error");
            for (Throwable each = error; each != null; each = each.getCause()) {
                if (!(each instanceof ExecutionException)) {
                    causes.append(' ').append(each);
                }
            }
            return causes.toString().replace('\n', ' ');
        }
    }

    private static String word(Optional<FencedLeader.Leader> leader) {
        return leader.map(each -> each.identifier() + "@" + each.epoch()).orElse("@");
    }

    private Object run(String[] words) throws Exception {
        switch (words[2]) {
            case "open":
                path = words[4];
                identifier = words[6];
                open(words[3], Integer.parseInt(words[5]));
                break;
            case "acquire":
                Future<Long> token = owner.submit(this::acquire);
                waiting = token;
                return token.get();
            case "try":
                if (!owner.submit(() -> mutex.acquire(Long.parseLong(words[3]), SECONDS)).get()) {
                    throw new TimeoutException(path);
                }
                break;
            case "release":
                return owner.submit(() -> {
                    mutex.release();
                    return null;
                }).get();
            case "campaign":
                return campaign();
            case "cancel":
                while (waiting == null) {
                    Thread.sleep(1);
                }
                if (waiting.cancel(true) && candidate != null) {
                    resign();
                }
                break;
            case "resign":
                resign();
                break;
            case "standing":
                return lease.standing();
            case "heard":
                return String.join(" ", heard);
            case "commit":
                lease.guarded().create(words[3], new byte[0]).commit();
                break;
            case "leader":
                return word(new FencedLeader(client, path).leader());
            case "observe":
                try (Closeable observer = new FencedLeader(client, path).observe(each -> observed.add(word(each)))) {
                    closed.await();
                }
                break;
            case "observed":
                return String.join(" ", observed);
            case "serve":
                serve(Boolean.parseBoolean(words[3]), Integer.parseInt(words[4]), Integer.parseInt(words[5]));
                break;
            case "tasks":
                return tasks.stream().map(Task::toString).collect(joining(" "));
            case "linger":
                lingering = new CompletableFuture<>();
                break;
            case "end":
                lingering.complete(null);
                break;
            case "error":
                return error.get().map(Exception::toString).orElse("");
            case "leave":
                worker.close();
                break;
            case "close":
                worker.close();
                closed.countDown();
                client.close();
                owner.shutdownNow();
                resign();
                break;
            default:
                throw new IllegalArgumentException(words[2]);
        }
        return "";
    }

    private void open(String hosts, int timeoutMs) throws InterruptedException {
        client = CuratorFrameworkFactory.builder()
                .connectString(hosts)
                .ensembleTracker(false) // it would lead past the relays
                .sessionTimeoutMs(timeoutMs)
                .retryPolicy(new RetryForever(100))
                .build();
        CountDownLatch connected = new CountDownLatch(1);
        client.getConnectionStateListenable().addListener((same, state) -> connected.countDown());
        client.start();
        connected.await();
        mutex = new FencedMutex(client, path, identifier);
        mutex.onStanding((which, standing) -> heard.add(standing.name()));
    }

    private long acquire() throws Exception {
        mutex.acquire();
        lease = mutex.lease();
        try {
            return lease.token();
        } catch (InterruptedException cancelled) {
            mutex.release();
            throw cancelled;
        }
    }

    /** Waits for the next term. A candidate that has lost one ends its task, and has to queue again by itself. */
    private long campaign() throws Exception {
        CompletableFuture<Void> earlier = finished;
        finished = new CompletableFuture<>();
        elected = new CompletableFuture<>();
        earlier.complete(null);
        if (candidate == null) {
            candidate = new FencedLeader(client, path, identifier, this::lead);
            candidate.start();
        }
        waiting = elected;
        return elected.get();
    }

    /** An interrupt is how the task hears of a loss. */
    private void lead(Lease own) throws Exception {
        CompletableFuture<Void> term = finished;
        lease = own;
        elected.complete(own.token());
        try {
            new CountDownLatch(1).await();
        } catch (InterruptedException stop) {
            heard.add(Lease.Standing.LOST.name());
            term.join();
        }
    }

    private void serve(boolean hasShards, int shardCount, int failures) throws Exception {
        List<Task> calls = new CopyOnWriteArrayList<>();
        AtomicInteger failuresLeft = new AtomicInteger(failures);
        Shards.NumberedTask task = (shard, own) -> {
            Task call = new Task(shard, own);
            calls.add(call);
            work(call, failuresLeft.getAndDecrement() > 0);
        };
        tasks = calls;
        if (hasShards) {
            Shards shards = new Shards(client, path, shardCount, identifier, task);
            worker = shards;
            error = shards::error;
            shards.start();
        } else {
            FencedLeader leader = new FencedLeader(client, path, identifier, own -> task.run(0, own));
            worker = leader;
            error = leader::error;
            leader.start();
        }
    }

    private void work(Task call, boolean fails) {
        try {
            if (fails) {
                throw new IllegalStateException("the task fails");
            }
            new CountDownLatch(1).await();
        } catch (InterruptedException stop) {
            call.phase = "stops";
            lingering.join();
        } finally {
            call.phase = "ended";
        }
    }

    private void resign() {
        FencedLeader leaving = candidate;
        candidate = null;
        finished.complete(null);
        if (leaving != null) {
            leaving.close();
        }
    }
}
