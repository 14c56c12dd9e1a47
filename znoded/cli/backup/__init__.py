"""The subcommands that back up, restore and recover a cluster's data.

Begin with the commands: `backup.py`, `restore.py` and `recover.py`. `source.py` opens an archive. In a data directory,
`file_sets.py` finds the checkpoints and logs, and `usable_data.py` copies their readable part. `replacement.py` swaps
the result into a stopped server's directory. A *seed* is a data directory from which a new cluster bootstraps.
"""
