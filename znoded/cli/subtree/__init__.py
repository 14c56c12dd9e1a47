"""Reading, changing and restoring whole subtrees, for the commands in `cli/znodes` and `cli/history`.

`tree_reader.py` reads znodes, live or at a past revision. `plan.py` compares the current state with the desired one
and orders the writes, which `conditional_writes.py` sends. `footprint.py` records which znodes a command changes,
and `undo_plan.py` plans an undo from that record. Start at `plan.py`, then see how `change.py` joins the parts.
"""
