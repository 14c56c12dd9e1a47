package znoded;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;
import static java.util.stream.Collectors.toList;

import java.util.List;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.BlockingQueue;
import org.apache.zookeeper.AsyncCallback.MultiCallback;
import org.apache.zookeeper.AsyncCallback.VoidCallback;
import org.apache.zookeeper.KeeperException.Code;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.OpResult;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.Stat;

/** One holder's claim to a lock, from the acquire to the release or loss. Threads may share it. */
public final class Lease {
    /** Somebody else may have the lock: stop the work, and release the lock. */
    public static final class LostException extends Exception {
        private static final long serialVersionUID = 1;

        /** Makes one, as for a test of the code that handles it. */
        public LostException(String message) {
            super(message);
        }
    }

    private static final long RETRY_PAUSE_MS = 100;

    // Not Curator, which would retry in a new session, and there still find the znode of the one that it gave up.
    private final ZooKeeper session;
    private final List<String> znodes;
    private final long timeoutNs;
    private volatile long czxid;
    private volatile String whyLost;

    Lease(ZooKeeper session, List<String> znodes) {
        this.session = session;
        this.znodes = znodes;
        this.timeoutNs = MILLISECONDS.toNanos(session.getSessionTimeout());
    }

    /**
     * Returns the fencing token after the cluster has confirmed that the lock is still held.
     *
     * <p>Waits through a disconnect, for at most one session timeout. Do not call it in a watcher or callback: that
     * blocks the thread which delivers the confirmation.
     *
     * @throws LostException if the lock is gone or was not confirmed in time; all later calls throw too
     */
    public long token() throws LostException, InterruptedException {
        long deadlineNs = System.nanoTime() + timeoutNs;
        while (whyLost == null) {
            long sentNs = System.nanoTime();
            Code answer = confirm(deadlineNs - sentNs);
            // An answer that waited through a pause of this JVM proves nothing.
            boolean isRecent = System.nanoTime() - sentNs < timeoutNs / 2;
            if (!session.getState().isAlive()) {
                end("its session has ended");
            } else if (answer == Code.NONODE) {
                end("one of its znodes was deleted");
            } else if (answer == Code.OK && isRecent && whyLost == null) {
                return czxid;
            } else if (System.nanoTime() - deadlineNs >= 0) {
                end("no confirmation within the session timeout (last result: " + answer + ")");
            } else {
                Thread.sleep(RETRY_PAUSE_MS);
            }
        }
        throw new LostException("the lock " + znodes.get(0) + " is lost: " + whyLost);
    }

    void end(String why) {
        whyLost = why;
    }

    /** Looks for the holder's znodes. The sync keeps a partitioned server from answering with stale data. */
    private Code confirm(long waitNs) throws InterruptedException {
        BlockingQueue<Code> answers = new ArrayBlockingQueue<>(1);
        MultiCallback onRead = (code, path, context, results) ->
                answers.add(code == Code.OK.intValue() ? examine(results) : Code.get(code));
        VoidCallback onSync = (code, path, context) -> {
            if (code == Code.OK.intValue()) {
                session.multi(znodes.stream().map(Op::getData).collect(toList()), onRead, null);
            } else {
                answers.add(Code.get(code));
            }
        };
        session.sync(znodes.get(0), onSync, null);
        Code answer = answers.poll(waitNs, NANOSECONDS);
        return answer == null ? Code.OPERATIONTIMEOUT : answer;
    }

    /** Takes the token from the znodes, unless they are others of the same names. */
    private Code examine(List<OpResult> results) {
        for (OpResult result : results) {
            Stat stat = ((OpResult.GetDataResult) result).getStat();
            if (stat.getEphemeralOwner() != session.getSessionId() || (czxid != 0 && stat.getCzxid() != czxid)) {
                return Code.NONODE;
            }
            czxid = stat.getCzxid();
        }
        return Code.OK;
    }
}
