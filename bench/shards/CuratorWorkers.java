import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryNTimes;
import znoded.Shards;

/** Workers of znoded's Java library, connected as the manual shows. */
public class CuratorWorkers extends Workers {
    CuratorWorkers(String[] arguments) {
        super(arguments);
    }

    public static void main(String[] arguments) throws Exception {
        new CuratorWorkers(arguments).serve();
    }

    @Override
    AutoCloseable start(String path, String name) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(hosts, timeoutMs, 5_000, new RetryNTimes(10, 1_000));
        client.start();
        Shards worker = new Shards(client, "/" + path, shards, name, (shard, lease) -> {
            report("running", name, shard);
            try {
                new CountDownLatch(1).await();
            } finally {
                report("stopped", name, shard);
            }
        });
        worker.start();
        return () -> {
            worker.close();
            client.close();
        };
    }
}
