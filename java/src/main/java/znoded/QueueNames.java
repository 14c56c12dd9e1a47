package znoded;

import static java.util.Comparator.comparingInt;
import static java.util.stream.Collectors.toList;

import java.util.Arrays;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Names and orders the children of a lock's path, as znoded/common/lock_queue.py does. No I/O. */
final class QueueNames {
    /** A contender has one znode for each: Kazoo's locks, Curator's mutex and Curator's read-write lock. */
    static final List<String> MARKERS = Arrays.asList("__lock__", "__lock__lock-", "__lock__WRIT__");

    private static final Pattern EXTRA = Pattern.compile("lock__(lock-|WRIT__|READ__)");
    private static final Pattern LATCH = Pattern.compile("latch--?[0-9]{9,10}\\z");
    private static final Pattern SEQUENCE = Pattern.compile("((?<=[_-])-[0-9]{9,10}|[0-9]{10})\\z");
    /** With its sign, and the character before that. */
    private static final int MAX_SEQUENCE_LENGTH = 12;

    private QueueNames() {
    }

    /** Returns the sequence number at the end of a name, or null. */
    static Integer sequence(String name) {
        Matcher found = SEQUENCE.matcher(name.substring(Math.max(0, name.length() - MAX_SEQUENCE_LENGTH)));
        return found.find() ? Integer.valueOf((int) Long.parseLong(found.group())) : null;
    }

    /** Returns the names with a sequence number in queue order. Numbers wrap around; {@code origin} is the midpoint. */
    static List<String> inOrder(List<String> names, int origin) {
        return names.stream()
                .filter(name -> sequence(name) != null)
                .sorted(comparingInt((String name) -> sequence(name) - origin).thenComparing(name -> name))
                .collect(toList());
    }

    /** Returns the names that are queued before {@code own}, which must be among them, in queue order. */
    static List<String> ahead(List<String> names, String own) {
        List<String> queue = inOrder(names, sequence(own));
        return queue.subList(0, queue.indexOf(own));
    }

    /** Returns whether the znode blocks a lock during its lock-delay. */
    private static boolean isPlaceholder(String name) {
        return name.startsWith("kept-");
    }

    /** Returns whether the znode stands for a holder or waiter: it is no placeholder, and no contender's extra one. */
    static boolean canHold(String name) {
        return !isPlaceholder(name) && !EXTRA.matcher(name).find();
    }

    static boolean isLatch(String name) {
        return !isPlaceholder(name) && LATCH.matcher(name).find();
    }
}
