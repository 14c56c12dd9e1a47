"""`znoded migrate run`: replaces ZooKeeper with znoded members on the same machines and client ports.

The command runs on every machine. `start.py` loads the plan from `work_dir.py`, or has `plan.py` derive it from
zoo.cfg. The machines find each other through `rendezvous.py`. Then `run.py` loops: it polls the state, gets the next
step from `steps.py`, and executes it through `commands.py`, `old_files.py` and `member.py`. `handover.py` is the part
that runs inside the member. Begin with `steps.py`, which also defines the terms.
"""
