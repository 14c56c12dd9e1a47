"""The subcommands that read and write znodes, as a client of znoded or ZooKeeper.

Start at `reading.py` (`ls`, `tree`, `get`, `stat`) and `writing.py` (`create`, `set`). `apply.py` reads files with
`source_directory.py` and picks the znodes to change with `source.py`; like `copying.py`, it then leaves the writes to
`cli/subtree`. `find.py` uses `scan.py` and `older_than.py`; `watch.py` uses `recursive_watch.py` and `past_values.py`.
"""
