package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Scanner;

/** One member of a {@code ZnodedCluster}: its addresses, its files and its process. */
final class LocalMember {
    private static final int PROBE_TIMEOUT_MS = 2_000;
    private static final int REQUEST_TIMEOUT_MS = 30_000;

    final String address;
    final String adminAddress;
    final Path directory;
    /** Null while the member is stopped. */
    String pid;
    boolean isPaused;

    LocalMember(String address, String adminAddress, Path directory, String pid) {
        this.address = address;
        this.adminAddress = adminAddress;
        this.directory = directory;
        this.pid = pid;
    }

    boolean isAwake() {
        return pid != null && !isPaused;
    }

    /** Sends a signal by its name, and returns whether the process exists. The signal 0 only checks that. */
    boolean signal(String name) throws IOException, InterruptedException {
        return new ProcessBuilder("sh", "-c", "kill -" + name + " " + pid).start().waitFor() == 0;
    }

    /** Returns the member's role by the four-letter word srvr: "" if it does not serve, null if it does not answer. */
    String mode() {
        String[] parts = address.split(":");
        try (Socket socket = new Socket()) {
            socket.connect(new InetSocketAddress(parts[0], Integer.parseInt(parts[1])), PROBE_TIMEOUT_MS);
            socket.setSoTimeout(PROBE_TIMEOUT_MS);
            socket.getOutputStream().write("srvr".getBytes(UTF_8));
            String mode = new Scanner(socket.getInputStream(), "UTF-8").findWithinHorizon("(?<=Mode: )\\w+", 0);
            return mode == null ? "" : mode;
        } catch (IOException unreachable) {
            return null;
        }
    }

    /** Sends a POST to the admin listener with the operator's token, and returns the HTTP status. */
    int post(String target) throws IOException {
        String token = new String(Files.readAllBytes(directory.resolve("data/operator-token")), UTF_8).trim();
        URI uri = URI.create("http://" + adminAddress + target);
        HttpURLConnection request = (HttpURLConnection) uri.toURL().openConnection(Proxy.NO_PROXY);
        try {
            request.setRequestMethod("POST");
            request.setRequestProperty("Authorization", "Bearer " + token);
            request.setReadTimeout(REQUEST_TIMEOUT_MS);
            return request.getResponseCode();
        } finally {
            request.disconnect();
        }
    }
}
