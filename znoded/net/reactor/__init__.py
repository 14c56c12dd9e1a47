"""Sets up the Twisted reactor and schedules work on it.

`choice.py` installs the reactor, normally the one in `lean.py`, and `interface.py` declares its type. Start at
`scheduler.py`, which limits the client work in each iteration. `periodic.py` runs recurring jobs on shared timers.
"""
