"""Plans a roll-out: the steps that bring a cluster's machines to what cluster.toml describes. It does no I/O.

The input (`state.py`) is cluster.toml, the facts that each machine's installer reports, and the live membership. Begin
at `planner.py`. It identifies the cluster (`identity.py`), rejects changes that need several roll-outs (`rounds.py`)
and orders the membership changes (`membership.py`). `claims.py` keeps concurrent roll-outs apart. The playbook runs the
resulting plan (`steps.py`).
"""
