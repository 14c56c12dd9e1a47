package znoded;

import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.utils.ZKPaths;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooDefs.Perms;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Id;
import org.apache.zookeeper.proto.CreateRequest;

/** Chooses the ACLs of new znodes. It passes on a parent's ACL that suits every creator, or else asks znoded. */
final class Inheritance {
    /** What a new znode is for, as in znoded/common/acl_rule.py. */
    enum Use {
        VALUE(Perms.WRITE, Perms.READ | Perms.WRITE),
        EPHEMERAL(Perms.WRITE | Perms.DELETE, Perms.READ | Perms.WRITE | Perms.DELETE),
        CONTENDER(Perms.CREATE | Perms.DELETE, Perms.READ | Perms.WRITE | Perms.DELETE),
        PARENT_OF_EPHEMERALS(Perms.DELETE, Perms.READ | Perms.WRITE | Perms.DELETE);

        /** The ACL that asks znoded to choose one. */
        final List<ACL> request;
        /** With these permissions, a creator needs no entry of its own. */
        final int needed;

        Use(int code, int needed) {
            this.request = Collections.singletonList(new ACL(code, new Id("inherit", "parent")));
            this.needed = needed;
        }
    }

    /** The client cannot pass on the ACL above a new znode, and the server cannot do it in its place. */
    private static final class AclUnknownException extends KeeperException.NoAuthException {
        private static final long serialVersionUID = 1;
        private final String znode;

        AclUnknownException(String znode) {
            this.znode = znode;
        }

        @Override
        public String getMessage() {
            return "cannot create " + znode + ": this client may not read the ACL above it whole, or might be unable"
                    + " to use it, and the server cannot pass it on; give the client an ACLProvider";
        }
    }

    /** Has no namespace, because Curator creates a missing one at its first use, by default with the open ACL. */
    final CuratorFramework root;

    private final Session session;
    private final Session.Waiter waiter;

    Inheritance(CuratorFramework client, Session session, Session.Waiter waiter) {
        this.root = client.usingNamespace(null);
        this.session = session;
        this.waiter = waiter;
    }

    /** Returns the ACL that the client's ACLProvider names for a path, or null if that is the open ACL. */
    List<ACL> provided(String path) throws Exception {
        // CuratorFramework has no getter for its provider. This operation is never sent.
        List<ACL> acl = ((CreateRequest) root.transactionOp().create().forPath(path).get().toRequestRecord()).getAcl();
        return Ids.OPEN_ACL_UNSAFE.equals(acl) ? null : acl;
    }

    /** Returns the ACL for a new znode: the provided one, or else its parent's. */
    List<ACL> of(String path, Use use) throws Exception {
        List<ACL> provided = provided(path);
        return provided != null ? provided : below(parentOf(path), use);
    }

    /** Returns the ACL for a child of {@code parent}. Throws NoNodeException if that is missing. */
    List<ACL> below(String parent, Use use) throws Exception {
        try {
            return below(waiter.await(session.acl(parent)), use);
        } catch (KeeperException.NoAuthException unreadable) {
            return use.request;
        }
    }

    /** Returns the ACL for a child of a znode that has, or is about to get, the ACL {@code parent}. */
    static List<ACL> below(List<ACL> parent, Use use) {
        return !isRequest(parent) && canPassOn(parent, use) ? parent : use.request;
    }

    /** Creates a container and its missing parents. Throws NoNodeException if one is deleted meanwhile. */
    void createPath(String path) throws Exception {
        createPath(path, new byte[0], CreateMode.CONTAINER, Use.PARENT_OF_EPHEMERALS);
    }

    /** Creates a znode unless it exists. Its missing parents become containers. */
    void createPath(String path, byte[] data, CreateMode mode, Use use) throws Exception {
        if (path.equals("/")) {
            throw new FencedMutex.MissingChrootException();
        }
        try {
            create(path, data, mode, use);
        } catch (KeeperException.NoNodeException missing) {
            createPath(parentOf(path));
            create(path, data, mode, use);
        }
    }

    /** Creates a znode unless it exists. Throws NoNodeException if its parent is missing. */
    private void create(String path, byte[] data, CreateMode mode, Use use) throws Exception {
        List<ACL> acl = of(path, use);
        try {
            waiter.await(session.create(path, data, acl, mode));
        } catch (KeeperException.NodeExistsException anotherWasFirst) {
            return;
        } catch (KeeperException.InvalidACLException refusal) {
            throw explain(refusal, path, acl);
        }
    }

    /** Returns what to throw for a create with {@code acl} that has failed. */
    static KeeperException explain(KeeperException failure, String path, List<ACL> acl) {
        boolean isUnknown = failure instanceof KeeperException.InvalidACLException && isRequest(acl);
        return isUnknown ? new AclUnknownException(path) : failure;
    }

    /** Returns whether an ACL asks znoded to choose one. */
    static boolean isRequest(List<ACL> acl) {
        return Arrays.stream(Use.values()).anyMatch(use -> use.request == acl);
    }

    private static String parentOf(String path) {
        return ZKPaths.getPathAndNode(path).getPath();
    }

    private static boolean canPassOn(List<ACL> acl, Use use) {
        int lacking = use.needed;
        for (ACL entry : acl) {
            if (entry.getId().equals(Ids.ANYONE_ID_UNSAFE)) {
                lacking &= ~entry.getPerms();
            }
        }
        for (ACL entry : acl) {
            boolean isMasked = entry.getId().getScheme().equals("digest") && entry.getId().getId().endsWith(":x");
            if (isMasked || ((entry.getPerms() & Perms.CREATE) != 0 && (lacking & ~entry.getPerms()) != 0)) {
                return false;
            }
        }
        // Without CREATE, a create succeeds only if this ACL is outdated by then, and a lock would keep it for good.
        return acl.stream().anyMatch(entry -> (entry.getPerms() & Perms.CREATE) != 0);
    }
}
