"""Stores clients' watches, and decides which watchers get each event. It does no I/O.

Start at `table.py`: requests add watches to it, and each change of the tree is matched against it. After a reconnect,
`catch_up.py` restores a client's watches and computes the events that it missed.
"""
