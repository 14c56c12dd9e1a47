"""What tests of every package share: waiting for a condition, and clients of the ZooKeeper protocol."""
