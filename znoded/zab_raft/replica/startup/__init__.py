"""Takes a member from its data directory to a recovered Raft node, or refuses to start.

`facts.py`, `unused.py` and `neighbours.py` inspect the directory. `decision.py` picks the next action from what they
find, and `startup.py` performs it, until the member runs or fails with a message from `refusals.py`. `from_seed.py`
bootstraps a cluster from existing data (a seed). Begin with `decision.py`.
"""
