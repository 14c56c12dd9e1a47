import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.curator.x.discovery.ServiceInstance;
import org.apache.curator.x.discovery.details.JsonInstanceSerializer;

/** Reads each line as an instance's znode, with several payload classes, and prints its URI. */
public final class PayloadClasses {
    public static void main(String[] arguments) throws Exception {
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
            byte[] data = input.nextLine().getBytes("UTF-8");
            ServiceInstance<?> instance = null;
            for (Class<?> each : List.of(Object.class, Map.class, String.class, Void.class, PayloadClasses.class)) {
                instance = new JsonInstanceSerializer<>(each).deserialize(data);
            }
            System.out.println(instance.buildUriSpec());
        }
    }
}
