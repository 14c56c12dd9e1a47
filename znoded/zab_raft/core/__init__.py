"""The Raft algorithm as a pure state machine, with no reactor, socket, file, clock or thread.

The caller (the "driver") passes messages, ticks and proposals to `node.py`. `raft.py` handles elections and the
follower's side, `leadership.py` the leader's side, and both work on the in-memory log in `log.py`. The output is a
`Ready`: a batch of things to store, send and apply. Start reading at `node.py`.

The design follows etcd-io/raft; docs/internals/raft.md lists the differences.
"""
