"""The feed: the code with which a member or proxy streams committed commands to the proxies connected to it.

Proxies connect to the peer port, or to the port in `listener.py`. `feed.py` sends each committed batch to all of them,
and keeps it in `backlog.py` for proxies that resume later. `downstream.py` handles one proxy: it sends the snapshot and
passes the proxy's writes and reads on towards the leader. Start reading at `wire.py`, which defines the protocol.
"""
