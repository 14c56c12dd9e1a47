package znoded.tests;

import java.io.File;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.io.TempDir;

/** Gives each test a ZooKeeper server in this JVM, so that the build needs no znoded. */
abstract class LocalServer {
    private static final int TICK_MS = 3_000;

    private final List<CuratorFramework> clients = new ArrayList<>();
    private ZooKeeperServer server;
    private ServerCnxnFactory listener;

    @BeforeEach
    void startServer(@TempDir File directory) throws Exception {
        server = new ZooKeeperServer(directory, directory, TICK_MS);
        listener = ServerCnxnFactory.createFactory(new InetSocketAddress("127.0.0.1", 0), 0);
        listener.startup(server);
    }

    @AfterEach
    void stopServer() throws Exception {
        clients.forEach(CuratorFramework::close);
        listener.shutdown();
        server.getTxnLogFactory().close();
    }

    Set<String> containers() {
        return server.getZKDatabase().getDataTree().getContainers();
    }

    String hosts() {
        return "127.0.0.1:" + listener.getLocalPort();
    }

    CuratorFramework connect(String chroot) {
        return connect(chroot, CuratorFrameworkFactory.builder());
    }

    CuratorFramework connect(String chroot, CuratorFrameworkFactory.Builder builder) {
        CuratorFramework client = builder.connectString(hosts() + chroot).retryPolicy(new RetryForever(100)).build();
        clients.add(client);
        client.start();
        return client;
    }
}
