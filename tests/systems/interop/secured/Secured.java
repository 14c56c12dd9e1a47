import java.util.List;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ZKClientConfig;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Id;

/** Uses a secured cluster with good and bad credentials. Arguments: a folder of stores, then each member's TLS address. */
final class Secured {
    private static String folder;

    /** With the key store of `owner` and the login of a JAAS section. */
    private static ZooKeeper connect(String address, String owner, String section) throws Exception {
        ZKClientConfig config = new ZKClientConfig();
        config.setProperty("zookeeper.clientCnxnSocket", "org.apache.zookeeper.ClientCnxnSocketNetty");
        config.setProperty("zookeeper.client.secure", "true");
        config.setProperty("zookeeper.ssl.keyStore.location", folder + "/" + owner + ".p12");
        config.setProperty("zookeeper.ssl.keyStore.password", "changeit");
        config.setProperty("zookeeper.ssl.trustStore.location", folder + "/truststore.jks");
        config.setProperty("zookeeper.ssl.trustStore.password", "changeit");
        config.setProperty("zookeeper.fips-mode", "false"); // or the client of 3.9.5 refuses DIGEST-MD5
        config.setProperty("zookeeper.sasl.clientconfig", section);
        return new ZooKeeper(address, 30_000, event -> {}, config);
    }

    private static void expectRefusal(ZooKeeper client, KeeperException.Code... codes) throws Exception {
        try (client) {
            client.getData("/private", false, null);
        } catch (KeeperException refusal) {
            if (List.of(codes).contains(refusal.code())) {
                return;
            }
            throw refusal;
        }
        throw new AssertionError("it was served");
    }

    public static void main(String[] arguments) throws Exception {
        folder = arguments[0];
        List<String> members = List.of(arguments).subList(1, arguments.length);
        String first = members.get(0);
        Checks checks = new Checks();
        checks.add("every_member_serves_a_login", () -> {
            try (ZooKeeper client = connect(first, "client", "Client")) {
                ACL[] acl = {new ACL(ZooDefs.Perms.ALL, new Id("sasl", "app"))};
                client.create("/private", new byte[] {7}, java.util.Arrays.asList(acl), CreateMode.PERSISTENT);
            }
            for (String member : members) {
                try (ZooKeeper client = connect(member, "client", "Client")) {
                    if (client.getData("/private", false, null)[0] != 7) {
                        throw new AssertionError("another value at " + member);
                    }
                }
            }
        });
        checks.add("another_user", () -> expectRefusal(connect(first, "client", "Other"), KeeperException.Code.NOAUTH));
        checks.add("wrong_password", () -> expectRefusal(
                connect(first, "client", "Wrong"), KeeperException.Code.AUTHFAILED, KeeperException.Code.CONNECTIONLOSS));
        // Each at another member, which logs only a few refusals of one address.
        checks.add("foreign", () -> expectRefusal(connect(first, "foreign", "Client"), KeeperException.Code.CONNECTIONLOSS));
        checks.add("expired", () -> expectRefusal(connect(members.get(1), "expired", "Client"), KeeperException.Code.CONNECTIONLOSS));
        checks.add("revoked", () -> expectRefusal(connect(members.get(2), "revoked", "Client"), KeeperException.Code.CONNECTIONLOSS));
        System.exit(checks.run(List.of()));
    }
}
