"""The checks that must pass before each step of a live migration. Start at `named.py`, which lists them.

`survey.py` collects the members' reports on ZooKeeper's ports (`old_ports.py`, `probe.py`), sessions
(`session_locator.py`), settings (`settings.py`) and writes that they would refuse (`rehearsal.py`, `refusals.py`).
`comparison.py` compares the trees, using `tree_walk.py` and `differences.py`. `behaviour.py` probes ZooKeeper's limits.
The results are `Problem`s, on which `live/control.py` refuses a step.
"""
