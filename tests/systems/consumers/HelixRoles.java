import java.util.*;
import org.apache.helix.*;
import org.apache.helix.manager.zk.ZKHelixAdmin;
import org.apache.helix.model.InstanceConfig;
import org.apache.helix.model.Message;
import org.apache.helix.participant.statemachine.*;
import org.apache.helix.task.*;
import org.apache.helix.tools.ClusterSetup;

/** The processes of a Helix cluster. The arguments are the connection string, a role, and that role's arguments. */
public class HelixRoles {
    static final String CLUSTER = "cluster", RESOURCE = "db", MODEL = "LeaderStandby";

    public static void main(String[] arguments) throws Exception {
        String hosts = arguments[0];
        switch (arguments[1]) {
            case "setup" -> setUp(hosts, Integer.parseInt(arguments[2]), Integer.parseInt(arguments[3]));
            case "controller" -> serve(manager(hosts, arguments[2], InstanceType.CONTROLLER));
            case "participant" -> participate(manager(hosts, arguments[2], InstanceType.PARTICIPANT));
            case "job" -> runJob(manager(hosts, "driver", InstanceType.ADMINISTRATOR));
            default -> throw new IllegalArgumentException(arguments[1]);
        }
        System.exit(0);
    }

    static HelixManager manager(String hosts, String name, InstanceType type) {
        return HelixManagerFactory.getZKHelixManager(CLUSTER, name, type, hosts);
    }

    static void serve(HelixManager manager) throws Exception {
        manager.connect();
        Thread.currentThread().join();
    }

    static void setUp(String hosts, int partitions, int replicas) {
        new ClusterSetup(hosts).addCluster(CLUSTER, false);
        HelixAdmin admin = new ZKHelixAdmin(hosts);
        for (String name : List.of("node_1", "node_2", "node_3")) {
            admin.addInstance(CLUSTER, new InstanceConfig(name));
        }
        admin.addResource(CLUSTER, RESOURCE, partitions, MODEL, "FULL_AUTO");
        admin.rebalance(CLUSTER, RESOURCE, replicas);
    }

    /** Prints each transition of a replica. */
    @StateModelInfo(initialState = "OFFLINE", states = {"LEADER", "STANDBY"})
    public static class Replica extends StateModel {
        @Transition(from = "*", to = "*")
        public void change(Message message, NotificationContext context) {
            System.out.println("state " + message.getPartitionName() + " " + message.getToState());
        }
    }

    record PrintPartition(TaskCallbackContext context) implements Task {
        public TaskResult run() {
            System.out.println("task " + context.getTaskConfig().getTargetPartition());
            return new TaskResult(TaskResult.Status.COMPLETED, "");
        }

        public void cancel() {}
    }

    static void participate(HelixManager manager) throws Exception {
        manager.getStateMachineEngine().registerStateModelFactory(MODEL, new StateModelFactory<Replica>() {
            public Replica createNewStateModel(String resource, String partition) {
                return new Replica();
            }
        });
        Map<String, TaskFactory> tasks = Map.of("print", PrintPartition::new);
        manager.getStateMachineEngine().registerStateModelFactory("Task", new TaskStateModelFactory(manager, tasks));
        serve(manager);
    }

    /** Runs a task at the leader of each partition. */
    static void runJob(HelixManager manager) throws Exception {
        manager.connect();
        JobConfig.Builder job = new JobConfig.Builder().setCommand("print").setTargetResource(RESOURCE)
            .setTargetPartitionStates(Set.of("LEADER")).setNumConcurrentTasksPerInstance(40);
        TaskDriver driver = new TaskDriver(manager);
        driver.start(new Workflow.Builder("workflow").addJob("job", job).build());
        driver.pollForWorkflowState("workflow", 600_000, TaskState.COMPLETED);
    }
}
