import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * Produces to the topic `records`, and creates and deletes other topics, until a line comes in. Then it reads all
 * records back. Only the topics need ZooKeeper at each step.
 */
public class KafkaLoad {
    static volatile boolean isEnding;

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0]);
        CompletableFuture.runAsync(() -> {
            new Scanner(System.in).nextLine();
            isEnding = true;
        });
        Thread topics = new Thread(() -> changeTopics(settings));
        topics.setDaemon(true);
        topics.start();
        readBack(settings, produce(settings));
        topics.join();
    }

    static void acknowledged(String kind) {
        System.out.println("acked " + kind + " " + System.nanoTime());
    }

    static int produce(Map<String, Object> common) throws Exception {
        Map<String, Object> settings = new HashMap<>(common);
        settings.putAll(Map.of("acks", "all", "delivery.timeout.ms", 300_000));
        try (var producer = new KafkaProducer<>(settings, new IntegerSerializer(), new IntegerSerializer())) {
            int count = 0;
            for (; !isEnding; count++) {
                producer.send(new ProducerRecord<>("records", count, count)).get();
                acknowledged("record");
                Thread.sleep(50);
            }
            return count;
        }
    }

    static void changeTopics(Map<String, Object> settings) {
        try (Admin admin = Admin.create(settings)) {
            for (int number = 0; !isEnding; number++) {
                String name = "passing-" + number;
                try {
                    admin.createTopics(List.of(new NewTopic(name, 1, (short) 1))).all().get();
                    acknowledged("topic");
                    admin.deleteTopics(List.of(name)).all().get(5, TimeUnit.SECONDS);
                    acknowledged("topic");
                } catch (ExecutionException | TimeoutException failure) { // as from a controller that was replaced
                    System.out.println(name + ": " + failure);
                }
                Thread.sleep(500);
            }
        } catch (InterruptedException interrupted) {
            throw new IllegalStateException(interrupted);
        }
    }

    static void readBack(Map<String, Object> settings, int count) {
        List<Integer> found = new ArrayList<>();
        try (var consumer = new KafkaConsumer<>(settings, new IntegerDeserializer(), new IntegerDeserializer())) {
            List<TopicPartition> partitions = consumer.partitionsFor("records").stream()
                .map(each -> new TopicPartition(each.topic(), each.partition())).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
            while (partitions.stream().anyMatch(each -> consumer.position(each) < ends.get(each))) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> found.add(record.value()));
            }
        }
        if (found.size() != count || new HashSet<>(found).size() != count) {
            throw new AssertionError(count + " records were acknowledged, and these were read: " + found);
        }
    }
}
