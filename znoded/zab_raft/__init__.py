"""Consensus: the log and the checkpoint on disk, and what drives them. Raft, where ZooKeeper has Zab.

`replica` drives `core`, stores through `storage`, and reaches the other members through `peers`.
"""
