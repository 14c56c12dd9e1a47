"""The live migration: following ZooKeeper's leader as an observer, and the operator's steps."""
