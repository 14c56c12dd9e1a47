import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;

/** Holds a lock, creates numbered znodes, and prints each acknowledged number. Arguments: hosts, session seconds. */
class CuratorHolder {
    public static void main(String[] arguments) throws Exception {
        System.setProperty("zookeeper.client.secure", "true");
        System.setProperty("zookeeper.clientCnxnSocket", "org.apache.zookeeper.ClientCnxnSocketNetty");
        System.setProperty("zookeeper.ssl.keyStore.location", "curator.p12");
        System.setProperty("zookeeper.ssl.keyStore.password", Files.readString(Path.of("curator.password")).strip());
        System.setProperty("zookeeper.ssl.trustStore.location", "ca.p12");
        System.setProperty("zookeeper.ssl.trustStore.password", "changeit");
        int timeoutMs = 1000 * Integer.parseInt(arguments[1]);
        CuratorFramework client =
            CuratorFrameworkFactory.newClient(arguments[0], timeoutMs, timeoutMs, new RetryForever(200));
        client.getConnectionStateListenable().addListener((ignored, state) -> System.err.println(state));
        client.start();
        new InterProcessMutex(client, "/locks/curator").acquire();
        for (int number = 0; ; number++) {
            client.create().idempotent().creatingParentsIfNeeded().forPath("/writes/curator/" + number);
            System.out.println(number);
            Thread.sleep(200);
        }
    }
}
