import java.util.*;
import java.util.concurrent.CompletableFuture;
import org.apache.bookkeeper.client.*;
import org.apache.bookkeeper.conf.ClientConfiguration;

/**
 * Writes ledgers to two bookies each and reads earlier ones, until a line comes in. Then it reads all back. The first
 * argument is the metadata's URI. With ledger ids as further arguments, it only reads those.
 */
public class BookKeeperLoad {
    static final int ENTRIES = 10;
    static final byte[] PASSWORD = {};

    public static void main(String[] arguments) throws Exception {
        ClientConfiguration settings = new ClientConfiguration().setMetadataServiceUri(arguments[0]);
        try (var client = new BookKeeper(settings.setZkTimeout(30_000))) {
            List<Long> given = Arrays.stream(arguments).skip(1).map(Long::valueOf).toList();
            for (long id : given.isEmpty() ? work(client) : given) {
                read(client, id);
            }
        }
    }

    static List<Long> work(BookKeeper client) throws Exception {
        var ending = CompletableFuture.runAsync(() -> new Scanner(System.in).nextLine());
        List<Long> ids = new ArrayList<>();
        while (!ending.isDone()) {
            ids.add(write(client));
            System.out.println("acked write " + System.nanoTime());
            read(client, ids.get(ids.size() / 2));
            System.out.println("acked read " + System.nanoTime());
            Thread.sleep(300);
        }
        return ids;
    }

    static long write(BookKeeper client) throws Exception {
        LedgerHandle ledger = client.createLedger(2, 2, BookKeeper.DigestType.CRC32, PASSWORD);
        for (int number = 0; number < ENTRIES; number++) {
            ledger.addEntry(entry(ledger.getId(), number));
        }
        ledger.close();
        System.out.println("ledger " + ledger.getId());
        return ledger.getId();
    }

    static void read(BookKeeper client, long id) throws Exception {
        try (LedgerHandle ledger = client.openLedger(id, BookKeeper.DigestType.CRC32, PASSWORD)) {
            Enumeration<LedgerEntry> entries = ledger.readEntries(0, ENTRIES - 1);
            for (int number = 0; number < ENTRIES; number++) {
                if (!Arrays.equals(entries.nextElement().getEntry(), entry(id, number))) {
                    throw new AssertionError("entry " + number + " of ledger " + id + " has changed");
                }
            }
        }
    }

    static byte[] entry(long id, int number) {
        return (id + "/" + number).getBytes();
    }
}
