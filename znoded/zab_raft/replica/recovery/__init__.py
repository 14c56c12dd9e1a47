"""Detects and repairs a damaged member, and recovers a cluster that has lost its quorum.

Begin with `repair.py`, which refills a member from the leader after startup finds corrupt files or `digests.py` finds
a diverged state. If repair is unsafe, the member takes a new raft id and `rejoin.py` moves its files aside.
`quorum_loss.py` turns one surviving member into a new cluster, and `records.py` keeps a record of that.
"""
