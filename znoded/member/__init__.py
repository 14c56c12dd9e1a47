"""The Raft back end: the tree as the state machine of a replica, its membership and its leadership."""
