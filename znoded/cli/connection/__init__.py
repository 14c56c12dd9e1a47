"""Connects subcommands to a cluster: to its client ports with Kazoo, or to its HTTP admin listeners.

options.py reads flags, a profile (profile.py) and environment variables. choice.py has the rule that makes the
`Connection` of zk_client.py of them; start there. Before any login, servers.py asks each server for its cluster id, and
discovery.py compares the ids. session_factory.py then opens sessions, through kazoo_handler.py.
Admin requests go through admin_client.py to a listener that listener_factory.py creates and admin_discovery.py picks;
admin_access.py assembles them when a command first needs them.
diagnosis.py, kazoo_errors.py and move_notices.py explain failures.
"""
