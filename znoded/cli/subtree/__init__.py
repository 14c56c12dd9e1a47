"""Reading, changing and restoring whole subtrees, for the commands in `cli/znodes` and `cli/history`.

`tree_reader.py` reads znodes, live or at a past revision. `plan.py` compares the current state with the desired one
and orders the writes into a `Plan` (`writes.py`), which `writer.py` sends. `undo.py` prints the command that takes
them back, and `undo_plan.py` plans that command from its `footprint.py`. Start at `writes.py` and `writer.py`.
"""
