"""The subcommands of `znoded tenant`. A tenant is a top-level znode with its own roles, quotas and rates.

Start at `tenant.py`, which reads and writes the policies in /zookeeper/tenants over a ZooKeeper session. `move.py`
moves a tenant to another cluster, by running `znoded.cli.tenants.mover` against both clusters' admin listeners.
"""
