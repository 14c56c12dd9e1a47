import java.util.*;
import java.util.concurrent.*;
import org.apache.pulsar.client.api.*;

/**
 * Sends numbers to a topic and consumes them, until a line comes in. Then it waits until each acknowledged number has
 * been received. The arguments are the service's URL and the topic.
 */
public class PulsarLoad {
    public static void main(String[] arguments) throws Exception {
        var ending = CompletableFuture.runAsync(() -> new Scanner(System.in).nextLine());
        Set<Integer> missing = ConcurrentHashMap.newKeySet();
        try (var client = PulsarClient.builder().serviceUrl(arguments[0]).operationTimeout(5, TimeUnit.MINUTES)
                .maxBackoffInterval(2, TimeUnit.SECONDS).dnsLookupBind("127.0.0.1", 0).build()) {
            client.newConsumer(Schema.INT32).topic(arguments[1]).subscriptionName("load")
                .messageListener((consumer, message) -> {
                    if (missing.remove(message.getValue())) {
                        System.out.println("acked receive " + System.nanoTime());
                    }
                    consumer.acknowledgeAsync(message);
                }).subscribe();
            // Without batches, the partitions take turns.
            Producer<Integer> producer = client.newProducer(Schema.INT32).topic(arguments[1]).enableBatching(false)
                .sendTimeout(0, TimeUnit.SECONDS).create();
            for (int number = 0; !ending.isDone(); number++) {
                missing.add(number);
                producer.send(number);
                System.out.println("acked send " + System.nanoTime());
                Thread.sleep(50);
            }
            for (int waitedS = 0; !missing.isEmpty(); waitedS++) {
                if (waitedS == 300) {
                    throw new AssertionError("acknowledged, but not received: " + missing);
                }
                Thread.sleep(1000);
            }
        }
    }
}
