"""The replicated log: Raft consensus, which takes the role that Zab has in ZooKeeper.

A command enters through `replica`, which drives the pure Raft algorithm in `core`. The replica writes log entries to
disk with `storage`, exchanges them with other members through `peers`, and applies them once they are committed.
`membership` describes the cluster's members. Start reading at `replica/running.py`.
"""
