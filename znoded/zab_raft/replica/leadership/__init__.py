"""Leadership policy on top of the Raft core's elections.

Begin with `elections.py`, which announces leader changes and speeds up failover. `handover.py` transfers the
leadership to another voter, and `upgrade.py` lets the leader raise the cluster's feature level.
"""
