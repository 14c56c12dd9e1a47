"""The replicated state machine: znodes, sessions, ACLs and quotas. It uses no I/O, clock or random source.

Start at `tree.py`. `Tree.apply` takes a committed command (`commands.py`) and dispatches it to the module of its
operation, such as `create.py`, `set_data.py` or `sessions.py`. That module changes the znodes (`znode.py`), queues
watch events, records the change in `history/` and returns the reply. `reads.py` answers reads, and `tables.py`
converts the state to and from a checkpoint. "protocol.md N" cites a section of docs/internals/protocol.md.
"""
