// Prints what the page zk.jsp and the command zk_dump show. The jars hold neither the web pages nor the shell.
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.zookeeper.ZKDump;
import org.apache.hadoop.hbase.zookeeper.ZKWatcher;

public class HBaseDump {
    public static void main(String[] arguments) throws Exception {
        try (ZKWatcher watcher = new ZKWatcher(HBaseConfiguration.create(), "dump", null)) {
            System.out.println(ZKDump.dump(watcher));
        }
    }
}
