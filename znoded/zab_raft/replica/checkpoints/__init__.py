"""Stores the applied state as checkpoints, and exports them as snapshots and backups.

Begin with `checkpoints.py`, which supplies each checkpoint's content and compacts the log afterwards.
`snapshot_transfer.py` sends a checkpoint to a lagging follower, and `archive.py` encodes one as a backup.
Both read it through `spool.py`, so that a slow reader does not block later checkpoints.
"""
