"""The operators' web page. It runs on the admin listener, so it works while the API listener is off.

`page.py` serves the static files in `files/`. Their scripts poll JSON views below `/ui/api/`: `cluster.py`, `tree.py`,
`locks.py` and `tenants.py`. Writes, if enabled, go through `edits.py`. Start at `views.py`, which the views share.
"""
