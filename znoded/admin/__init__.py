"""The admin listener's HTTP routes: health, metrics, ZooKeeper's admin commands, and views of the tree and its history.

`listeners.py` opens the ports. The router in `znoded/http` checks access and calls a handler, which takes a `Call` and
usually returns JSON. Most files here hold the handlers of one subject, and `ui/` is the web page. The "viewer" is the
authenticated caller. Start at the route table in `daemon/admin_routes.py`, then read `znodes.py`.
"""
