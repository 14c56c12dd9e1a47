"""Connects the tree to a Raft replica, and adds the other parts that only a cluster member has.

Start with `tree_machine`, through which committed commands reach the tree. `replication` builds the replica, and
`application` has its leader callbacks. Membership changes from `routes` and `file_membership` go through
`operator_changes` and are planned in `membership`. `health`, `status` and `metrics` report on the running member, and
`offline_tree` reads a stopped member's data.
"""
