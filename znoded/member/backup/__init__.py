"""Backups of a running member, on request and on a schedule.

Start at `backups.py`, which turns the checkpoint into a directory copy or an archive. `routes.py` offers both over
HTTP. On the leader, `schedule.py` takes an archive at intervals, optionally encrypts it (`age.py`), and writes it to a
directory (`store.py`) or a bucket (`s3.py`). `extras.py` loads the optional dependencies.
"""
