"""The network between the members of a cluster: connections, authentication, bootstrap and snapshot transfer.

Start at `peers.py`, the replica's interface to this package. An outgoing message is encoded by `wire.py`, and passes
through `link.py` (reconnection) and `lanes.py` (two connections per member) to a connection made by `dialler.py`.
Incoming connections arrive at `acceptor.py`. Both ends run `handshake.py`, and `gate.py` accepts or rejects the peer. A
member that has no cluster yet polls the others in `join.py`, and `bootstrap.py` decides what it does. Snapshots go from
`snapshot_send.py` to `snapshot_receive.py` on a connection of their own.
"""
