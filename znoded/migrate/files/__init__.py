"""ZooKeeper's snapshots and transaction logs: reading, importing and exporting them."""
