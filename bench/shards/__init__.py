"""Workers divide shards: znoded's three libraries, and Apache Helix on ZooKeeper beside them.

Each library gets a new cluster of three members. Its workers start together, several times. Except with Helix,
one then leaves, one joins, one is killed, and the cluster's leader is killed.
docs/reference/performance.md has the method.

The exit status is 1 if a library of znoded interrupted a shard that did not move, or moved one in the failover.
"""
