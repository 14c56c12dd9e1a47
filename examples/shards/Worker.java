import java.sql.*;
import org.apache.curator.framework.*;
import org.apache.curator.retry.RetryForever;
import znoded.*;

class Worker {
    public static void main(String[] args) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(args[0], 10_000, 5_000, new RetryForever(500));
        client.start();
        Shards shards = new Shards(client, "/counters", 64, null, (shard, lease) -> {
            try (Connection database = DriverManager.getConnection(args[1]); Statement sql = database.createStatement()) {
                database.setAutoCommit(false);
                while (true) {
                    new FencingGuard().check(database, "counters/" + shard, lease.token());
                    sql.executeUpdate("UPDATE counters SET value = value + 1 WHERE shard = " + shard);
                    database.commit();
                    Thread.sleep(1_000);
                }
            }
        });
        Runtime.getRuntime().addShutdownHook(new Thread(shards::close));
        shards.start();
        shards.await();
    }
}
