"""The replicated state of a live migration from ZooKeeper, and how the log is applied during a migration.

Start with `state` (the phases) and `runs` in `apply`, which dispatches each log entry: ZooKeeper's txns to `txns`, its
snapshots to `pieces`, and phase changes to `phases`. `commands` encodes the entries. The *link* is the Raft leader's
connection to ZooKeeper's leader; its I/O is in `znoded.migrate.live`.
"""
