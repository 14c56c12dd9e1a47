package znoded;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLDataException;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.sql.SQLNonTransientException;
import java.sql.SQLTransactionRollbackException;
import java.sql.Statement;
import java.sql.Types;
import java.util.Arrays;
import java.util.List;

/**
 * Keeps the highest fencing token of each object in a table of PostgreSQL, MariaDB or MySQL, and rejects lower ones.
 *
 * <p>It writes the same rows as Python's znoded.fencing.FencingGuard. It has no state, so threads may share it.
 */
public final class FencingGuard {
    /** A later holder has been here: roll back, and do not retry with this token. */
    public static final class StaleTokenException extends SQLNonTransientException {
        private static final long serialVersionUID = 1;

        /** Makes one, as for a test of the code that handles it. */
        public StaleTokenException(String object, long token, long highest) {
            super("token " + token + " for '" + object + "' is stale: token " + highest + " was already seen");
        }
    }

    private final String table;

    /** Makes a guard on the table {@code fencing_tokens}. */
    public FencingGuard() {
        this("fencing_tokens");
    }

    /** Makes a guard on this table. Its name is a plain one, with or without a schema. */
    public FencingGuard(String table) {
        if (!table.matches("[A-Za-z_]\\w*(\\.[A-Za-z_]\\w*)?")) {
            throw new IllegalArgumentException("table must be a plain name, with or without a schema, not " + table);
        }
        this.table = table;
    }

    /** Creates the table unless it exists. The caller commits, except in MariaDB and MySQL, where DDL does. */
    public void createTable(Connection connection) throws SQLException {
        dialect(connection).createTable();
    }

    /**
     * Accepts this token, and no lower one from now on. Call it in each transaction, before the reads and writes: it
     * locks the object's row until the transaction ends. Roll back after any exception.
     *
     * @throws StaleTokenException if a higher token has been accepted
     * @throws SQLException with the SQLState 40001 if the snapshot lacks an accepted write of the object: retry
     */
    public void check(Connection connection, String object, long token) throws SQLException {
        if (token < 0) {
            throw new IllegalArgumentException("a fencing token cannot be negative: " + token);
        }
        if (object == null || !UTF_8.newEncoder().canEncode(object)) {
            throw new IllegalArgumentException("an object's name must be valid Unicode, and not null");
        }
        if (connection.getAutoCommit()) {
            throw outsideTransaction("call setAutoCommit(false)");
        }
        Long highest = dialect(connection).advance(object, token);
        if (highest == null || highest < token) {
            throw new SQLDataException(table + " did not store token " + token + " for '" + object
                    + "': a column is too narrow, or the collation takes the name for that of another object");
        }
        if (highest > token) {
            throw new StaleTokenException(object, token, highest);
        }
    }

    private Dialect dialect(Connection connection) throws SQLException {
        String product = connection.getMetaData().getDatabaseProductName();
        switch (product) {
            case "PostgreSQL":
                return new PostgreSql(connection);
            case "MariaDB":
            case "MySQL":
                return new MariaDb(connection);
            default:
                throw new SQLFeatureNotSupportedException("the guard needs PostgreSQL, MariaDB or MySQL: " + product);
        }
    }

    private static SQLException outsideTransaction(String advice) {
        return new SQLNonTransientException("the check and the write must be in one transaction: " + advice, "25000");
    }

    /** The table in one kind of database, for one call. */
    private abstract static class Dialect {
        final Connection connection;

        Dialect(Connection connection) {
            this.connection = connection;
        }

        abstract void createTable() throws SQLException;

        /** Locks the object's row, raises its token to this one, and returns its token; null if it has no row. */
        abstract Long advance(String object, long token) throws SQLException;

        void run(String sql) throws SQLException {
            try (Statement statement = connection.createStatement()) {
                statement.execute(sql);
            }
        }
    }

    private final class PostgreSql extends Dialect {
        PostgreSql(Connection connection) {
            super(connection);
        }

        @Override
        void createTable() throws SQLException {
            // Despite IF NOT EXISTS, a transaction fails if it had to wait for another one to create the table.
            run("DO $$ BEGIN CREATE TABLE IF NOT EXISTS " + table
                    + " (object VARCHAR(1024) NOT NULL PRIMARY KEY, token BIGINT NOT NULL);"
                    + " EXCEPTION WHEN unique_violation OR duplicate_table OR duplicate_object THEN NULL; END $$");
        }

