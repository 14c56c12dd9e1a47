package znoded.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Arrays;
import java.util.List;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.imps.DefaultACLProvider;
import org.apache.zookeeper.KeeperException.InvalidACLException;
import org.apache.zookeeper.KeeperException.NoAuthException;
import org.apache.zookeeper.ZooDefs.Perms;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Id;
import org.junit.jupiter.api.Test;
import znoded.FencedMutex;

/** ZooKeeper cannot choose an ACL for its client. */
class InheritanceOnZooKeeperTest extends InheritanceCases {
    @Test
    void hiddenHashesNeedAnAclProvider() throws Exception {
        protect("/app", entry("worker", NO_ADMIN));
        assertRefused(login("worker"), "/app");
        assertRefused(login("worker"), "/app/locks/a");
        assertRefused(connect("/app", as("worker").namespace("a/b")), "/lock");
    }

    @Test
    void aParentThatOnlyLetsCreateNeedsAnAclProvider() throws Exception {
        protect("/app", ANYONE_CREATES);
        assertRefused(login("worker"), "/app/lock");
        assertRefused(connect(""), "/app/lock");
    }

    @Test
    void anInvalidAclOfAProviderIsReportedAsSuch() {
        CuratorFramework client = connect("", as("worker").aclProvider(new DefaultACLProvider() {
            @Override
            public List<ACL> getAclForPath(String path) {
                return Arrays.asList(new ACL(Perms.ALL, new Id("unknown", "worker")));
            }
        }));
        assertThrows(InvalidACLException.class, new FencedMutex(client, "/lock")::acquire);
    }

    private void assertRefused(CuratorFramework client, String path) throws Exception {
        String message = assertThrows(NoAuthException.class, new FencedMutex(client, path)::acquire).getMessage();
        assertTrue(message.endsWith("give the client an ACLProvider"), message);
        assertEquals(Arrays.asList("/app"), tree(login("worker"), "/app"));
    }
}
