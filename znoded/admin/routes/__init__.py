"""The handlers of the admin routes, one subject to a file. Start at `znodes.py`.

A handler takes a `Call` and usually returns JSON. The "viewer" is the authenticated caller. The routes of membership,
backups, proxies and the migration are with those features.
"""
