"""ZooKeeper's big consumers on a cluster whose leader is killed: `make consumers`.

The files are named `check_*.py`, so that no other test run collects them and downloads the packages.
"""
