import java.util.Scanner;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.retry.RetryForever;
import znoded.FencedMutex;

/** One Java contender: KIND HOSTS. See test_pairs.py for the conversation. */
final class Contender {
    public static void main(String[] arguments) throws Exception {
        try (CuratorFramework client = CuratorFrameworkFactory.newClient(arguments[1], new RetryForever(100))) {
            client.start();
            for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
                InterProcessMutex lock = lock(arguments[0], client, lines.nextLine());
                lock.acquire();
                System.out.println("held");
                lines.nextLine();
                lock.release();
                System.out.println("released");
            }
        }
    }

    private static InterProcessMutex lock(String kind, CuratorFramework client, String path) {
        switch (kind) {
            case "curator-mutex":
                return new InterProcessMutex(client, path);
            case "curator-read":
                return new InterProcessReadWriteLock(client, path).readLock();
            case "curator-write":
                return new InterProcessReadWriteLock(client, path).writeLock();
            default:
                return new FencedMutex(client, path);
        }
    }
}
