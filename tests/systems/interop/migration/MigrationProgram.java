import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.CreateMode;

/**
 * Two Curator sessions that take a mutex in turn and write under it, while each keeps another mutex and a cache of
 * /step: HOST:PORT[,HOST:PORT ...]. A line of input names a step, and is answered with `went on` when both have seen
 * the step and have had the mutex since. The line `finish` is answered with `ok` if nothing was lost.
 */
final class MigrationProgram {
    static final int SESSION_TIMEOUT_MS = Integer.getInteger("sessionTimeoutMs", 40_000);
    static final int SLOW_STEP_MS = 30_000;
    static final AtomicBoolean inside = new AtomicBoolean();
    static final AtomicLong lastToken = new AtomicLong();
    static final List<String> acknowledged = new CopyOnWriteArrayList<>();
    static volatile boolean isEnding;

    static final class Mutex extends InterProcessMutex {
        Mutex(CuratorFramework client, String path) {
            super(client, path);
        }

        String node() {
            return getLockPath();
        }
    }

    static final class Participant extends Thread {
        final CuratorFramework client;
        final CuratorCache cache;
        final Mutex kept;
        final long session;
        final AtomicInteger turns = new AtomicInteger();
        final List<ConnectionState> states = new CopyOnWriteArrayList<>();

        Participant(String servers, String name) throws Exception {
            client = CuratorFrameworkFactory.newClient(servers, SESSION_TIMEOUT_MS, SESSION_TIMEOUT_MS, new RetryNTimes(1000, 100));
            client.getConnectionStateListenable().addListener((source, state) -> states.add(state));
            client.start();
            kept = new Mutex(client, "/kept/" + name);
            kept.acquire();
            session = client.getZookeeperClient().getZooKeeper().getSessionId();
            cache = CuratorCache.build(client, "/step");
            cache.start();
        }

        @Override
        public void run() {
            try {
                Mutex mutex = new Mutex(client, "/curator-turns");
                while (!isEnding) {
                    mutex.acquire();
                    Checks.that(inside.compareAndSet(false, true), "the mutex has one holder");
                    long token = client.checkExists().forPath(mutex.node()).getCzxid();
                    Checks.that(token > lastToken.getAndSet(token), "tokens grow");
                    String path = client.create().creatingParentsIfNeeded().withMode(CreateMode.PERSISTENT_SEQUENTIAL).forPath("/curator/n");
                    acknowledged.add(path.substring("/curator/".length()));
                    Thread.sleep(50);
                    inside.set(false);
                    mutex.release();
                    turns.incrementAndGet();
                }
            } catch (Throwable error) {
                fail(error);
            }
        }

        void goesOn(String step) throws Exception {
            int before = turns.get();
            long describeAtMs = System.currentTimeMillis() + SLOW_STEP_MS;
            while (turns.get() == before || !cache.get("/step").map(node -> step.equals(new String(node.getData()))).orElse(false)) {
                Thread.sleep(20);
                if (System.currentTimeMillis() > describeAtMs) {
                    describeAtMs = Long.MAX_VALUE;
                    describe(turns.get() - before);
                }
            }
        }

        /** Prints what tells a stale cache from a lost watch, an orphaned contender or a client without a server. */
        void describe(int newTurns) throws Exception {
            System.out.println("turns: " + newTurns + ", cached: " + cache.get("/step").map(node -> new String(node.getData())));
            System.out.println(states + " " + client.getZookeeperClient().getZooKeeper());
            System.out.println(List.of(getStackTrace()));
            for (String name : client.getChildren().forPath("/curator-turns")) {
                System.out.println(name + " " + client.checkExists().forPath("/curator-turns/" + name));
            }
        }

        void check() throws Exception {
            Checks.that(!states.contains(ConnectionState.LOST), "the session was never lost");
            Checks.equal(session, client.checkExists().forPath(kept.node()).getEphemeralOwner(), "owner of the kept mutex");
            client.setData().forPath("/curator");  // a read after a write sees all earlier writes
            Checks.that(new HashSet<>(client.getChildren().forPath("/curator")).containsAll(acknowledged), "no write is lost");
            Checks.equal(acknowledged.size(), new HashSet<>(acknowledged).size(), "number of different sequential names");
        }
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        System.exit(1);
    }

    public static void main(String[] arguments) {
        try (BufferedReader input = new BufferedReader(new InputStreamReader(System.in))) {
            List<Participant> participants = new ArrayList<>();
            for (String name : List.of("curator0", "curator1")) {
                participants.add(new Participant(arguments[0], name));
            }
            participants.forEach(Thread::start);
            System.out.println("ready");
            for (String step = input.readLine(); !step.equals("finish"); step = input.readLine()) {
                for (Participant each : participants) {
                    each.goesOn(step);
                }
                System.out.println("went on");
            }
            isEnding = true;
            for (Participant each : participants) {
                each.join();
            }
            for (Participant each : participants) {
                each.check();
            }
            System.out.println("ok " + acknowledged.size());
        } catch (Throwable error) {
            fail(error);
        }
    }
}
