"""A member of a cluster: its replica, which drives the Raft core, and who the members are."""
