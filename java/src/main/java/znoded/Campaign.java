package znoded;

import org.apache.curator.framework.CuratorFramework;

/** The round of a leader or a shard: waits for a lock, runs a task until it ends, and only then releases the lock. */
final class Campaign implements Loop.Round {
    private final CuratorFramework client;
    private final String path;
    private final byte[] data;
    private final Lease.Listeners listeners;
    private final boolean isElection;
    private final FencedLeader.Task task;

    Campaign(CuratorFramework client, String path, byte[] data, Lease.Listeners listeners, boolean isElection,
            FencedLeader.Task task) {
        this.client = client;
        this.path = path;
        this.data = data;
        this.listeners = listeners;
        this.isElection = isElection;
        this.task = task;
    }

    @Override
    public void run(Loop loop) throws Exception {
        Lease lease = acquire(loop);
        try {
            lease.ended.thenRun(loop::interrupt);
            if (loop.isOpen()) {
                lease.requireHeld();
                task.lead(lease);
            }
        } catch (InterruptedException interrupted) {
            lease.requireHeld(); // so that the log has the cause of a loss
            throw interrupted;
        } finally {
            loop.shield();
            lease.release();
        }
    }

    private Lease acquire(Loop loop) throws Exception {
        Acquisition acquisition = new Acquisition(client, path, data, Loop.THROUGH_OUTAGES, Call.NO_TIMEOUT);
        try {
            Lease lease = acquisition.run(listeners, isElection);
            loop.refusal = null;
            return lease;
        } catch (Exception failure) {
            loop.refusal = loop.isOpen() ? failure : null;
            throw failure;
        }
    }
}
