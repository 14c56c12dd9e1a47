"""`znoded migrate run`: the members run on ZooKeeper's own machines and take over its client ports."""
