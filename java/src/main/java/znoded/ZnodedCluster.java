package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.IOException;
import java.net.HttpURLConnection;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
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
 * <p>It runs the {@code znoded} on the PATH, or the one in the system property {@code znoded.program}. A member is
 * named by its address. If a quorum is left after a fault, it has a leader when the method returns.
 */
public final class ZnodedCluster implements BeforeEachCallback, AfterEachCallback {
    private static final long TIMEOUT_S = 120;
    private static final long POLL_MS = 50;
    private static final Pattern MEMBER =
            Pattern.compile("member (\\d+): pid (\\d+), clients ([^,]+), page http://([^/]+)/");
    private static final Pattern PID = Pattern.compile("started (\\d+)\n");
    /** Runs a command, and stops it when standard input closes, which it does even if this JVM is killed. */
    private static final String UNTIL_INPUT_CLOSES = "echo started $$; exec 3<&0;"
            + " (read line <&3; kill $$ && kill -CONT $$) 2>/dev/null & exec \"$@\"";

    private final int size;
    private final List<String> options;
    private final Map<String, LocalMember> members = new LinkedHashMap<>();
    /** Each {@code znoded serve} with the file of its output: the cluster's, and then one for each restart. */
    private final Map<Process, Path> processes = new LinkedHashMap<>();
    private Path directory;

    /** Makes a cluster of three members. */
    public ZnodedCluster() {
        this(3);
    }

    /** Makes a cluster with further options of {@code znoded serve}, such as "--config=test.toml". */
    public ZnodedCluster(int members, String... options) {
        if (members < 1) {
            throw new IllegalArgumentException("a cluster needs at least one member, not " + members);
        }
        this.size = members;
        this.options = Arrays.asList(options);
    }

    /** Returns the connection string, with all members. */
    public String hosts() {
        return String.join(",", members());
    }

    /** Returns the addresses of all members. */
    public List<String> members() {
        requireStarted();
        return new ArrayList<>(members.keySet());
    }

    /** Returns the leader's address, once all members serve that are neither stopped nor paused. */
    public String leader() throws Exception {
        requireStarted();
        if (!hasQuorum()) {
            throw new IllegalStateException("the cluster has no quorum: too many members are stopped or paused");
        }
        return await("elect a leader", null, this::findLeader);
    }

    /** Kills the leader with SIGKILL, and returns its address. */
    public String killLeader() throws Exception {
        String leader = leader();
        end(running(leader), "KILL");
        settle();
        return leader;
    }

    /** Stops a member with SIGTERM. Its data stays. */
    public void stop(String member) throws Exception {
        end(running(member), "TERM");
        settle();
    }

    /** Starts a member again, with its data and ports. If it runs, it is stopped first. */
    public void restart(String member) throws Exception {
        LocalMember own = member(member);
        if (own.pid != null) {
            end(own, "TERM");
        }
        Process process = serve(Arrays.asList("--config=" + own.directory.resolve("member.toml"),
                "--data-dir=" + own.directory.resolve("data"), "--client=" + member, "--admin=" + own.adminAddress));
        own.pid = await("restart " + member, process, () -> {
            Matcher pid = PID.matcher(output(process));
            return pid.find() && own.mode() != null ? pid.group(1) : null;
        });
        settle();
    }

    /** Freezes a member with SIGSTOP. Its connections stay open, but get no responses. */
    public void pause(String member) throws Exception {
        setPaused(running(member), true);
        settle();
    }

    /** Unfreezes a member. */
    public void resume(String member) throws Exception {
        setPaused(running(member), false);
        settle();
    }

    /** Expires a session, as if its client had been silent for too long. The cluster must have a quorum. */
    public void expireSession(long sessionId) throws Exception {
        String id = "0x" + Long.toHexString(sessionId);
        List<Integer> statuses = new ArrayList<>();
        int status = await("expire the session " + id, null, () -> {
            int latest = member(leader()).post("/sessions/expire?id=" + id);
            statuses.add(latest);
            return latest < HttpURLConnection.HTTP_INTERNAL_ERROR ? latest : null;
        });
        boolean isGone = status == HttpURLConnection.HTTP_NOT_FOUND;
        if (isGone && statuses.size() == 1) {
            throw new IllegalArgumentException("there is no session " + id + ": it has ended, or has not begun");
        }
        if (!isGone && status != HttpURLConnection.HTTP_OK) {
            throw new IllegalStateException("cannot expire the session " + id + ": HTTP status " + status);
        }
    }

