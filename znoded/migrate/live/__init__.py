"""The live migration: the cluster follows ZooKeeper's leader as an observer until the operator cuts over.

Start at `link.py`. A link is the connection from the Raft leader to ZooKeeper's leader, and `follower.py` keeps one
open. A client's write goes from the Raft log through `listener.py` to the link, and is encoded by `requests.py`.
ZooKeeper's txns return through `packets.py` and are proposed to Raft; `resync.py` handles its snapshots.
Operator requests enter at `routes.py` and run in `control.py`. `wiring.py` assembles the parts.
"""
