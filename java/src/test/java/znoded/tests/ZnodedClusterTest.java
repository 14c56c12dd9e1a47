package znoded.tests;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Test;
import znoded.ZnodedCluster;

/** The mistakes that need no server. tests/systems/interop/java_examples runs the extension with znoded. */
class ZnodedClusterTest {
    @Test
    void anUnregisteredClusterNamesTheAnnotation() {
        Exception error = assertThrows(IllegalStateException.class, new ZnodedCluster()::hosts);
        assertTrue(error.getMessage().contains("@RegisterExtension"));
    }

    @Test
    void aClusterWithoutMembersIsRefused() {
        assertThrows(IllegalArgumentException.class, () -> new ZnodedCluster(0));
    }
}
