"""Simulates live migration from ZooKeeper: znoded members, a model of the old ensemble, clients, and an operator."""
