// Puts rows into an HBase table and opens new connections, until a line arrives. Then it reads every row back.
import java.io.IOException;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptorBuilder;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Get;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.Table;
import org.apache.hadoop.hbase.client.TableDescriptorBuilder;
import org.apache.hadoop.hbase.replication.ReplicationPeerConfig;
import org.apache.hadoop.hbase.replication.VerifyWALEntriesReplicationEndpoint;
import org.apache.hadoop.hbase.util.Bytes;

public class HBaseLoad {
    static final TableName TABLE = TableName.valueOf("load");
    static final byte[] COLUMN = Bytes.toBytes("c");
    static final int REGIONS = 4;
    static volatile boolean isFinishing;

    interface Operation {
        void run() throws IOException;
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        try (Connection connection = ConnectionFactory.createConnection(); Table table = connection.getTable(TABLE)) {
            createReplicatedTable(connection.getAdmin());
            AtomicInteger rows = new AtomicInteger();
            List<Thread> threads = List.of(
                repeat("put", 100, () -> put(table, rows.getAndIncrement())),
                repeat("connect", 1000, HBaseLoad::connect));
            System.in.read();
            isFinishing = true;
            for (Thread thread : threads) {
                thread.join();
            }
            for (int row = 0; row < rows.get(); row++) {
                if (!Bytes.equals(table.get(new Get(key(row))).value(), Bytes.toBytes(row))) {
                    throw new AssertionError("row " + row + " of " + rows + " is lost");
                }
            }
        }
    }

    // The peer only reads the WALs. Its queues and positions are znodes, which the region servers write all the time.
    static void createReplicatedTable(Admin admin) throws IOException {
        String endpoint = VerifyWALEntriesReplicationEndpoint.class.getName();
        var peer = ReplicationPeerConfig.newBuilder().setReplicationEndpointImpl(endpoint).build();
        admin.addReplicationPeer("peer", peer);
        var family = ColumnFamilyDescriptorBuilder.newBuilder(COLUMN).setScope(1).build();
        var descriptor = TableDescriptorBuilder.newBuilder(TABLE).setColumnFamily(family).build();
        admin.createTable(descriptor, key(1), key(REGIONS - 1), REGIONS);
    }

    // Consecutive rows go to different regions.
    static byte[] key(int row) {
        return Bytes.toBytes(row % REGIONS + "-" + row);
    }

    static void put(Table table, int row) throws IOException {
        table.put(new Put(key(row)).addColumn(COLUMN, COLUMN, Bytes.toBytes(row)));
    }

    // A new connection opens a ZooKeeper session, and reads the cluster's id and the location of hbase:meta from it.
    static void connect() throws IOException {
        try (Connection connection = ConnectionFactory.createConnection()) {
            if (connection.getRegionLocator(TABLE).getAllRegionLocations().size() != REGIONS) {
                throw new AssertionError("hbase:meta lacks a region");
            }
        }
    }

    static Thread repeat(String kind, int pauseMs, Operation operation) {
        Thread thread = new Thread(() -> {
            try {
                while (!isFinishing) {
                    operation.run();
                    System.out.println("acked " + kind + " " + System.nanoTime());
                    Thread.sleep(pauseMs);
                }
            } catch (IOException | InterruptedException error) {
                throw new AssertionError(kind + " failed", error);
            }
        });
        thread.start();
        return thread;
    }
}
