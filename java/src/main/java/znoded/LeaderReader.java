package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Optional;
import org.apache.curator.utils.ZKPaths;
import znoded.FencedLeader.Leader;

/** Reads who leads an election, without campaigning. */
final class LeaderReader {
    private LeaderReader() {
    }

    /**
     * Returns the leader. There is none during a lock-delay.
     *
     * @param wakeup null, or what to wake when the answer may have changed. It watches only the head of the queue, so
     *     that other candidates come and go at no cost, or the path if the queue is empty
     */
    static Optional<Leader> read(Session session, Call call, String path, Wakeup wakeup) throws Exception {
        call.await(session.sync(path));
        for (Backoff backoff = new Backoff(); ; call.sleep(backoff.nextMs())) {
            String head = LockQueue.list(session, call, path, null).head();
            if (head == null && wakeup != null) {
                head = LockQueue.list(session, call, path, wakeup.on(session, path)).head();
            }
            if (head == null) {
                return Optional.empty();
            }
            String znode = ZKPaths.makePath(path, head);
            Session.Znode found = call.await(
                    Session.ifMissing(session.read(znode, wakeup == null ? null : wakeup.on(session, znode)), null));
            if (found != null) {
                Leader leader = new Leader(new String(found.data, UTF_8), found.stat.getCzxid());
                return QueueNames.canHold(head) ? Optional.of(leader) : Optional.empty();
            }
        }
    }
}