    @Override
    public void beforeEach(ExtensionContext context) throws Exception {
        directory = Files.createTempDirectory("znoded-");
        List<String> arguments = new ArrayList<>(Arrays.asList("--members=" + size, "--client=127.0.0.1:0",
                "--admin=127.0.0.1:0", "--data-dir=" + directory.resolve("cluster")));
        arguments.addAll(options);
        Process process = serve(arguments);
        String goal = "start (is it on the PATH, or in -Dznoded.program?)";
        members.putAll(await(goal, process, () -> readMembers(process)));
    }

    /** Stops the cluster. The data and logs of a failed test are kept. */
    @Override
    public void afterEach(ExtensionContext context) throws Exception {
        if (processes.isEmpty()) {
            return;
        }
        for (LocalMember member : members.values()) {
            if (member.isPaused) {
                member.signal("CONT");
            }
        }
        for (Process process : processes.keySet()) {
            process.getOutputStream().close();
            if (!process.waitFor(TIMEOUT_S, SECONDS)) {
                process.destroyForcibly().waitFor();
            }
        }
        processes.clear();
        members.clear();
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

    private Process serve(List<String> arguments) throws IOException {
        List<String> command = new ArrayList<>(Arrays.asList(
                "sh", "-c", UNTIL_INPUT_CLOSES, "sh", System.getProperty("znoded.program", "znoded"), "serve"));
        command.addAll(arguments);
        Path output = directory.resolve("output-" + processes.size());
        Process process = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(output.toFile()).start();
        processes.put(process, output);
        return process;
    }

    /** Returns the members by their addresses once znoded has printed all, and null before. */
    private Map<String, LocalMember> readMembers(Process process) throws IOException {
        Map<String, LocalMember> found = new LinkedHashMap<>();
        for (Matcher line = MEMBER.matcher(output(process)); line.find(); ) {
            Path own = directory.resolve("cluster/member-" + line.group(1));
            found.put(line.group(3), new LocalMember(line.group(3), line.group(4), own, line.group(2)));
        }
        return found.size() == size ? found : null;
    }

    private void requireStarted() {
        if (members.isEmpty()) {
            throw new IllegalStateException("the cluster runs only during a test: mark its field with"
                    + " @RegisterExtension, and connect in the test or in @BeforeEach");
        }
    }

    private LocalMember member(String address) {
        if (!members().contains(address)) {
            throw new IllegalArgumentException(address + " is no member; the members are " + hosts());
        }
        return members.get(address);
    }

    private LocalMember running(String address) {
        if (member(address).pid == null) {
            throw new IllegalStateException("the member at " + address + " is stopped; restart it first");
        }
        return member(address);
    }

    private void setPaused(LocalMember member, boolean isPaused) throws Exception {
        if (!member.signal(isPaused ? "STOP" : "CONT")) {
            throw new IllegalStateException("the member at " + member.address + " has exited; see " + directory);
        }
        member.isPaused = isPaused;
    }

    private void end(LocalMember member, String signal) throws Exception {
        setPaused(member, false);
        member.signal(signal);
        await("stop at " + member.address, null, () -> member.signal("0") ? null : member);
        member.pid = null;
    }

    private void settle() throws Exception {
        if (hasQuorum()) {
            leader();
        }
    }

    private boolean hasQuorum() {
        return members.values().stream().filter(LocalMember::isAwake).count() > size / 2;
    }

    private String findLeader() {
        List<String> leaders = new ArrayList<>();
        for (LocalMember member : members.values()) {
            String mode = member.isAwake() ? member.mode() : "stopped or paused";
            if (mode == null || mode.isEmpty()) {
                return null;
            }
            if (mode.equals("leader") || mode.equals("standalone")) {
                leaders.add(member.address);
            }
        }
        return leaders.size() == 1 ? leaders.get(0) : null;
    }

    /** Polls until the result is not null. It fails early if {@code needed} is given and exits. */
    private <T> T await(String goal, Process needed, Callable<T> poll) throws Exception {
        long deadlineNs = System.nanoTime() + SECONDS.toNanos(TIMEOUT_S);
        while ((needed == null || needed.isAlive()) && System.nanoTime() - deadlineNs < 0) {
            T result = poll.call();
            if (result != null) {
                return result;
            }
            Thread.sleep(POLL_MS);
        }
        String details = needed == null ? "its logs are in " + directory : PID.matcher(output(needed)).replaceFirst("");
        throw new IllegalStateException("znoded did not " + goal + ":\n" + details);
    }

    private String output(Process process) throws IOException {
        return new String(Files.readAllBytes(processes.get(process)), UTF_8);
    }
}
