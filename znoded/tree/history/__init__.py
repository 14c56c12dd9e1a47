"""The tree's change history, which serves reads at past revisions (zxids) and lets watches catch up.

Each write appends a record, with its author (`authors.py`), to the log in `log.py`. The log packs records into blocks
(`block.py`) and groups blocks into segments (`segment.py`), which stay in memory (`tail.py`) until a checkpoint stores
them. Start at `history.py`, which answers the queries. `rights.py` decides who may read a past version.
"""
