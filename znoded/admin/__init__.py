"""The admin listener: health, metrics, ZooKeeper's admin commands, and views of the tree and its history.

`listener` opens the ports, checks access and calls a handler in `routes`, or in `ui` for the web page. `responses` has
the types of the handlers' JSON, which the commands read too. Start at the route table in `daemon/admin_routes.py`.
"""
