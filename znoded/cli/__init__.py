"""The subcommands of `znoded`, in one folder per subject.

Start at `znoded/command.py`, which loads each subcommand on demand. A subcommand parses its options with click, reaches
the cluster through `connection/`, and prints through `output.py`. `subtree/` reads and writes whole subtrees for
`znodes/` and `history/`. The modules in this folder are shared helpers.
"""
