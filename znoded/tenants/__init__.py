"""Tenants at a member or a proxy: rates, watch quotas, moves, routes and metrics. The replicated part is in `tree`."""
