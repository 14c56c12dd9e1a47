import java.util.Collection;
import java.util.Map;
import java.util.Scanner;
import java.util.TreeMap;
import org.apache.curator.x.discovery.ServiceDiscovery;
import org.apache.curator.x.discovery.ServiceProvider;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.cloud.client.ServiceInstance;
import org.springframework.cloud.client.discovery.DiscoveryClient;
import org.springframework.cloud.loadbalancer.core.DiscoveryClientServiceInstanceListSupplier;
import org.springframework.cloud.loadbalancer.core.ServiceInstanceListSupplier;
import org.springframework.cloud.zookeeper.discovery.ZookeeperServiceInstanceListSupplier;
import org.springframework.cloud.zookeeper.discovery.dependency.ZookeeperDependencies;
import org.springframework.cloud.zookeeper.serviceregistry.ServiceInstanceRegistration;
import org.springframework.cloud.zookeeper.serviceregistry.ZookeeperServiceRegistry;
import org.springframework.context.ApplicationContext;

/**
 * A Spring Boot application of the service `billing`, which takes its properties as arguments. It obeys these lines:
 * `register`, `status STATUS`, and `balancer TEXT`, `provider TEXT` or `services TEXT`, which wait for that list.
 */
@EnableAutoConfiguration
public class SpringService {
    public static void main(String[] arguments) throws Exception {
        ApplicationContext context = SpringApplication.run(SpringService.class, arguments);
        DiscoveryClient client = context.getBean(DiscoveryClient.class);
        ZookeeperServiceRegistry registry = context.getBean(ZookeeperServiceRegistry.class);
        ServiceInstanceRegistration own = context.getBean(ServiceInstanceRegistration.class);
        ServiceInstanceListSupplier balancer = new ZookeeperServiceInstanceListSupplier(
                new DiscoveryClientServiceInstanceListSupplier(client, context.getEnvironment()), new ZookeeperDependencies());
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); System.out.println("done")) {
            String[] words = input.nextLine().split(" ", 2);
            if (words[0].equals("register")) {
                own.setPort(8080);
                registry.register(own);
            } else if (words[0].equals("status")) {
                registry.setStatus(own, words[1]);
            } else if (words[0].equals("services")) {
                Checks.eventuallyEqual(words[1], () -> client.getServices().toString(), "the services");
            } else if (words[0].equals("balancer")) {
                client.getInstances("billing"); // the balancer would hide an exception
                Checks.eventuallyEqual(words[1], () -> describe(balancer.get().blockFirst()), "the balancer");
            } else {
                ServiceDiscovery<?> discovery = context.getBean(ServiceDiscovery.class);
                try (ServiceProvider<?> curator = discovery.serviceProviderBuilder().serviceName("billing").build()) {
                    curator.start();
                    Checks.eventuallyEqual(words[1], () -> "" + curator.getAllInstances().size(), "the provider");
                }
            }
        }
    }

    private static String describe(Collection<ServiceInstance> instances) {
        Map<String, String> zones = new TreeMap<>();
        instances.forEach(each -> zones.put(each.getUri().toString(), each.getMetadata().get("zone")));
        return zones.toString();
    }
}
