"""The subcommands of `znoded`, in one folder per subject.

Start at `dispatch.py`, which loads each subcommand of `command_table.py` on demand. A subcommand parses its options
with click, reaches the cluster through `connection/`, and prints through `output.py`. `subtree/` reads and writes whole
subtrees for `znodes/` and `history/`. The other modules in this folder are shared helpers.
"""
