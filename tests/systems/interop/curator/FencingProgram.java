import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;

/**
 * A mutex of Curator's on a path that it shares with locks of other kinds: HOST:PORT PATH. For each line `acquire` it
 * prints `token N` or `busy`, for each `release` the word `released`.
 */
final class FencingProgram {
    private static final long SHORT_WAIT_MS = 300;

    /** Curator's mutex with its own order of the queue, which the FencedMutex of the examples replaces. */
    private static final class StockMutex extends InterProcessMutex {
        StockMutex(CuratorFramework client, String path) {
            super(client, path);
        }

        String znode() {
            return getLockPath();
        }
    }

    public static void main(String[] arguments) throws Exception {
        Curator.use(arguments[0], null, false);
        try (Curator curator = new Curator()) {
            CuratorFramework client = curator.client();
            StockMutex mutex = new StockMutex(client, arguments[1]);
            System.out.println("ready");
            BufferedReader orders = new BufferedReader(new InputStreamReader(System.in));
            for (String order = orders.readLine(); order != null; order = orders.readLine()) {
                if (order.equals("release")) {
                    mutex.release();
                    System.out.println("released");
                } else if (mutex.acquire(SHORT_WAIT_MS, TimeUnit.MILLISECONDS)) {
                    System.out.println("token " + client.checkExists().forPath(mutex.znode()).getCzxid());
                } else {
                    System.out.println("busy");
                }
            }
        }
    }
}