        @Override
        Long advance(String object, long token) throws SQLException {
            // An equal token is written too, so that PostgreSQL fails the checks of older snapshots.
            String upsert = "INSERT INTO " + table + " AS known (object, token) VALUES (?, ?)"
                    + " ON CONFLICT (object) DO UPDATE SET token = excluded.token WHERE excluded.token >= known.token";
            String select = "SELECT token FROM " + table + " WHERE object = ?";
            try (PreparedStatement write = connection.prepareStatement(upsert);
                    PreparedStatement read = connection.prepareStatement(select)) {
                write.setObject(1, object, Types.OTHER); // takes the type of the column
                write.setLong(2, token);
                write.executeUpdate();
                read.setObject(1, object, Types.OTHER);
                try (ResultSet rows = read.executeQuery()) {
                    return rows.next() ? Long.valueOf(rows.getLong(1)) : null;
                }
            }
        }
    }

    /**
     * MariaDB and MySQL, where a transaction may lock and write a row that is newer than its snapshot.
     *
     * <p>Each object has a counter row, which every accepted check changes. Its key must match Python's. A snapshot
     * has all accepted writes if it shows the latest token and the latest count, so each check compares them.
     * It does so under READ COMMITTED too, since SET TRANSACTION gives another level that no variable shows.
     */
    private final class MariaDb extends Dialect {
        private static final int RECORD_CHANGED = 1020;
        private static final int NO_SUCH_SAVEPOINT = 1305;
        private static final int COUNTER_KEY_WIDTH = 10;
        private static final int MIN_COUNTER_KEY_WIDTH = 8;
        private static final int NO_KEY = 0;
        private static final int NUMERIC_KEY = -1;
        private static final String REPEATABLE_READ = "REPEATABLE-READ";

        /** The errors with which a partition, trigger or CHECK refuses a row. */
        private final List<Integer> rowRefused = Arrays.asList(1526, 1644, 3819, 4025);
        private final String inCatalog;
        /** The session's isolation level. */
        private String level;
        /** The session's innodb_snapshot_isolation; null if the server has none. */
        private String snapshotIsolation;
        /** Turns innodb_snapshot_isolation off for a statement, if it is on. It would refuse a check that waited. */
        private String lenient = "";

        MariaDb(Connection connection) {
            super(connection);
            int dot = table.indexOf('.');
            String schema = dot < 0 ? "DATABASE()" : "'" + table.substring(0, dot) + "'";
            inCatalog = " WHERE table_schema = " + schema + " AND table_name = '" + table.substring(dot + 1) + "'";
        }

        @Override
        void createTable() throws SQLException {
            if (engine() == null) { // CREATE TABLE commits the open transaction, even if the table exists
                run("CREATE TABLE IF NOT EXISTS " + table + " (object VARBINARY(3072) NOT NULL PRIMARY KEY,"
                        + " token BIGINT NOT NULL) ENGINE=InnoDB ROW_FORMAT=DYNAMIC");
            }
        }

        @Override
        Long advance(String object, long token) throws SQLException {
            try {
                readSettings();
                run("SAVEPOINT fencing_savepoint");
                run("RELEASE SAVEPOINT fencing_savepoint"); // fails after a {@code SET autocommit = 1} that the driver missed
                return advanceRow(literal(object), token);
            } catch (SQLException error) {
                if (error.getErrorCode() == NO_SUCH_SAVEPOINT) {
                    throw outsideTransaction("turn autocommit off");
                }
                throw error.getErrorCode() == RECORD_CHANGED ? oldSnapshot() : error;
            }
        }

        private void readSettings() throws SQLException {
            String query = "SHOW VARIABLES WHERE Variable_name IN"
                    + " ('transaction_isolation', 'tx_isolation', 'innodb_snapshot_isolation')";
            try (Statement statement = connection.createStatement(); ResultSet rows = statement.executeQuery(query)) {
                while (rows.next()) {
                    if (rows.getString(1).startsWith("innodb")) {
                        snapshotIsolation = rows.getString(2);
                    } else {
                        level = rows.getString(2);
                    }
                }
            }
            if ("ON".equals(snapshotIsolation) && REPEATABLE_READ.equals(level)) {
                lenient = "SET STATEMENT innodb_snapshot_isolation = OFF FOR ";
            }
        }

        private Long advanceRow(String key, long token) throws SQLException {
            // Before any read: in MySQL, even one of information_schema takes the snapshot.
            if (!tryWrite(locking(key, 0))) {
                run(locking(key, token));
            }
            if (!"InnoDB".equals(engine())) {
                throw outsideTransaction("ALTER TABLE " + table + " ENGINE=InnoDB");
            }
            Long highest = latest(key);
            if (highest == null || highest > token) {
                return highest;
            }
            String counter = counterKey(key);
            Long count = counter != null && tryWrite(locking(counter, 0)) ? latest(counter) : null;
            if (count == null) {
                advanceWithoutCounter(key, token, highest);
            } else if (highest.equals(inSnapshot(key)) && count.equals(inSnapshot(counter))) {
                run(setting(counter, count + 1));
                run(setting(key, token));
            } else {
                throw oldSnapshot();
            }
            return highest == token ? highest : latest(key);
        }

