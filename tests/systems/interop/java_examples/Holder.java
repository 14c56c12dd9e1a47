import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URLDecoder;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Scanner;
import java.util.Timer;
import java.util.TimerTask;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;
import znoded.FencedLeader;
import znoded.FencedMutex;
import znoded.FencingGuard;
import znoded.GuardedTransaction;
import znoded.Lease;

/** Runs a command of URL-encoded words from each line, and prints `= RESULT` or `= EXCEPTION SQLSTATE MESSAGE`. */
final class Holder {
    private final FencingGuard guard = new FencingGuard();
    private CuratorFramework client;
    private FencedMutex mutex;
    private InterProcessMutex stock;
    private FencedLeader candidate;
    private FencedLeader observer;
    private LeaderLatch latch;
    private Lease lease;
    private Connection database;

    public static void main(String[] arguments) throws Exception {
        Holder holder = new Holder();
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
            String[] words = lines.nextLine().split(" ", -1);
            for (int i = 0; i < words.length; i++) {
                words[i] = URLDecoder.decode(words[i], UTF_8.name());
            }
            System.out.println("running " + words[0]);
            System.out.println("= " + outcome(() -> holder.run(words)));
        }
        System.exit(0);
    }

    private static Object outcome(Callable<Object> command) {
        try {
            return command.call();
        } catch (Exception error) {
            String state = error instanceof SQLException ? ((SQLException) error).getSQLState() : "-";
            return error.getClass().getSimpleName() + " " + state + " " + error.getMessage();
        }
    }

    private static Object inAnotherThread(Callable<Object> command) throws Exception {
        FutureTask<Object> task = new FutureTask<>(() -> outcome(command));
        new Thread(task).start();
        return task.get();
    }

    private static void lead(Lease lease) throws Exception {
        System.out.println("leads " + lease.token());
        try {
            Thread.sleep(Long.MAX_VALUE);
        } finally {
            System.out.println("interrupted " + lease.standing());
        }
    }

    private static long seconds(String[] words) {
        return words.length > 1 ? Long.parseLong(words[1]) : 0;
    }

    /** Commits operations of the form KIND:PATH. */
    private void commit(String[] words) throws Exception {
        GuardedTransaction transaction = lease.guarded();
        for (int i = 1; i < words.length; i++) {
            String path = words[i].split(":")[1];
            if (words[i].startsWith("create")) {
                transaction.create(path, "created".getBytes(UTF_8));
            } else {
                transaction.setData(path, "set".getBytes(UTF_8));
            }
        }
        transaction.commit();
    }

    private Object run(String[] words) throws Exception {
        switch (words[0]) {
            case "connect":
                client = CuratorFrameworkFactory.builder()
                        .connectString(words[1])
                        .sessionTimeoutMs(Integer.parseInt(words[2]))
                        .namespace(words.length > 3 ? words[3] : null)
                        .retryPolicy(new RetryForever(100))
                        .build();
                client.getConnectionStateListenable().addListener((same, state) -> System.out.println(state));
                client.start();
                mutex = new FencedMutex(client, "/lock");
                observer = new FencedLeader(client, "/lock");
                stock = new InterProcessMutex(client, "/lock");
                break;
            case "login":
                client.getZookeeperClient().getZooKeeper().addAuthInfo("digest", words[1].getBytes(UTF_8));
                break;
            case "namespace":
                mutex = new FencedMutex(client.usingNamespace(words[1]), "/lock");
                break;
            case "acquire":
                mutex.acquire();
                lease = mutex.lease();
                return mutex.token();
            case "try":
                return mutex.acquire(seconds(words), TimeUnit.SECONDS);
            case "interrupted-acquire":
                Thread acquiring = Thread.currentThread();
                new Timer(true).schedule(new TimerTask() {
                    @Override
                    public void run() {
                        acquiring.interrupt();
                    }
                }, 2_000);
                mutex.acquire();
                break;
            case "on-standing":
                mutex.onStanding((same, standing) -> System.out.println("standing " + standing));
                break;
            case "standing":
                return lease.standing();
            case "commit":
                commit(words);
                break;
            case "leader":
                return observer.leader();
            case "observe":
                observer.observe(leader -> System.out.println("observed " + leader));
                break;
            case "latch":
                latch = new LeaderLatch(client, "/lock", "latch");
                latch.start();
                latch.await();
                return latch.getParticipants().iterator().next().getId();
            case "unlatch":
                latch.close();
                break;
            case "try-stock":
                return stock.acquire(seconds(words), TimeUnit.SECONDS);
            case "participants":
                return mutex.isAcquiredInThisProcess() + " " + mutex.getParticipantNodes();
            case "revocable":
                mutex.makeRevocable(which -> System.out.println("revoked " + (which == mutex)));
                break;
            case "token":
                return mutex.token();
            case "token-elsewhere":
                return inAnotherThread(mutex::token);
            case "lease-elsewhere":
                return inAnotherThread(lease::token);
            case "release":
                mutex.release();
                break;
            case "campaign":
                candidate = new FencedLeader(client, "/lock", "java", Holder::lead);
                candidate.start();
                break;
            case "resign":
                candidate.close();
                break;
            case "open":
                database = DriverManager.getConnection(words[1]);
                break;
            case "begin":
                database.setTransactionIsolation(Connection.class.getField("TRANSACTION_" + words[1]).getInt(null));
                database.setAutoCommit(false);
                break;
            case "create-table":
                guard.createTable(database);
                break;
            case "check":
                guard.check(database, words[1], Long.parseLong(words[2]));
                break;
            case "check-with":
                new FencingGuard(words[1]).check(database, words[2], Long.parseLong(words[3]));
                break;
            case "value":
                try (Statement statement = database.createStatement();
                        ResultSet rows = statement.executeQuery(words[1])) {
                    return rows.next() ? rows.getString(1) : null;
                }
            case "sql":
                try (Statement statement = database.createStatement()) {
                    statement.execute(words[1]);
                }
                break;
            case "close":
                for (AutoCloseable each : new AutoCloseable[] {candidate, observer, client, database}) {
                    if (each != null) {
                        each.close();
                    }
                }
                break;
            default:
                throw new IllegalArgumentException(words[0]);
        }
        return "ok";
    }
}
