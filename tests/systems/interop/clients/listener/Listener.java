import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;

/** Sets one recursive watch, sends no further request, and prints the path of each event. */
final class Listener {
    public static void main(String[] arguments) throws Exception {
        Watcher printer = event -> {
            if (event.getPath() != null) {
                System.out.println(event.getPath());
            }
        };
        ZooKeeper client = new ZooKeeper(arguments[0], Integer.parseInt(arguments[1]), printer);
        client.addWatch("/", AddWatchMode.PERSISTENT_RECURSIVE);
        System.out.println("watching");
        System.in.read();
    }
}