        private void advanceWithoutCounter(String key, long token, Long highest) throws SQLException {
            if (snapshotIsolation == null && REPEATABLE_READ.equals(level)) {
                throw new SQLNonTransientException(table + " admits no counter row, so this server could lose an update"
                        + " under REPEATABLE READ: use READ COMMITTED, or a table made by createTable");
            }
            if (!highest.equals(inSnapshot(key))) {
                throw oldSnapshot();
            }
            if (snapshotIsolation != null) {
                text("SET STATEMENT innodb_snapshot_isolation = ON FOR " + select(key) + " FOR UPDATE");
            }
            // A new row version takes two updates, since the server skips an update that changes nothing.
            run(setting(key, token > 1 ? token - 1 : token + 1));
            run(setting(key, token));
        }

        private SQLException oldSnapshot() {
            return new SQLTransactionRollbackException("the transaction's snapshot is older than the last accepted"
                    + " write: roll back, retry with the same token, and check it before the first read."
                    + " To need no retry, set the connection to READ COMMITTED", "40001");
        }

        /** Returns the length of the counters' keys, NUMERIC_KEY or NO_KEY. */
        private long counterKeyWidth() throws SQLException {
            if (number("SELECT COUNT(referenced_table_name) FROM information_schema.key_column_usage" + inCatalog
                    + " AND column_name IN ('object', 'token')") > 0) {
                return NO_KEY;
            }
            String type = text(ofKeyColumn("data_type"));
            long width = number(ofKeyColumn(
                    "COALESCE(character_maximum_length, numeric_precision - COALESCE(numeric_scale, 0), 0)"));
            if (type.matches("int|bigint|decimal|double") && width >= COUNTER_KEY_WIDTH) {
                return NUMERIC_KEY;
            }
            if (!type.matches("[a-z]*(char|binary|text|blob)") || width < MIN_COUNTER_KEY_WIDTH) {
                return NO_KEY;
            }
            return type.equals("binary") ? width : Math.min(width, COUNTER_KEY_WIDTH);
        }

        /** Returns SQL for the key of an object's counter; null if the table admits none. */
        private String counterKey(String key) throws SQLException {
            long keyWidth = counterKeyWidth();
            if (keyWidth == NO_KEY) {
                return null;
            }
            if (keyWidth == NUMERIC_KEY) {
                return "(2147483647 - CRC32(" + key + ") MOD 1000000)";
            }
            return "CAST(RPAD(CONCAT('#', TO_BASE64(UNHEX(SHA2(" + key + ", 256)))), " + keyWidth + ", '#') AS BINARY)";
        }

        /** Returns SQL for a name that compares as bytes, whatever the collation and the connection's settings. */
        private String literal(String object) {
            StringBuilder hex = new StringBuilder();
            for (byte each : object.getBytes(UTF_8)) {
                hex.append(String.format("%02x", each));
            }
            return "CAST(x'" + hex + "' AS BINARY)";
        }

        /** Returns SQL that creates or locks a row without changing it, which would put it into the snapshot. */
        private String locking(String key, long initial) {
            return lenient + "INSERT INTO " + table + " (object, token) VALUES (" + key + ", " + initial + ")"
                    + " ON DUPLICATE KEY UPDATE token = token";
        }

        private String setting(String key, long value) {
            return lenient + "UPDATE " + table + " SET token = " + value + " WHERE object = " + key;
        }

        private String select(String key) {
            return "SELECT token FROM " + table + " WHERE object = " + key;
        }

        private String ofKeyColumn(String property) {
            return "SELECT " + property + " FROM information_schema.columns" + inCatalog
                    + " AND column_name = 'object'";
        }

        /** Runs a write, and returns whether the table's constraints allowed it. */
        private boolean tryWrite(String sql) throws SQLException {
            try {
                run(sql);
                return true;
            } catch (SQLException error) {
                if (!rowRefused.contains(error.getErrorCode())) {
                    throw error;
                }
                return false;
            }
        }

        private Long latest(String key) throws SQLException {
            return number(lenient + select(key) + " FOR UPDATE");
        }

        private Long inSnapshot(String key) throws SQLException {
            return number(lenient + select(key));
        }

        private String engine() throws SQLException {
            return text("SELECT engine FROM information_schema.tables" + inCatalog);
        }

        private Long number(String query) throws SQLException {
            String value = text(query);
            return value == null ? null : Long.valueOf(value);
        }

        /** Returns the last column of the first row; null if there is no row. */
        private String text(String query) throws SQLException {
            try (Statement statement = connection.createStatement()) {
                statement.execute(query); // a driver's executeQuery may refuse SET STATEMENT
                ResultSet rows = statement.getResultSet();
                return rows.next() ? rows.getString(rows.getMetaData().getColumnCount()) : null;
            }
        }
    }
}
