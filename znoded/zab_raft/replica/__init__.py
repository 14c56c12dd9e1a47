"""Runs the Raft core as a cluster member, connected to the disk, the peers, the clock and the state machine.

The server calls `Replica` (`replica.py`) and implements the interfaces in `machine.py`. `startup/` recovers the data
directory, and `running.py` then assembles the other parts. Proposals and peer messages (`peer_events.py`) enter the
core, `driver.py` schedules the loop, and `loop/` stores, sends and applies the core's output.

Begin with `running.py`, then read `loop/ready_loop.py`.
"""
