/**
 * Fencing tokens and failover tests for applications of znoded. Add the library of each class that you use:
 *
 * <ul>
 *   <li>{@link znoded.FencedMutex}, {@link znoded.FencedLeader} and {@link znoded.Shards} need curator-recipes 5.
 *   <li>{@link znoded.FencingGuard} needs a JDBC driver for PostgreSQL, MariaDB or MySQL.
 *   <li>{@link znoded.ZnodedCluster} needs JUnit 5.
 * </ul>
 */
package znoded;
