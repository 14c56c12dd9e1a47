"""Imports and exports ZooKeeper's snapshots and transaction logs. Start at `importer.py`.

For an import, `data_dir.py` picks the files, `snapshot.py` and `txn_log.py` parse them, `state.py` replays the log, and
`convert.py` builds a znoded tree, which `importer.py` stores. `first_start.py` does this when a member first starts.
For an export, `convert.py` and `snapshot.py` encode the tree, and `exporter.py` writes the directory.
"""
