import znoded.ZnodedCluster;

/** Starts a ZnodedCluster, prints its hosts, and kills a leader for each byte of input. */
final class ClusterUser {
    public static void main(String[] arguments) throws Exception {
        ZnodedCluster cluster = new ZnodedCluster();
        cluster.beforeEach(null);
        System.out.println("hosts " + cluster.hosts());
        while (System.in.read() >= 0) {
            System.out.println("killed " + cluster.killLeader());
        }
    }
}
