import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Set;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;

/**
 * Holds a lock with ensemble tracking: HOST:PORT. For each line of hosts that it reads, it waits until it has just
 * those, checks the lock, and prints `holds` and the port of its server.
 */
final class AddressesProgram {
    public static void main(String[] arguments) throws Exception {
        Curator.use(arguments[0], null, true);
        try (Curator curator = new Curator()) {
            CuratorFramework client = curator.start(Curator.builder(arguments[0]).ensembleTracker(true).build());
            long session = client.getZookeeperClient().getZooKeeper().getSessionId();
            InterProcessMutex mutex = new InterProcessMutex(client, "/addresses");
            mutex.acquire();
            BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                Checks.eventuallyEqual(Set.of(line.split(",")), () -> hosts(client), "hosts");
                String holder = mutex.getParticipantNodes().iterator().next();
                Checks.equal(session, client.checkExists().forPath(holder).getEphemeralOwner(), "the lock's session");
                System.out.println("holds " + Curator.serverPort(client));
            }
        }
    }

    private static Set<String> hosts(CuratorFramework client) {
        return Set.of(client.getZookeeperClient().getCurrentConnectionString().split(","));
    }
}
