"""The subcommands of `znoded`, in one folder per subject.

`znoded/command_table.py` says where each is defined. A subcommand parses its options with click, reaches the cluster
through `connection/`, and prints through `output.py`. `subtree/` reads and writes whole subtrees for `znodes/` and
`history/`. The other modules in this folder are shared helpers.
"""
