package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * A JUnit 5 extension that gives each test a new cluster on free loopback ports.
 *
 * <p>It runs the {@code znoded} on the PATH, or the one in the system property {@code znoded.program}.
 */
public final class ZnodedCluster implements BeforeEachCallback, AfterEachCallback {
    private static final long TIMEOUT_S = 120;
    private static final long POLL_MS = 50;
    private static final int PROBE_TIMEOUT_MS = 2_000;
    private static final Pattern MEMBER = Pattern.compile("member \\d+: pid (\\d+), clients ([^,]+),");
    /** Runs a command, and stops it when standard input closes, which it does even if this JVM is killed. */
    private static final String UNTIL_INPUT_CLOSES = "exec 3<&0; (read line <&3; kill $$ 2>/dev/null) & exec \"$@\"";

    private final int members;
    private final List<String> options;
    /** The process id of each running member, by its address. */
    private final Map<String, String> running = new LinkedHashMap<>();
    private Path directory;
    private Process process;
    private String hosts;

    /** Makes a cluster of three members. */
    public ZnodedCluster() {
        this(3);
    }

    /** Makes a cluster with further options of {@code znoded serve}, such as "--config=test.toml". */
    public ZnodedCluster(int members, String... options) {
        if (members < 1) {
            throw new IllegalArgumentException("a cluster needs at least one member, not " + members);
        }
        this.members = members;
        this.options = Arrays.asList(options);
    }

    /** Returns the connection string, with all members. */
    public String hosts() {
        requireStarted();
        return hosts;
    }

    /** Returns the leader's address, once all running members serve. */
    public String leader() throws Exception {
        requireStarted();
        if (!hasQuorum()) {
            throw new IllegalStateException("too few members are left to elect a leader; start more than " + members);
        }
        return await("elect a leader", this::findLeader);
    }

    /** Kills the leader with SIGKILL, and returns its address. If a quorum is left, it has a new leader by then. */
    public String killLeader() throws Exception {
        String leader = leader();
        if (new ProcessBuilder("sh", "-c", "kill -9 " + running.remove(leader)).start().waitFor() != 0) {
            throw new IllegalStateException("cannot kill the member at " + leader + ":\n" + output());
        }
        if (hasQuorum()) {
            leader();
        }
        return leader;
    }

    @Override
    public void beforeEach(ExtensionContext context) throws Exception {
        directory = Files.createTempDirectory("znoded-");
        List<String> command = new ArrayList<>(Arrays.asList(
                "sh", "-c", UNTIL_INPUT_CLOSES, "sh", System.getProperty("znoded.program", "znoded"), "serve",
                "--members=" + members, "--client=127.0.0.1:0", "--admin=127.0.0.1:0",
                "--data-dir=" + directory.resolve("cluster")));
        command.addAll(options);
        process = new ProcessBuilder(command)
                .redirectErrorStream(true)
                .redirectOutput(directory.resolve("output").toFile())
                .start();
        hosts = await("start (is it on the PATH, or in -Dznoded.program?)", this::readMembers);
    }

    /** Stops the cluster. The data and logs of a failed test are kept. */
    @Override
    public void afterEach(ExtensionContext context) throws Exception {
        if (process == null) {
            return;
        }
        process.getOutputStream().close();
        if (!process.waitFor(TIMEOUT_S, SECONDS)) {
            process.destroyForcibly().waitFor();
        }
        process = null;
        hosts = null;
        running.clear();
        if (context.getExecutionException().isPresent()) {
            System.err.println("znoded's data and logs are in " + directory);
            return;
        }
        try (Stream<Path> paths = Files.walk(directory)) {
            for (Path path : paths.sorted(Comparator.reverseOrder()).toArray(Path[]::new)) {
                Files.delete(path);
            }
        }
    }

    private void requireStarted() {
        if (hosts == null) {
            throw new IllegalStateException("the cluster runs only during a test: mark its field with"
                    + " @RegisterExtension, and connect in the test or in @BeforeEach");
        }
    }

    private boolean hasQuorum() {
        return running.size() > members / 2;
    }

    /** Returns the connection string once znoded has printed all members, and null before. */
    private String readMembers() throws IOException {
        Matcher member = MEMBER.matcher(output());
        while (member.find()) {
            running.put(member.group(2), member.group(1));
        }
        return running.size() == members ? String.join(",", running.keySet()) : null;
    }

    private String findLeader() {
        List<String> leaders = new ArrayList<>();
        for (String address : running.keySet()) {
            String mode = mode(address);
            if (mode == null) {
                return null;
            }
            if (mode.equals("leader") || mode.equals("standalone")) {
                leaders.add(address);
            }
        }
        return leaders.size() == 1 ? leaders.get(0) : null;
    }

    /** Returns a member's role by the four-letter word srvr; null if it does not serve. */
    private static String mode(String address) {
        String[] parts = address.split(":");
        try (Socket socket = new Socket()) {
            socket.connect(new InetSocketAddress(parts[0], Integer.parseInt(parts[1])), PROBE_TIMEOUT_MS);
            socket.setSoTimeout(PROBE_TIMEOUT_MS);
            socket.getOutputStream().write("srvr".getBytes(UTF_8));
            return new Scanner(socket.getInputStream(), "UTF-8").findWithinHorizon("(?<=Mode: )\\w+", 0);
        } catch (IOException unreachable) {
            return null;
        }
    }

    /** Polls until the result is not null. */
    private String await(String goal, Callable<String> poll) throws Exception {
        long deadlineNs = System.nanoTime() + SECONDS.toNanos(TIMEOUT_S);
        while (process.isAlive() && System.nanoTime() - deadlineNs < 0) {
            String result = poll.call();
            if (result != null) {
                return result;
            }
            Thread.sleep(POLL_MS);
        }
        throw new IllegalStateException("znoded did not " + goal + ":\n" + output());
    }

    private String output() throws IOException {
        return new String(Files.readAllBytes(directory.resolve("output")), UTF_8);
    }
}
