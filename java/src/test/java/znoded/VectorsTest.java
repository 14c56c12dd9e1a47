package znoded;

import static java.util.stream.Collectors.toList;
import static java.util.stream.Collectors.toMap;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.nio.file.Files;
import java.nio.file.Paths;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** The decisions that Java repeats from Python. tests/test_java_module.py holds Python to the same files. */
class VectorsTest {
    @Test
    void theQueueOrder() throws Exception {
        for (List<String> words : vectors("queue-order.txt")) {
            List<String> names = words.stream().map(word -> word.replaceFirst("^[~!]", "")).collect(toList());
            List<String> expected = words.stream().filter(word -> !word.startsWith("!")).collect(toList());
            Collections.reverse(names);
            for (String origin : QueueNames.inOrder(names, 0)) {
                assertEquals(expected, QueueNames.inOrder(names, QueueNames.sequence(origin)).stream()
                        .map(name -> QueueNames.canHold(name) ? name : "~" + name).collect(toList()));
            }
        }
    }

    @Test
    void theStanding() throws Exception {
        long origin = Long.MAX_VALUE - 3; // System.nanoTime may wrap around
        for (List<String> words : vectors("standing.txt")) {
            Tenure tenure = new Tenure(origin, 10);
            for (String word : words) {
                String[] step = word.split(":");
                long now = origin + Long.parseLong(step[0]);
                if (step[1].equals("disconnect")) {
                    tenure.contactLost(now);
                } else if (step[1].equals("confirm")) {
                    tenure.confirm(origin + Long.parseLong(step[2]), now, Long.parseLong(step[3]));
                } else {
                    assertEquals(step[1], tenure.standing(now).name(), word + " in " + words);
                }
            }
        }
    }

    @Test
    void theOwnersOfShards() throws Exception {
        for (List<String> words : vectors("shard-owners.txt")) {
            List<String> workers = words.subList(0, words.indexOf("|"));
            Map<String, String> expected = words.stream().skip(workers.size() + 1).map(word -> word.split("="))
                    .collect(toMap(pair -> pair[0], pair -> workers.get(Integer.parseInt(pair[1]))));
            assertEquals(expected, ShardSet.owners(expected.keySet(), workers));
        }
    }

    @Test
    void theRegistrationOfAWorker() throws Exception {
        for (List<String> words : vectors("shard-workers.txt")) {
            String expected = String.join(" ", words.subList(1, words.size()));
            assertEquals(expected, ShardRegistry.instance("1f", words.get(0), 7));
        }
    }

    private static List<List<String>> vectors(String name) throws Exception {
        List<List<String>> cases = Files.readAllLines(Paths.get(VectorsTest.class.getResource("/" + name).toURI()))
                .stream().filter(line -> !line.isEmpty() && !line.startsWith("#"))
                .map(line -> Arrays.asList(line.split(" "))).collect(toList());
        assertFalse(cases.isEmpty());
        return cases;
    }
}
