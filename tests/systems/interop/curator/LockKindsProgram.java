import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;

/**
 * Curator's locks on one path: HOST:PORT PATH. Each line is `acquire`, `release` or `try`, and then `mutex`, `read` or
 * `write`. It answers `acquired`, `released`, and `free` or `busy`.
 */
final class LockKindsProgram {
    public static void main(String[] arguments) throws Exception {
        Curator.use(arguments[0], null, false);
        try (Curator curator = new Curator()) {
            InterProcessReadWriteLock both = new InterProcessReadWriteLock(curator.client(), arguments[1]);
            Map<String, InterProcessMutex> locks = Map.of(
                "mutex", new InterProcessMutex(curator.client(), arguments[1]),
                "read", both.readLock(),
                "write", both.writeLock());
            System.out.println("ready");
            BufferedReader orders = new BufferedReader(new InputStreamReader(System.in));
            for (String order = orders.readLine(); order != null; order = orders.readLine()) {
                InterProcessMutex lock = locks.get(order.split(" ")[1]);
                if (order.startsWith("acquire")) {
                    lock.acquire();
                    System.out.println("acquired");
                } else if (order.startsWith("release")) {
                    lock.release();
                    System.out.println("released");
                } else if (lock.acquire(0, TimeUnit.MILLISECONDS)) {
                    lock.release();
                    System.out.println("free");
                } else {
                    System.out.println("busy");
                }
            }
        }
    }
}
