"""Connects subcommands to a cluster: to its client ports with Kazoo, or to its HTTP admin listeners.

options.py merges flags, a profile (profile.py) and environment variables into the `Connection` of zk_client.py;
start there. Before any login, servers.py asks each server for its cluster id, discovery.py compares the ids, and
trust.py decides which servers get credentials. session_factory.py then opens sessions, through kazoo_handler.py.
Admin requests go through admin_client.py to a listener that listener_factory.py creates and admin_discovery.py picks.
diagnosis.py, kazoo_errors.py and move_notices.py explain failures.
"""
