"""Tracks a running replica's membership, and guards against wiped, copied or rolled-back data directories.

Begin with `tracker.py`, which follows applied changes and keeps them in a `ClusterState` (`cluster_state.py`). It
passes join requests to `bindings.py`, which ties each raft id to one directory; `replacement.py` gives a wiped member
a new id. `copy_check.py` detects copies, and `rollbacks.py` detects rollbacks by comparing logs with `lineage.py`.
"""
