import org.apache.helix.HelixManager;
import org.apache.helix.HelixManagerFactory;
import org.apache.helix.InstanceType;
import org.apache.helix.NotificationContext;
import org.apache.helix.controller.rebalancer.strategy.CrushEdRebalanceStrategy;
import org.apache.helix.manager.zk.ZKHelixAdmin;
import org.apache.helix.model.BuiltInStateModelDefinitions;
import org.apache.helix.model.IdealState;
import org.apache.helix.model.InstanceConfig;
import org.apache.helix.model.Message;
import org.apache.helix.participant.statemachine.StateModel;
import org.apache.helix.participant.statemachine.StateModelFactory;
import org.apache.helix.participant.statemachine.StateModelInfo;
import org.apache.helix.participant.statemachine.Transition;

/**
 * Helix's participants, set up as in its recipe "Distributed Lock Manager". A path is a Helix cluster.
 *
 * <p>The worker named "controller" creates that cluster and controls it. The fourth argument is the number of workers.
 */
public class HelixWorkers extends Workers {
    private static final String RESOURCE = "shards";
    private static final String MODEL = "OnlineOffline";
    private final int workers;

    HelixWorkers(String[] arguments) {
        super(arguments);
        workers = Integer.parseInt(arguments[3]);
        System.setProperty("zk.session.timeout", Integer.toString(timeoutMs));
    }

    public static void main(String[] arguments) throws Exception {
        new HelixWorkers(arguments).serve();
    }

    @Override
    AutoCloseable start(String cluster, String name) throws Exception {
        HelixManager manager;
        if (name.equals("controller")) {
            create(cluster);
            manager = HelixManagerFactory.getZKHelixManager(cluster, name, InstanceType.CONTROLLER, hosts);
        } else {
            manager = HelixManagerFactory.getZKHelixManager(cluster, name, InstanceType.PARTICIPANT, hosts);
            manager.getStateMachineEngine().registerStateModelFactory(MODEL, new StateModelFactory<Partition>() {
                @Override
                public Partition createNewStateModel(String resource, String partition) {
                    return new Partition(name, partition.substring(RESOURCE.length() + 1));
                }
            });
        }
        manager.connect();
        return manager::disconnect;
    }

    private void create(String cluster) {
        ZKHelixAdmin admin = new ZKHelixAdmin.Builder().setZkAddress(hosts).build();
        admin.addCluster(cluster);
        admin.addStateModelDef(cluster, MODEL, BuiltInStateModelDefinitions.OnlineOffline.getStateModelDefinition());
        for (int number = 0; number < workers; number++) {
            admin.addInstance(cluster, new InstanceConfig("w" + number));
        }
        IdealState resource = new IdealState(RESOURCE);
        resource.setNumPartitions(shards);
        resource.setStateModelDefRef(MODEL);
        resource.setRebalanceMode(IdealState.RebalanceMode.FULL_AUTO);
        resource.setReplicas("1");
        // Helix starts sooner with these two settings than with its defaults.
        resource.setRebalanceStrategy(CrushEdRebalanceStrategy.class.getName());
        resource.setBatchMessageMode(true);
        admin.addResource(cluster, RESOURCE, resource);
        admin.rebalance(cluster, RESOURCE, 1);
        admin.close();
    }

    /** A partition counts as served while it is online. */
    @StateModelInfo(initialState = "OFFLINE", states = "ONLINE")
    public static class Partition extends StateModel {
        private final String worker;
        private final String shard;

        Partition(String worker, String shard) {
            this.worker = worker;
            this.shard = shard;
        }

        @Transition(from = "OFFLINE", to = "ONLINE")
        public void run(Message message, NotificationContext context) {
            report("running", worker, shard);
        }

        @Transition(from = "ONLINE", to = "OFFLINE")
        public void stop(Message message, NotificationContext context) {
            reset();
        }

        @Transition(from = "OFFLINE", to = "DROPPED")
        public void drop(Message message, NotificationContext context) {}

        /** Helix calls this when the session ends. */
        @Override
        public void reset() {
            report("stopped", worker, shard);
        }
    }
}
