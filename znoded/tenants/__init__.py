"""The unreplicated part of tenants, at a member or proxy: rate limits, watch quotas, moves and metrics.

Start with `throttle` (ZooKeeper requests) or `api_rules` (HTTP calls). Both charge the token buckets in `tenancy`. To
move a tenant, the CLI calls the admin routes of both clusters; `moves` proposes each step and handles the affected
clients. The replicated state is in `znoded.tree.tenants` and `znoded.tree.moves`.
"""
