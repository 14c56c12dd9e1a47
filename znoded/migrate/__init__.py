"""Migration from ZooKeeper to znoded, and back.

`files/` imports and exports ZooKeeper's snapshots and transaction logs. In a live migration (`live/`), the cluster
follows the running ensemble (the "old servers") until the cutover, when it starts to order writes itself. `checks/`
decides whether each step is safe. `in_place/` automates the steps on ZooKeeper's own machines: `znoded migrate run`.
Start at `live/link.py`. The migration's replicated state is in `znoded.tree.migration`.
"""
