import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;

/**
 * A client with ensemble tracking stays on its proxies and keeps its session and lock: PROXY,PROXY... MEMBER SUPERPASSWORD.
 *
 * <p>Prints `ready`, reads a server line and adds that server. Prints `reconfigured` and the port of its proxy, which is
 * then to be killed; `resumed` and the port of its next server; and `ok`. A second client, given a member, shows that
 * tracking works in this cluster.
 */
final class TrackingProgram {
    public static void main(String[] arguments) throws Exception {
        String proxies = arguments[0];
        Curator.use(proxies, arguments[2], true);
        try (Curator curator = new Curator()) {
            CuratorFramework client = curator.start(Curator.builder(proxies).ensembleTracker(true).build());
            CuratorFramework direct = curator.start(Curator.builder(arguments[1]).ensembleTracker(true).build());
            List<ConnectionState> states = new CopyOnWriteArrayList<>();
            client.getConnectionStateListenable().addListener((source, state) -> states.add(state));
            long session = client.getZookeeperClient().getZooKeeper().getSessionId();
            InterProcessMutex mutex = new InterProcessMutex(client, "/tracking/mutex");
            mutex.acquire();
            Checks.eventuallyEqual(3, () -> connectionString(direct).split(",").length, "servers of the direct client");
            Checks.equal(proxies, settledConnectionString(client), "connection string at the start");
            System.out.println("ready");

            String joining = new BufferedReader(new InputStreamReader(System.in)).readLine();
            curator.superuser().reconfig().joining(joining).forEnsemble();
            Checks.eventuallyEqual(4, () -> connectionString(direct).split(",").length, "servers of the direct client");
            Checks.equal(proxies, settledConnectionString(client), "connection string after the reconfig");
            Checks.that(!states.contains(ConnectionState.SUSPENDED), "the reconfig did not disconnect the client");
            System.out.println("reconfigured " + Curator.serverPort(client));

            Checks.eventually("reconnected", () -> states.contains(ConnectionState.RECONNECTED));
            Checks.equal(proxies, settledConnectionString(client), "connection string after the kill");
            System.out.println("resumed " + Curator.serverPort(client));
            Checks.equal(session, client.getZookeeperClient().getZooKeeper().getSessionId(), "session id");
            Checks.that(!states.contains(ConnectionState.LOST), "the session was never lost");
            InterProcessMutex other = new InterProcessMutex(curator.client(), "/tracking/mutex");
            Checks.that(!other.acquire(300, TimeUnit.MILLISECONDS), "the mutex is still held");
            mutex.release();
            Checks.that(other.acquire(Curator.WAIT_SECONDS, TimeUnit.SECONDS), "and can be passed on");
        }
        System.out.println("ok");
    }

    private static String connectionString(CuratorFramework client) {
        return client.getZookeeperClient().getCurrentConnectionString();
    }

    /** Callbacks run in order: after two round trips the tracker has had any event, and the answer to its read. */
    private static String settledConnectionString(CuratorFramework client) throws Exception {
        for (int trip = 0; trip < 2; trip++) {
            CountDownLatch answered = new CountDownLatch(1);
            client.getConfig().inBackground((source, event) -> answered.countDown()).forEnsemble();
            Checks.that(answered.await(Curator.WAIT_SECONDS, TimeUnit.SECONDS), "the configuration is read");
        }
        return connectionString(client);
    }
}
