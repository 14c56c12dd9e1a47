"""HTTP connections with resource limits, shared by the admin listener and the HTTP API.

Start at `channel.py`, which parses requests one at a time. `backpressure.py` limits the unread responses, and
`hosts.py` checks Host headers. `remote_readiness.py` is a client for other members' readiness probes.
"""
