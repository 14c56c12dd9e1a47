"""A member's files on disk: the data directory, the write-ahead log and the checkpoint.

Raft entries pass through `log_thread.py` to `log.py`, which appends them to segment files (`segment.py`).
`checkpointer.py` periodically writes the state machine's changes, an "increment", to the LMDB database in
`checkpoint.py`; older segments can then be removed. At startup, `directory.py` locks the data directory and
`recovery.py` reads the log back. Start reading at `directory.py` for the layout, then `log.py`.
"""
