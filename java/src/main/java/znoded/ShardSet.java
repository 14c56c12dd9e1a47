package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Comparator.comparingInt;
import static java.util.Comparator.naturalOrder;
import static java.util.stream.Collectors.toCollection;
import static java.util.stream.Collectors.toList;

import java.nio.ByteBuffer;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Arrays;
import java.util.Collection;
import java.util.Comparator;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** A set of shards, its stored form and each shard's owner, as in znoded/library_core/shard_set.py. No I/O. */
final class ShardSet {
    private static final int MAX_SHARDS = 10_000;
    /** The stored set must fit into one request. */
    private static final int MAX_SET_BYTES = 512 * 1024;
    private static final String HEADER = "shards";
    /** What ZooKeeper allows as the name of a znode. */
    private static final Pattern NAME = Pattern.compile("(?!\\.\\.?\\z)[ -.0-~\\xa0-\\ud7ff\\uf900-\\uffef]+");
    private static final Pattern WORKER_ID = Pattern.compile("[0-9a-f]{32}");
    /** Shorter names come first, so that numbers are in their own order. */
    private static final Comparator<String> ORDER = comparingInt(String::length).thenComparing(naturalOrder());
    private static final long HIGH_HALF = -1L << 32;

    /** The line "shards", and then one name on each line. */
    final byte[] data;

    private final Set<String> names = new TreeSet<>(ORDER);

    /** Throws IllegalArgumentException for a bad name, or too few or too many. */
    ShardSet(Collection<String> shards) {
        requireCount(shards.size());
        for (String shard : shards) {
            if (shard == null || !NAME.matcher(shard).matches()) {
                throw new IllegalArgumentException(
                        "the shard '" + shard + "' must be a number or the name of a znode, without a slash");
            }
            if (!names.add(shard)) {
                throw new IllegalArgumentException("the shard '" + shard + "' is named twice");
            }
        }
        data = (HEADER + "\n" + String.join("\n", names) + "\n").getBytes(UTF_8);
        if (data.length > MAX_SET_BYTES) {
            throw new IllegalArgumentException(
                    "the names of the shards take " + data.length + " bytes; the limit is " + MAX_SET_BYTES);
        }
    }

    /** Returns the names of so many shards, which count from 0. */
    static List<String> numbered(int count) {
        requireCount(count);
        return IntStream.range(0, count).mapToObj(Integer::toString).collect(toList());
    }

    /** Returns whether {@link #data} must be stored, given the data of {@code path}. */
    boolean needsWrite(String path, byte[] stored) throws Shards.MismatchException {
        if (stored.length == 0 || Arrays.equals(stored, data)) {
            return stored.length == 0;
        }
        List<String> lines = Arrays.asList(new String(stored, UTF_8).replaceFirst("\n\\z", "").split("\n", -1));
        if (!lines.get(0).equals(HEADER)) {
            throw new Shards.MismatchException(
                    path + " has data that is not a set of shards; choose a path without data");
        }
        Set<String> others = new HashSet<>(lines.subList(1, lines.size()));
        String difference = Stream.concat(names.stream(), others.stream())
                .filter(name -> names.contains(name) != others.contains(name))
                .min(ORDER).map(name -> " (only one of them has '" + name + "')").orElse("");
        throw new Shards.MismatchException(path + " has another set of " + (lines.size() - 1)
                + " shards than this worker's " + names.size() + difference + ". To change the set, stop all workers,"
                + " run `znoded rm --recursive " + path + "`, and start the new ones");
    }

    /**
     * Returns the shards of a worker, given the names below PATH/workers.
     *
     * <p>It counts itself even if it is not listed, so that it interrupts nothing while it registers again.
     */
    Set<String> shareOf(String worker, List<String> listed) {
        Set<String> workers =
                listed.stream().filter(name -> WORKER_ID.matcher(name).matches()).collect(toCollection(HashSet::new));
        workers.add(worker);
        Map<String, String> owners = owners(names, workers);
        owners.values().removeIf(owner -> !owner.equals(worker));
        return new LinkedHashSet<>(owners.keySet());
    }

    /**
     * Returns the worker of each shard. Their counts differ by at most one, and a change of workers moves few shards.
     *
     * <p>It ranks all pairs by a hash, and takes them in that order while the worker has room. The rank is the high
     * half of the 64-bit product of the two names' hashes. Ties go by the order of the shards, and then of the workers.
     */
    static Map<String, String> owners(Collection<String> shards, Collection<String> workers) {
        List<String> names = shards.stream().sorted(ORDER).collect(toList());
        List<String> ids = workers.stream().sorted(ORDER).collect(toList());
        int least = names.size() / ids.size();
        int spare = names.size() % ids.size();
        int[] counts = new int[ids.size()];
        String[] taken = new String[names.size()];
        for (long pair : rankedPairs(names, ids)) {
            int shard = (int) pair / ids.size();
            int worker = (int) pair % ids.size();
            if (taken[shard] == null && counts[worker] < (spare > 0 ? least + 1 : least)) {
                taken[shard] = ids.get(worker);
                if (++counts[worker] > least) {
                    spare--;
                }
            }
        }
        Map<String, String> owners = new LinkedHashMap<>();
        IntStream.range(0, taken.length).forEach(shard -> owners.put(names.get(shard), taken[shard]));
        return owners;
    }

    /** The low half of each is the pair's index. The sign bit is flipped, since the ranks are unsigned. */
    private static long[] rankedPairs(List<String> names, List<String> ids) {
        long[] idHashes = ids.stream().mapToLong(ShardSet::hash).toArray();
        long[] pairs = new long[names.size() * ids.size()];
        int index = 0;
        for (String name : names) {
            long nameHash = hash(name);
            for (long idHash : idHashes) {
                pairs[index] = (((nameHash * idHash) & HIGH_HALF) ^ Long.MIN_VALUE) | index;
                index++;
            }
        }
        Arrays.sort(pairs);
        return pairs;
    }

    private static long hash(String name) {
        try {
            return ByteBuffer.wrap(MessageDigest.getInstance("SHA-256").digest(name.getBytes(UTF_8))).getLong() | 1;
        } catch (NoSuchAlgorithmException impossible) {
            throw new AssertionError("every JVM has SHA-256", impossible);
        }
    }

    private static void requireCount(int count) {
        if (count < 1 || count > MAX_SHARDS) {
            throw new IllegalArgumentException("there are " + count + " shards; use 1 to " + MAX_SHARDS);
        }
    }
}
