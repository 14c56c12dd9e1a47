"""Detects and repairs a damaged member, and recovers a cluster that has lost its quorum.

Begin with `repair.py`, which replaces a member's data with the leader's when it is corrupt or `digests.py` finds that
it differs. If the member's vote is lost too, it takes a new raft id, and `rejoin.py` moves its files aside.
`quorum_loss.py` turns one surviving member into a new cluster, and `records.py` keeps a record of that.
"""
