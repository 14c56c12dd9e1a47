"""The subcommands `history` and `revert`, which read past changes from a server's admin listener.

Start at `history.py`, which lists changes. `revert.py` reads a subtree's old state from the history, a backup or
`deletions.py` (for `--deleted-only`), and then uses `cli/subtree` to plan and send the writes that restore it.
"""
