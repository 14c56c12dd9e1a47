"""The background checks and cleanup of a process that serves clients.

Start at `housekeeping.py`, which runs the cleanup timers. `leader.py` disconnects clients when the leader is lost, and
`readiness.py` answers probes. `memory.py` and `tree.py` warn of limits; `alarms.py` records diverged state.
"""
