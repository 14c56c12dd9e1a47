"""A property test of who may use the znodes that the commands, the HTTP API and the libraries write.

`worlds.py` generates a tree with ACLs and roles, `trial.py` makes one call of `table.py` on it, `probing.py` really
reads and writes as each identity before and after, and `properties.py` compares the two. None of them asks the product
what an ACL or a role allows.
"""
