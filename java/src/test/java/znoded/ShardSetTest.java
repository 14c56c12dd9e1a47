package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Arrays.asList;
import static java.util.Collections.nCopies;
import static java.util.Collections.singletonList;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Test;

class ShardSetTest {
    private final ShardSet set = new ShardSet(asList("10", "b", "東京", "9"));

    @Test
    void theStoredSetHasShortNamesFirst() throws Exception {
        assertEquals("shards\n9\nb\n10\n東京\n", new String(set.data, UTF_8));
        assertFalse(set.needsWrite("/jobs", set.data.clone()));
        assertTrue(set.needsWrite("/jobs", new byte[0]));
    }

    @Test
    void aRefusalNamesTheDifferenceAndTheWayOn() {
        assertEquals("/jobs has another set of 2 shards than this worker's 4 (only one of them has 'a'). To change the"
                + " set, stop all workers, run `znoded rm --recursive /jobs`, and start the new ones",
                refusalOf("shards\n9\na\n"));
        assertEquals("/jobs has data that is not a set of shards; choose a path without data", refusalOf("\n"));
    }

    @Test
    void badNamesAndCountsAreRefused() {
        String huge = String.join("", nCopies(512 * 1024, "x"));
        for (String name : asList("", ".", "..", "a/b", "a\n", "\u007f", "\ud83d\ude00", "\ue000", null, huge)) {
            assertThrows(IllegalArgumentException.class, () -> new ShardSet(singletonList(name)));
        }
        assertThrows(IllegalArgumentException.class, () -> new ShardSet(asList("a", "a")));
        for (int count : asList(-1, 0, 10_001, Integer.MAX_VALUE)) {
            assertThrows(IllegalArgumentException.class, () -> ShardSet.numbered(count));
        }
    }

    @Test
    void aWorkerCountsItselfAndNoForeignZnode() {
        assertEquals(4, set.shareOf(String.format("%032x", 1), singletonList("notes")).size());
        assertEquals(2, set.shareOf(String.format("%032x", 1), singletonList(String.format("%032x", 2))).size());
    }

    private String refusalOf(String stored) {
        return assertThrows(Shards.MismatchException.class, () -> set.needsWrite("/jobs", stored.getBytes(UTF_8)))
                .getMessage();
    }
}
