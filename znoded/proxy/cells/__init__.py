"""Serves several cells (clusters) from one proxy process, which keeps a copy of each cell's tree.

`router.py` assigns each new connection to a cell: `routes.py` matches it to a cell or a tenant, and `placement.py`
finds that tenant's cell. `guard.py` then rejects requests for the tenants of other cells. `api.py` routes HTTP API
requests one by one, and `operators.py` has the admin endpoints. Start reading at `router.py`.
"""
