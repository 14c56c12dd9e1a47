"""The list of a cluster's members, and the rules for changing it.

Start at `members.py`, which holds the replicated `Membership`. `server_lines.py` parses ZooKeeper's `server.N=...`
lines into members, and `changes.py` turns a new membership into Raft configuration changes. Besides a reconfig request,
a new membership can come from edited configuration files (`file_changes.py`, `file_record.py`) or from a replacement
machine (`new_address.py`). `standing.py` records the voters on disk, for a start with damaged data.
"""
