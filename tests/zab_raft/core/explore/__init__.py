"""A model checker for the Raft core: it tries every order of events on the real `Node`, within bounds.

`searches.py` lists the searches. Each begins in a state of `starts.py`, and `bounds.py` says which events may follow.
`search.py` visits the states breadth first, and `transitions.py` runs the core once for each member state and event.
The invariants are in `../safety.py` and `../liveness.py`. docs/internals/raft.md says what is left out.
"""
