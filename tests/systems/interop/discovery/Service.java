import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Collection;
import java.util.Set;
import java.util.TreeSet;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryNTimes;
import org.apache.curator.x.discovery.ServiceDiscovery;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.ServiceInstance;
import org.apache.curator.x.discovery.ServiceProvider;
import org.apache.curator.x.discovery.UriSpec;

/**
 * Uses Curator's discovery of /services/billing: HOST:PORT. The line `register ID` adds an instance. Any other line is
 * the list that it waits for, both in a provider's cache and from a query.
 */
public final class Service {
    public static final class Details {
        public String zone = "java";

        @Override
        public String toString() {
            return "Details(" + zone + ")";
        }
    }

    public static void main(String[] arguments) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.builder()
                .connectString(arguments[0]).retryPolicy(new RetryNTimes(100, 100)).ensembleTracker(false).build();
        client.start();
        ServiceDiscovery<Object> discovery =
                ServiceDiscoveryBuilder.builder(Object.class).client(client).basePath("/services").build();
        discovery.start();
        ServiceProvider<Object> provider = discovery.serviceProviderBuilder().serviceName("billing").build();
        provider.start();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            if (line.startsWith("register ")) {
                discovery.registerService(ServiceInstance.builder()
                        .name("billing").id(line.split(" ")[1]).address("j").port(1).sslPort(2).payload(new Details())
                        .uriSpec(new UriSpec("{scheme}://{address}:{port}")).build());
            } else {
                Checks.eventuallyEqual(line, () -> describe(provider.getAllInstances()), "the provider");
                Checks.equal(line, describe(discovery.queryForInstances("billing")), "the query");
            }
            System.out.println("done");
        }
    }

    private static String describe(Collection<ServiceInstance<Object>> instances) {
        Set<String> texts = new TreeSet<>();
        for (ServiceInstance<Object> each : instances) {
            texts.add(String.format("%s/%s %s %s %s %s",
                    each.getName(), each.getId(), each.getAddress(), each.getPort(), each.getSslPort(), each.getPayload()));
        }
        return texts.toString();
    }
}
