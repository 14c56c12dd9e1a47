"""Routing, access control and limits for the admin and metrics listeners.

`listeners.py` opens the ports, and `limits.py` admits a connection. `router.py`, the place to start, finds the
request's `Route` (`route.py`), checks access with `gate.py` and calls the handler. A handler returns JSON, a `Reply` or
a `Download`, or raises an error from `net/http/errors.py`. Handlers read the tree through `api/reads.py`.
"""
