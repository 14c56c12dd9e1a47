import java.io.FileInputStream;
import java.net.InetSocketAddress;
import java.nio.file.Path;
import java.util.Map;
import java.util.Properties;
import java.util.StringJoiner;
import java.util.TreeMap;
import org.apache.zookeeper.server.quorum.QuorumPeer.QuorumServer;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig;

/** Prints one JSON object for each file: what Java reads from a *.properties or *.jaas, and ZooKeeper from a zoo.cfg. */
public class ParseConfig {
    public static void main(String[] paths) {
        for (String path : paths) {
            Map<String, Object> found = new TreeMap<>();
            try {
                if (path.endsWith(".properties")) {
                    properties(path, found);
                } else if (path.endsWith(".jaas")) {
                    new com.sun.security.auth.login.ConfigFile(Path.of(path).toUri())
                        .getAppConfigurationEntry("Server")[0].getOptions().forEach(found::put);
                } else {
                    zooCfg(path, found);
                }
            } catch (Exception refused) {
                System.out.println("null");
                continue;
            }
            StringJoiner json = new StringJoiner(",", "{", "}");
            found.forEach((key, value) -> json.add(quoted(key) + ":" + quoted(String.valueOf(value))));
            System.out.println(json);
        }
    }

    static void properties(String path, Map<String, Object> found) throws Exception {
        Properties properties = new Properties();
        try (FileInputStream in = new FileInputStream(path)) {
            properties.load(in);
        }
        properties.forEach((key, value) -> found.put((String) key, ((String) value).trim()));
    }

    static void zooCfg(String path, Map<String, Object> found) throws Exception {
        QuorumPeerConfig.setStandaloneEnabled(true);
        QuorumPeerConfig.setReconfigEnabled(false);
        QuorumPeerConfig config = new QuorumPeerConfig();
        config.parse(path);
        found.put("data", config.getDataDir());
        found.put("log", config.getDataLogDir());
        found.put("timeouts", config.getTickTime() + " " + config.getMinSessionTimeout() + " " + config.getMaxSessionTimeout());
        found.put("per address", Math.max(0, config.getMaxClientCnxns()));
        found.put("reconfig", QuorumPeerConfig.isReconfigEnabled());
        found.put("clients", bound(config.getClientPortAddress(), false));
        if (config.isDistributed()) {
            found.put("member", config.getServerId());
            for (QuorumServer server : config.getServers().values()) {
                found.put("server." + server.id, server.addr.getOne().getPort() + " " + server.type);
            }
            found.put("peers", bound(config.getServers().get(config.getServerId()).addr.getOne(), config.getQuorumListenOnAllIPs()));
        }
    }

    static String bound(InetSocketAddress address, boolean everywhere) {
        boolean any = everywhere || address.getAddress().isAnyLocalAddress();
        return (any ? "*" : address.getAddress().getHostAddress()) + " " + address.getPort();
    }

    static String quoted(String text) {
        StringBuilder json = new StringBuilder("\"");
        text.chars().forEach(unit -> json.append(String.format("\\u%04x", unit)));
        return json.append('"').toString();
    }
}
