import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** A process with workers of a Java library. It takes the commands and prints the events that fleet.py describes. */
abstract class Workers {
    final String hosts;
    final int shards;
    final int timeoutMs;
    private final Map<String, AutoCloseable> started = new ConcurrentHashMap<>();

    Workers(String[] arguments) {
        hosts = arguments[0];
        shards = Integer.parseInt(arguments[1]);
        timeoutMs = Integer.parseInt(arguments[2]);
    }

    /** Starts a worker with a session of its own. */
    abstract AutoCloseable start(String path, String name) throws Exception;

    static void report(String event, String name, Object shard) {
        System.out.println(System.nanoTime() + " " + event + " " + name + " " + shard);
    }

    void serve() throws IOException {
        report("ready", "-", -1);
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            String[] words = line.split(" ");
            new Thread(() -> run(words[0], words[1], words[2])).start();
        }
        System.exit(0);
    }

    private void run(String command, String path, String name) {
        try {
            if (command.equals("start")) {
                started.put(name, start(path, name));
                report("started", name, -1);
            } else {
                started.remove(name).close();
                report("closed", name, -1);
            }
        } catch (Exception failure) {
            failure.printStackTrace();
            System.exit(1);
        }
    }
}
