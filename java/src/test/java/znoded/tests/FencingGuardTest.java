package znoded.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLDataException;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.util.HashMap;
import java.util.Map;
import org.junit.jupiter.api.Test;
import znoded.FencingGuard;

/** The guard's verdicts on a fake connection. tests/systems/interop/java_examples runs its SQL on real databases. */
class FencingGuardTest {
    private final FencingGuard guard = new FencingGuard();
    /** The result of each JDBC method, by its name. */
    private final Map<String, Object> results = new HashMap<>();
    private final Connection connection = fake(Connection.class);

    FencingGuardTest() {
        results.put("getAutoCommit", false);
        results.put("getMetaData", fake(DatabaseMetaData.class));
        results.put("getDatabaseProductName", "PostgreSQL");
        results.put("prepareStatement", fake(PreparedStatement.class));
        results.put("executeUpdate", 1);
        results.put("executeQuery", fake(ResultSet.class));
        results.put("next", true);
        results.put("getLong", 7L);
    }

    private <T> T fake(Class<T> type) {
        InvocationHandler handler = (self, method, arguments) -> results.get(method.getName());
        return type.cast(Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {type}, handler));
    }

    @Test
    void onlyTheTokenThatTheTableHasAfterTheWriteIsAccepted() throws SQLException {
        guard.check(connection, "a", 7);
        assertThrows(FencingGuard.StaleTokenException.class, () -> guard.check(connection, "a", 6));
        assertThrows(SQLDataException.class, () -> guard.check(connection, "a", 8));
    }

    @Test
    void autocommitIsRefused() {
        results.put("getAutoCommit", true);
        assertEquals("25000", assertThrows(SQLException.class, () -> guard.check(connection, "a", 7)).getSQLState());
    }

    @Test
    void anotherDatabaseIsRefused() {
        results.put("getDatabaseProductName", "H2");
        assertThrows(SQLFeatureNotSupportedException.class, () -> guard.check(connection, "a", 7));
    }

    @Test
    void badArgumentsAreRefused() {
        assertThrows(IllegalArgumentException.class, () -> new FencingGuard("fencing tokens"));
        assertThrows(IllegalArgumentException.class, () -> guard.check(connection, "a", -1));
        assertThrows(IllegalArgumentException.class, () -> guard.check(connection, null, 7));
        assertThrows(IllegalArgumentException.class, () -> guard.check(connection, "\ud800", 7));
    }
}
